package table

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/objstore"
)

// merge rewrites files of one partition as one, and adds them to the pass.
func (c *compaction) merge(ctx context.Context, group []candidate) error {
	// Commit order keeps the offsets and timestamps of a row group close together.
	slices.SortStableFunc(group, func(a, b candidate) int { return cmp.Compare(a.sequence, b.sequence) })
	var uri string
	output, err := c.runMerge(ctx, group, func(content objstore.Content) (err error) {
		uri, err = c.t.w.PutData(ctx, c.t.id, content)
		return err
	})
	if errors.Is(err, errMergeFailed) {
		return c.isolate(ctx, group, err)
	} else if err != nil {
		return err
	}
	output.Path = uri
	output.Transform = group[0].file.Transform
	output.Partition = group[0].file.Partition
	if err := c.t.w.CheckData(ctx, c.t.id, output); err != nil {
		return err
	}
	c.inputs = append(c.inputs, group...)
	c.outputs = append(c.outputs, output)
	return nil
}

// errMergeFailed marks a failure that is caused by neither the object store nor the context.
var errMergeFailed = errors.New("merge failed")

// runMerge calls Merge and verifies the record count. It marks an input that cannot be downloaded as unreadable.
func (c *compaction) runMerge(ctx context.Context, group []candidate, put func(objstore.Content) error) (spec.DataFile, error) {
	var records int64
	inputs := make([]lazyFile, len(group))
	contents := make([]objstore.Content, len(group))
	for i, input := range group {
		records += input.file.Records
		inputs[i] = lazyFile{ctx: ctx, files: c.t.w.files, file: input.file}
		contents[i] = &inputs[i]
	}
	var putErr error
	output, err := c.options.Merge(ctx, c.t.Schema(), contents, func(content objstore.Content) error {
		putErr = put(content)
		return putErr
	})
	if err := cmp.Or(context.Cause(ctx), putErr); err != nil {
		return output, err
	}
	for i := range inputs {
		if inputs[i].err != nil {
			c.t.compaction.skip(inputs[i].file.Path, inputs[i].err, c.t.now())
			return output, inputs[i].err
		}
	}
	if err != nil {
		return output, fmt.Errorf("%w: %w", errMergeFailed, err)
	}
	if output.Records != records {
		return output, fmt.Errorf("%w: the result has %d records, expected %d", errMergeFailed, output.Records, records)
	}
	return output, nil
}

// isolate finds the corrupt inputs of a failed merge by merging each alone, and marks them as unreadable. If none fails, it marks all.
func (c *compaction) isolate(ctx context.Context, group []candidate, cause error) error {
	var corrupt []candidate
	for i, input := range group {
		_, err := c.runMerge(ctx, group[i:i+1], func(objstore.Content) error { return nil })
		if errors.Is(err, errMergeFailed) {
			corrupt = append(corrupt, input)
		} else if err != nil {
			return err
		}
	}
	if len(corrupt) == 0 {
		corrupt = group
	}
	for _, input := range corrupt {
		c.t.compaction.unreadable[input.file.Path] = true
	}
	return fmt.Errorf("skipping %d of %d data files, including %s: %w", len(corrupt), len(group), corrupt[0].file.Path, cause)
}

// lazyFile downloads a data file when it is first read, so that a merge holds no memory while it waits for its turn.
type lazyFile struct {
	ctx   context.Context
	files files
	file  spec.DataFile
	once  sync.Once
	data  []byte
	err   error
}

func (l *lazyFile) Size() int64 { return l.file.Bytes }

func (l *lazyFile) ReadAt(p []byte, offset int64) (int, error) {
	l.once.Do(func() { l.data, l.err = l.download() })
	if l.err != nil {
		return 0, l.err
	}
	return bytes.NewReader(l.data).ReadAt(p, offset)
}

func (l *lazyFile) download() ([]byte, error) {
	name, err := l.files.object(l.file.Path)
	if err != nil {
		return nil, err
	}
	data := bytes.NewBuffer(make([]byte, 0, max(0, l.file.Bytes)+bytes.MinRead))
	object, err := l.files.store.Get(l.ctx, name, 0, l.file.Bytes, data)
	if err == nil && object.Size != l.file.Bytes {
		err = fmt.Errorf("data file %s has %d bytes, expected %d", l.file.Path, object.Size, l.file.Bytes)
	}
	return data.Bytes(), err
}
