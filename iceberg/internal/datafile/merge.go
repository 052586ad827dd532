package datafile

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/klauspost/compress/zstd"
	"github.com/parquet-go/parquet-go/format"

	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/objstore"
)

// mergeBufferBytes bounds the unfinished pages of a merge.
const mergeBufferBytes = 8 << 20

var errMismatch = errors.New("the file's column cannot be converted to the table's")

// Merge writes the rows of the inputs, in order, to one file and passes it to put. Inputs may have older schemas: columns are matched
// by field id. It holds the compressed output, one compressed column chunk of an input, and about mergeBufferBytes.
// A file from another writer is an errors.ErrUnsupported. The result lacks Path, Transform and Partition.
func Merge(ctx context.Context, schema spec.Schema, inputs []objstore.Content, put func(objstore.Content) error) (spec.DataFile, error) {
	s, err := NewSchema(schema)
	if err != nil {
		return spec.DataFile{}, err
	}
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(math.MaxInt32))
	if err != nil {
		return spec.DataFile{}, err
	}
	defer decoder.Close()
	w := NewWriter(s)
	for i, input := range inputs {
		r, err := newReader(input, decoder)
		if err == nil {
			err = w.copyFile(ctx, r)
		}
		if err != nil {
			return spec.DataFile{}, fmt.Errorf("merge file %d of %d: %w", i+1, len(inputs), err)
		}
	}
	content, file, err := w.Close()
	if err != nil {
		return spec.DataFile{}, err
	}
	return file, put(content)
}

func (w *Writer) copyFile(ctx context.Context, r *reader) error {
	var rows int64
	for _, group := range r.footer.RowGroups {
		if w.groupBytes+group.TotalByteSize > rowGroupBytes {
			w.finishRowGroup()
		}
		for _, n := range w.schema.leaves {
			if err := w.copyChunk(ctx, r, &group, n); err != nil {
				return fmt.Errorf("column %q (id %d): %w", n.Name, n.ID, err)
			}
		}
		w.groupRows += group.NumRows
		rows += group.NumRows
	}
	if rows != r.footer.NumRows {
		return fmt.Errorf("%w: found %d of %d rows", errCorrupt, rows, r.footer.NumRows)
	}
	return nil
}

func (w *Writer) copyChunk(ctx context.Context, r *reader, group *format.RowGroup, n *Node) error {
	p, err := project(n, r.fields)
	if err != nil {
		return err
	}
	c := &w.row.columns[n.first]
	limit := min(pageBytes, mergeBufferBytes/len(w.schema.leaves))
	return r.readPages(group, p.source.first, func(from *page) error {
		p.copyPage(&c.page, from)
		if c.size() >= limit {
			w.finishPage(n)
			c.page = page{}
		}
		return ctx.Err()
	})
}

// projection derives a leaf of the table's schema from a leaf of a file.
//
// A column that the file lacks is null, but its levels must still say which enclosing structs are null and how long the enclosing
// lists are. Any stored leaf below its nearest stored ancestor has that information: levels that repeat something deeper than the
// ancestor are skipped, and definition levels are capped at the ancestor's.
type projection struct {
	leaf        *Node
	anchor      *Node       // the leaf itself if the file has it, or else its nearest ancestor in the file
	source      storedField // the anchor in the file
	definitions [math.MaxUint8 + 1]uint8
}

func project(leaf *Node, stored map[int]storedField) (*projection, error) {
	p := &projection{leaf: leaf, anchor: leaf}
	for required := false; ; p.anchor = p.anchor.parent {
		var ok bool
		if p.source, ok = stored[p.anchor.ID]; ok {
			if required || p.source.repeat != p.anchor.Repeat || p.anchor == leaf && !promotable(p.source.element, leaf) {
				return nil, errMismatch
			}
			break
		}
		required = p.anchor.Required
	}
	// Levels shift if a required field has become optional. Each stored level maps to that of the deepest field that it defines.
	end := len(p.definitions)
	for n := p.anchor; n != nil; n = n.parent {
		f, ok := stored[n.ID]
		if !ok || n.Required && f.element.RepetitionType.V != format.Required {
			return nil, errMismatch
		}
		for ; end > int(f.defined); end-- {
			p.definitions[end-1] = n.defined
			if n.isCollection() && end-1 > int(f.defined) { // a null element
				p.definitions[end-1]++
			}
		}
	}
	return p, nil
}

func promotable(from format.SchemaElement, to *Node) bool {
	switch {
	case !from.Type.Valid || from.Precision.Valid != (to.Type.Kind == spec.Decimal):
		return false
	case from.Precision.Valid:
		stored := spec.Type{Precision: int(from.Precision.V), Scale: int(from.Scale.V)}
		return stored.Scale == to.Type.Scale && stored.Precision <= to.Type.Precision && widthOf(from) == widthOf(decimalElement(stored))
	case from.Type.V == to.physical:
		return widthOf(from) == to.width
	}
	return from.Type.V == format.Int32 && to.Type.Kind == spec.Long || from.Type.V == format.Float && to.Type.Kind == spec.Double
}

func (p *projection) copyPage(to, from *page) {
	for i, repetition := range from.repetitions {
		if repetition <= p.anchor.Repeat {
			to.addLevels(repetition, p.definitions[from.definitions[i]])
		}
	}
	if p.anchor != p.leaf {
		return
	}
	width := widthOf(p.source.element)
	if width == p.leaf.width {
		to.values = append(to.values, from.values...)
		return
	}
	for value := range slices.Chunk(from.values, width) {
		switch p.leaf.Type.Kind {
		case spec.Long:
			to.values = appendInt(to.values, p.leaf.width, readInt(value))
		case spec.Double:
			to.values = appendFloat(to.values, p.leaf.width, readFloat(value))
		case spec.Decimal:
			to.values = appendDecimal(to.values, p.leaf.width, readDecimal(value))
		}
	}
}
