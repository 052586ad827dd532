package datafile

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"math/bits"
	"slices"
	"sync"

	"github.com/klauspost/compress/zstd"
	"github.com/parquet-go/parquet-go/encoding/rle"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"
)

// CompressorBytes estimates the memory that a goroutine needs to finish pages, in addition to the Memory of its writers.
const CompressorBytes = 2 << 20

// page is an uncompressed data page. It has two levels for each value or null. Values are PLAIN, except that a boolean takes a byte.
type page struct {
	repetitions, definitions, values []byte
}

func (p *page) size() int { return levelBytes*len(p.definitions) + len(p.values) }

func (p *page) addLevels(repetition Level, definition uint8) {
	p.repetitions = append(p.repetitions, repetition)
	p.definitions = append(p.definitions, definition)
}

func (p *page) truncate(levels, values int) {
	p.repetitions = p.repetitions[:levels]
	p.definitions = p.definitions[:levels]
	p.values = p.values[:values]
}

func count(levels []byte, level uint8) int { return bytes.Count(levels, []byte{level}) }

type compressor struct {
	zstd                     *zstd.Encoder
	levels, body, compressed []byte
}

var compressors sync.Pool

func getCompressor() (*compressor, error) {
	if c, ok := compressors.Get().(*compressor); ok {
		c.body = c.body[:0]
		return c, nil
	}
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithAllLitEntropyCompression(true),
		zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(pageBytes), zstd.WithLowerEncoderMem(true), zstd.WithEncoderCRC(false))
	return &compressor{zstd: encoder}, err
}

func (c *compressor) release() {
	if cap(c.body) > 2*pageBytes {
		*c = compressor{zstd: c.zstd}
	}
	compressors.Put(c)
}

func (c *compressor) appendLevels(levels []byte, highest uint8) (err error) {
	if highest == 0 {
		return nil
	}
	c.levels, err = (&rle.Encoding{BitWidth: bits.Len8(highest)}).EncodeLevels(c.levels, levels)
	c.body = binary.LittleEndian.AppendUint32(c.body, uint32(len(c.levels)))
	c.body = append(c.body, c.levels...)
	return err
}

// encode returns the page with its header, and sets the sizes in its statistics.
func (p *page) encode(n *Node, stats *statistics) ([]byte, error) {
	c, err := getCompressor()
	if err != nil {
		return nil, err
	}
	defer c.release()
	if err := cmp.Or(c.appendLevels(p.repetitions, n.Repeat), c.appendLevels(p.definitions, n.defined)); err != nil {
		return nil, err
	}
	if n.physical == format.Boolean {
		c.body = appendBits(c.body, p.values)
	} else {
		c.body = append(c.body, p.values...)
	}
	c.compressed = c.zstd.EncodeAll(c.body, c.compressed[:0])
	header, err := thrift.Marshal(new(thrift.CompactProtocol), &format.PageHeader{
		Type:                 format.DataPage,
		UncompressedPageSize: int32(len(c.body)),
		CompressedPageSize:   int32(len(c.compressed)),
		CRC:                  int32(crc32.ChecksumIEEE(c.compressed)),
		DataPageHeader: thrift.New(format.DataPageHeader{
			NumValues:               int32(stats.values),
			Encoding:                format.Plain,
			DefinitionLevelEncoding: format.RLE,
			RepetitionLevelEncoding: format.RLE,
			Statistics:              format.Statistics{NullCount: stats.nulls},
		}),
	})
	stats.uncompressed = int64(len(header) + len(c.body))
	stats.compressed = int64(len(header) + len(c.compressed))
	return slices.Concat(header, c.compressed), err
}

func appendBits(b, booleans []byte) []byte {
	for i, v := range booleans {
		if i%8 == 0 {
			b = append(b, 0)
		}
		b[len(b)-1] |= v << (i % 8)
	}
	return b
}
