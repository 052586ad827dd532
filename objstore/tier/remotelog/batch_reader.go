package remotelog

import (
	"encoding/binary"
	"io"
	"sync"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

// batchReader iterates over the record batches in a byte range of a file.
type batchReader struct {
	file     io.ReaderAt
	pos      int64 // position of the next batch
	end      int64
	whole    bool // next returns whole batches instead of headers
	buf      []byte
	buffered []byte // the part of buf that holds the bytes from pos on
}

// sizeLen is the size of the base offset and length fields of a batch, which its length does not include.
const sizeLen = 12

// next returns the next batch, or only its header. The result is valid until the next call. It returns io.EOF after the
// last batch, and io.ErrUnexpectedEOF if the range ends inside a batch.
func (r *batchReader) next() (kafkaproto.Batch, error) {
	if r.pos >= r.end {
		return nil, io.EOF
	}
	if err := r.fill(kafkaproto.BatchHeaderLen); err != nil {
		return nil, err
	}
	size := sizeLen + int64(int32(binary.BigEndian.Uint32(r.buffered[8:])))
	needed := int64(kafkaproto.BatchHeaderLen)
	switch {
	case size < needed:
		return nil, kafkaproto.ErrCorruptMessage.With("a batch of %d bytes", size)
	case size > r.end-r.pos:
		return nil, io.ErrUnexpectedEOF
	case r.whole:
		needed = size
	}
	if err := r.fill(needed); err != nil {
		return nil, err
	}
	b := kafkaproto.Batch(r.buffered[:needed])
	r.buffered, r.pos = r.buffered[min(size, int64(len(r.buffered))):], r.pos+size
	return b, nil
}

// fill reads from the file unless n bytes are already buffered.
func (r *batchReader) fill(n int64) error {
	if int64(len(r.buffered)) >= n {
		return nil
	}
	if n > r.end-r.pos {
		return io.ErrUnexpectedEOF
	}
	if int64(cap(r.buf)) < n {
		r.buf = make([]byte, n)
	}
	r.buffered = r.buf[:min(int64(cap(r.buf)), r.end-r.pos)]
	_, err := r.file.ReadAt(r.buffered, r.pos)
	return err
}

// A chunk buffer holds one chunk of an object, or many small batches. Header buffers are small, because a read scans
// only a few batch headers.
var (
	chunkBuffers  = sync.Pool{New: func() any { return new([1 << 20]byte) }}
	headerBuffers = sync.Pool{New: func() any { return new([8 << 10]byte) }}
)

// eachBatch verifies the checksum of each batch in a span of resolved references, so that corruption is never uploaded, and calls f with it.
func eachBatch(s env.Span, f func(kafkaproto.Batch) error) error {
	buf := chunkBuffers.Get().(*[1 << 20]byte)
	defer chunkBuffers.Put(buf)
	r := batchReader{file: s.File, pos: s.Pos, end: s.Pos + int64(s.Len), whole: true, buf: buf[:]}
	for {
		b, err := r.next()
		if err == io.EOF {
			return nil
		}
		if err == nil {
			err = b.CheckCRC()
		}
		if err != nil {
			return err
		}
		if err := f(b); err != nil {
			return err
		}
	}
}
