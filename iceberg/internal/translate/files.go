package translate

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/streambus/streambus/iceberg/internal/datafile"
	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/objstore"
)

const (
	maxFiles = 256
	// minRows is the progress that maxFiles files must bring. Widely scattered timestamps would otherwise cost a file for each record.
	minRows = 1000 * maxFiles
)

type fileKey struct {
	deadLetters bool
	partition   spec.PartitionValue
	transform   spec.Transform
}

type openFile struct {
	*datafile.Writer
	key     fileKey
	counted int64 // its share of files.memory; zero until it has a row
}

// files keeps one file open for each table partition, within a memory limit.
type files struct {
	put           func(deadLetters bool, content objstore.Content) (string, error)
	limit, memory int64

	rowCount          int
	open              []*openFile
	rows, deadLetters []spec.DataFile // uploaded
	err               error
}

// get returns the file for a row, which must end with commit or rollback. A new file is kept only on commit, so none is empty.
func (fs *files) get(key fileKey, schema *datafile.Schema) (*openFile, error) {
	if f := fs.find(key); f != nil {
		return f, nil
	}
	if count := len(fs.open) + len(fs.rows) + len(fs.deadLetters); count >= maxFiles {
		if fs.rowCount >= minRows || count >= 2*maxFiles {
			return nil, ErrFull
		}
		if key.transform != spec.Unpartitioned {
			return fs.get(fileKey{transform: spec.Unpartitioned}, schema)
		}
	}
	return &openFile{Writer: datafile.NewWriter(schema), key: key}, nil
}

func (fs *files) find(key fileKey) *openFile {
	for _, f := range slices.Backward(fs.open) {
		if f.key == key {
			return f
		}
	}
	return nil
}

func (fs *files) commit(f *openFile) {
	if f.counted == 0 {
		fs.open = append(fs.open, f)
	}
	f.Commit()
	fs.rowCount++
	fs.count(f)
}

func (fs *files) rollback(f *openFile) {
	if f.counted > 0 {
		f.Rollback()
		fs.count(f)
	}
}

func (fs *files) count(f *openFile) {
	fs.memory += f.Memory() - f.counted
	f.counted = f.Memory()
}

// makeRoom returns to the memory limit. It prefers small pages to small files while compression still releases a fair share.
func (fs *files) makeRoom() error {
	for fs.err == nil && fs.memory > fs.limit {
		var buffered int64
		for _, f := range fs.open {
			buffered += f.Buffered()
		}
		if buffered > fs.limit/4 {
			f := fs.largest((*openFile).Buffered)
			f.Compress()
			fs.count(f)
		} else {
			fs.upload(fs.largest((*openFile).Memory))
		}
	}
	return fs.err
}

func (fs *files) largest(size func(*openFile) int64) *openFile {
	return slices.MaxFunc(fs.open, func(a, b *openFile) int { return cmp.Compare(size(a), size(b)) })
}

func (fs *files) upload(f *openFile) {
	fs.open = slices.DeleteFunc(fs.open, func(other *openFile) bool { return other == f })
	fs.memory -= f.counted
	content, file, err := f.Close()
	if err == nil {
		file.Path, err = fs.put(f.key.deadLetters, content)
	}
	file.Transform = f.key.transform
	file.Partition = f.key.partition
	switch {
	case err != nil:
		fs.err = fmt.Errorf("upload a data file: %w", err)
	case f.key.deadLetters:
		fs.deadLetters = append(fs.deadLetters, file)
	default:
		fs.rows = append(fs.rows, file)
	}
}

func (fs *files) close() (rows, deadLetters []spec.DataFile, err error) {
	for fs.err == nil && len(fs.open) > 0 {
		fs.upload(fs.open[0])
	}
	if fs.err != nil {
		return nil, nil, fs.err
	}
	fs.err = errors.New("the translator is closed")
	return fs.rows, fs.deadLetters, nil
}
