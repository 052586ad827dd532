package datafile

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"

	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"

	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/objstore"
)

const (
	magic = "PAR1"
	// createdBy has the form that Java's reader must be able to parse before it trusts the statistics of binary columns.
	createdBy = "streambus version 1.0.0 (build iceberg)"

	pageBytes       = 256 << 10 // before compression
	rowGroupBytes   = 128 << 20 // before compression
	maxStatsColumns = 100       // in a manifest entry; Iceberg's default

	// Estimates of the memory for bookkeeping.
	columnOverhead = 512
	pageOverhead   = 128
)

// column is the state of one primitive column.
type column struct {
	page
	committedLevels, committedValues int // the lengths of the page's buffers before the current row

	chunk      []objstore.Content // the finished pages of the current row group
	chunkStats statistics
	fileStats  statistics
}

// Writer builds one file. Pages end at row boundaries, so a row is rolled back by truncating buffers.
type Writer struct {
	schema *Schema
	row    Row
	err    error

	groupRows, groupBytes int64 // of the current row group
	groups                []format.RowGroup
	parts                 []objstore.Content // the file up to the current row group
	size                  int64              // of parts
	buffered, encoded     int64              // memory of unfinished and finished pages
}

// NewWriter starts a file.
func NewWriter(s *Schema) *Writer {
	w := &Writer{schema: s, row: Row{columns: make([]column, len(s.leaves))}}
	w.appendParts(bytes.NewReader([]byte(magic)))
	return w
}

// Begin starts a row. Commit or Rollback must follow.
func (w *Writer) Begin() *Row {
	w.row = Row{columns: w.row.columns, limit: math.MaxInt}
	return &w.row
}

// Commit keeps the current row, whose Err must be nil.
func (w *Writer) Commit() {
	w.groupRows++
	w.finishPages(pageBytes)
	if w.groupBytes >= rowGroupBytes {
		w.finishRowGroup()
	}
}

// Rollback discards the current row.
func (w *Writer) Rollback() {
	for i := range w.row.columns {
		c := &w.row.columns[i]
		c.truncate(c.committedLevels, c.committedValues)
	}
	w.finishPages(pageBytes) // accounts for buffers that have grown
}

// Memory returns the bytes that the writer holds between rows.
func (w *Writer) Memory() int64 {
	return w.buffered + w.encoded + columnOverhead*int64(len(w.row.columns)) + w.schema.metadataBytes*int64(len(w.groups))
}

// Buffered returns the part of Memory that Compress releases.
func (w *Writer) Buffered() int64 { return w.buffered }

// Compress finishes all pages and releases their buffers.
func (w *Writer) Compress() {
	w.finishPages(1)
	for i := range w.row.columns {
		w.row.columns[i].page = page{}
	}
	w.buffered = 0
}

// finishPages compresses the pages that have at least minBytes, and sets the point to which Rollback returns.
func (w *Writer) finishPages(minBytes int) {
	w.buffered = 0
	for i := range w.row.columns {
		c := &w.row.columns[i]
		if c.size() >= minBytes {
			w.finishPage(w.schema.leaves[i])
		}
		c.committedLevels = len(c.definitions)
		c.committedValues = len(c.values)
		w.buffered += int64(cap(c.repetitions) + cap(c.definitions) + cap(c.values))
	}
}

func (w *Writer) finishPage(n *Node) {
	c := &w.row.columns[n.first]
	stats := measure(n, &c.page)
	data, err := c.encode(n, &stats)
	if err != nil {
		w.err = err
	}
	c.chunk = append(c.chunk, bytes.NewReader(data))
	c.chunkStats.add(n, stats)
	w.groupBytes += int64(c.size())
	w.encoded += int64(cap(data)) + pageOverhead
	c.truncate(0, 0)
}

func (w *Writer) finishRowGroup() {
	if w.groupRows == 0 {
		return
	}
	w.Compress()
	group := format.RowGroup{
		Columns: make([]format.ColumnChunk, len(w.schema.leaves)), NumRows: w.groupRows, FileOffset: w.size, Ordinal: int16(len(w.groups)),
	}
	for i, n := range w.schema.leaves {
		c := &w.row.columns[i]
		group.Columns[i].MetaData = format.ColumnMetaData{
			Type:                  n.physical,
			Encoding:              []format.Encoding{format.Plain, format.RLE},
			PathInSchema:          n.path,
			Codec:                 format.Zstd,
			NumValues:             c.chunkStats.values,
			TotalUncompressedSize: c.chunkStats.uncompressed,
			TotalCompressedSize:   c.chunkStats.compressed,
			DataPageOffset:        w.size,
			Statistics:            c.chunkStats.parquet(n),
		}
		group.TotalByteSize += c.chunkStats.uncompressed
		group.TotalCompressedSize += c.chunkStats.compressed
		w.appendParts(c.chunk...)
		c.fileStats.add(n, c.chunkStats)
		*c = column{fileStats: c.fileStats}
	}
	w.groups = append(w.groups, group)
	w.groupRows = 0
	w.groupBytes = 0
}

func (w *Writer) appendParts(parts ...objstore.Content) {
	w.parts = append(w.parts, parts...)
	for _, p := range parts {
		w.size += p.Size()
	}
}

// Close returns the file and its description, which lacks Path, Transform and Partition.
func (w *Writer) Close() (objstore.Content, spec.DataFile, error) {
	var file spec.DataFile
	if w.finishRowGroup(); w.err != nil {
		return nil, file, w.err
	}
	for _, group := range w.groups {
		file.Records += group.NumRows
		file.Splits = append(file.Splits, group.FileOffset)
	}
	for i, n := range w.schema.leaves {
		if n.Repeat == 0 && len(file.Columns) < maxStatsColumns { // in a list or map, counts do not refer to rows
			file.Columns = append(file.Columns, w.row.columns[i].fileStats.iceberg(n))
		}
	}
	footer, err := thrift.Marshal(new(thrift.CompactProtocol), &format.FileMetaData{
		Version:          1,
		Schema:           w.schema.elements,
		NumRows:          file.Records,
		RowGroups:        w.groups,
		KeyValueMetadata: []format.KeyValue{schemaChecksum(w.schema.elements)},
		CreatedBy:        createdBy,
		ColumnOrders:     slices.Repeat([]format.ColumnOrder{{Value: &format.TypeDefinedOrder{}}}, len(w.schema.leaves)),
	})
	if err != nil {
		return nil, file, err
	}
	footer = binary.LittleEndian.AppendUint32(footer, uint32(len(footer)))
	w.appendParts(bytes.NewReader(append(footer, magic...)))
	file.Bytes = w.size
	return objstore.Join(w.parts...), file, nil
}
