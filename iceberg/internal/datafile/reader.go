package datafile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/bits"
	"slices"

	"github.com/klauspost/compress/zstd"
	"github.com/parquet-go/parquet-go/encoding/rle"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"

	"github.com/streambus/streambus/objstore"
)

var errCorrupt = errors.New("corrupt Parquet file")

// storedField is a field in the schema of an existing file.
type storedField struct {
	element format.SchemaElement
	defined uint8
	repeat  Level
	first   int // the index of its first leaf
}

// reader reads the files of Writer, and no others.
type reader struct {
	content objstore.Content
	zstd    *zstd.Decoder
	footer  format.FileMetaData
	fields  map[int]storedField // by field id; 0 is the root
	leaves  []storedField
	body    []byte
	page    page
}

func newReader(content objstore.Content, decoder *zstd.Decoder) (*reader, error) {
	const trailerBytes = 8
	r := &reader{content: content, zstd: decoder, fields: map[int]storedField{0: {}}}
	trailer, err := r.read(content.Size()-trailerBytes, trailerBytes)
	if err != nil {
		return nil, err
	}
	length := int64(binary.LittleEndian.Uint32(trailer))
	footer, err := r.read(content.Size()-trailerBytes-length, length)
	if err != nil {
		return nil, err
	}
	if string(trailer[4:]) != magic || thrift.Unmarshal(new(thrift.CompactProtocol), footer, &r.footer) != nil {
		return nil, fmt.Errorf("%w: invalid footer", errCorrupt)
	}
	if r.footer.CreatedBy != createdBy {
		return nil, fmt.Errorf("%w: the file was written by %.100q", errors.ErrUnsupported, r.footer.CreatedBy)
	}
	if !slices.Contains(r.footer.KeyValueMetadata, schemaChecksum(r.footer.Schema)) {
		return nil, fmt.Errorf("%w: schema checksum mismatch", errCorrupt)
	}
	if rest, ok := r.index(r.footer.Schema, storedField{}); !ok || len(rest) > 0 {
		return nil, fmt.Errorf("%w: invalid schema", errCorrupt)
	}
	return r, nil
}

func (r *reader) read(offset, length int64) ([]byte, error) {
	if offset < 0 || length < 0 || length > r.content.Size()-offset {
		return nil, fmt.Errorf("%w: a range lies outside the file", errCorrupt)
	}
	b := make([]byte, length)
	_, err := io.ReadFull(io.NewSectionReader(r.content, offset, length), b)
	return b, err
}

// index records the first element and its descendants, which follow it depth first.
func (r *reader) index(elements []format.SchemaElement, parent storedField) (rest []format.SchemaElement, ok bool) {
	if len(elements) == 0 {
		return nil, false
	}
	e := elements[0]
	rest = elements[1:]
	f := storedField{element: e, defined: parent.defined, repeat: parent.repeat, first: len(r.leaves)}
	if e.RepetitionType.V != format.Required {
		f.defined++
	}
	if e.RepetitionType.V == format.Repeated {
		f.repeat++
	}
	if e.FieldID != 0 {
		r.fields[int(e.FieldID)] = f
	}
	if e.NumChildren.V <= 0 {
		r.leaves = append(r.leaves, f)
		return rest, e.Type.Valid
	}
	for range e.NumChildren.V {
		if rest, ok = r.index(rest, f); !ok {
			return nil, false
		}
	}
	return rest, true
}

// readPages visits the pages of one leaf in a row group. A page is valid during the call.
func (r *reader) readPages(group *format.RowGroup, leaf int, visit func(*page) error) error {
	if len(group.Columns) != len(r.leaves) {
		return fmt.Errorf("%w: a row group does not match the schema", errCorrupt)
	}
	meta := &group.Columns[leaf].MetaData
	chunk, err := r.read(meta.DataPageOffset, meta.TotalCompressedSize)
	if err != nil {
		return err
	}
	var rows int64
	for len(chunk) > 0 {
		var ok bool
		if chunk, ok = r.decodePage(chunk, r.leaves[leaf]); !ok {
			return fmt.Errorf("%w: invalid page or checksum mismatch", errCorrupt)
		}
		rows += int64(count(r.page.repetitions, 0))
		if err := visit(&r.page); err != nil {
			return err
		}
	}
	if rows != group.NumRows {
		return fmt.Errorf("%w: found %d of %d rows", errCorrupt, rows, group.NumRows)
	}
	return nil
}

// decodePage reads the first page of chunk into r.page.
func (r *reader) decodePage(chunk []byte, f storedField) (rest []byte, ok bool) {
	var header format.PageHeader
	in := new(thrift.CompactProtocol).NewReaderFromBytes(chunk)
	err := thrift.NewDecoder(in).Decode(&header)
	if err != nil {
		return nil, false
	}
	compressed, rest, ok := cutValue(chunk[in.BytesRead():], int(header.CompressedPageSize))
	if !ok || int32(crc32.ChecksumIEEE(compressed)) != header.CRC {
		return nil, false
	}
	if r.body, err = r.zstd.DecodeAll(compressed, r.body[:0]); err != nil {
		return nil, false
	}
	p := &r.page
	p.values = r.body
	entries := int(header.DataPageHeader.V.NumValues)
	if entries <= 0 || f.repeat == 0 && entries > pageBytes {
		return nil, false
	}
	if !p.cutLevels(&p.repetitions, f.repeat, entries) || !p.cutLevels(&p.definitions, f.defined, entries) {
		return nil, false
	}
	return rest, p.unpackValues(f)
}

// cutLevels moves the levels at the start of p.values to levels.
func (p *page) cutLevels(levels *[]byte, highest uint8, entries int) bool {
	if highest == 0 {
		*levels = append((*levels)[:0], make([]byte, entries)...)
		return true
	}
	encoded, rest, ok := cutValue(p.values, 0)
	decoded, err := (&rle.Encoding{BitWidth: bits.Len8(highest)}).DecodeLevels(*levels, encoded)
	if !ok || err != nil || len(decoded) != entries {
		return false
	}
	p.values = rest
	*levels = decoded
	return slices.Max(*levels) <= highest
}

// unpackValues expands booleans to bytes, and reports whether the number of values matches the levels.
func (p *page) unpackValues(f storedField) (ok bool) {
	present := count(p.definitions, f.defined)
	rest := p.values
	if f.element.Type.V == format.Boolean {
		if len(rest) != (present+7)/8 {
			return false
		}
		p.values = make([]byte, present)
		for i := range p.values {
			p.values[i] = rest[i/8] >> (i % 8) & 1
		}
		return true
	}
	width := widthOf(f.element)
	for range present {
		if _, rest, ok = cutValue(rest, width); !ok {
			return false
		}
	}
	return len(rest) == 0
}
