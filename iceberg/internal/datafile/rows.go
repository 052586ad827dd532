package datafile

import (
	"fmt"
	"math"

	"github.com/klauspost/compress/zstd"

	"github.com/streambus/streambus/objstore"
)

// ReadRows visits the rows of a file that Writer has written. A row has the PLAIN values of the primitive columns with the given field ids,
// without length prefixes. A column has one value, or one for each element of its list; nil stands for null and for an empty list.
// The row is valid during the call. ReadRows holds one compressed chunk and one page of each column.
func ReadRows(content objstore.Content, fieldIDs []int, visit func(row [][][]byte) error) error {
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(math.MaxInt32))
	if err != nil {
		return err
	}
	defer decoder.Close()
	r, err := newReader(content, decoder)
	if err != nil {
		return err
	}
	columns := make([]columnReader, len(fieldIDs))
	row := make([][][]byte, len(fieldIDs))
	for _, group := range r.footer.RowGroups {
		for i, id := range fieldIDs {
			field := r.fields[id]
			if !field.element.Type.Valid || len(group.Columns) != len(r.leaves) {
				return fmt.Errorf("%w: no primitive column has id %d", errCorrupt, id)
			}
			meta := &group.Columns[field.first].MetaData
			chunk, err := r.read(meta.DataPageOffset, meta.TotalCompressedSize)
			if err != nil {
				return err
			}
			columns[i] = columnReader{pages: reader{zstd: decoder}, field: field, chunk: chunk}
		}
		for range group.NumRows {
			for i := range columns {
				if row[i], err = columns[i].appendRow(row[i][:0]); err != nil {
					return err
				}
			}
			if err := visit(row); err != nil {
				return err
			}
		}
	}
	return nil
}

// columnReader reads a column chunk row by row. Writer ends a page only at the end of a row.
type columnReader struct {
	pages reader
	field storedField
	chunk []byte // the pages after the current one
	next  int    // the index of the next level in the current page
}

func (c *columnReader) appendRow(values [][]byte) ([][]byte, error) {
	p := &c.pages.page
	if c.next == len(p.repetitions) {
		var ok bool
		if c.chunk, ok = c.pages.decodePage(c.chunk, c.field); !ok || p.repetitions[0] != 0 {
			return nil, fmt.Errorf("%w: missing or invalid page, or checksum mismatch", errCorrupt)
		}
		c.next = 0
	}
	for first := c.next; c.next < len(p.repetitions) && (c.next == first || p.repetitions[c.next] != 0); c.next++ {
		var value []byte
		if p.definitions[c.next] == c.field.defined {
			value, p.values, _ = cutValue(p.values, widthOf(c.field.element)) // decodePage has checked the lengths
		}
		values = append(values, value)
	}
	return values, nil
}
