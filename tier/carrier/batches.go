package carrier

import (
	"encoding/binary"
	"io"
	"sync"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// batches reads a part of a file batch by batch.
type batches struct {
	file  env.File
	at    int64 // where the next batch begins
	end   int64
	whole bool // next returns whole batches, and not their headers alone
	buf   []byte
	part  []byte // of buf: what was read from at on
}

// sizeLen is the part of a batch that tells how long it is.
const sizeLen = 12

// next returns the next batch, or its header. It is valid until the next call. After the last one it returns io.EOF, and io.ErrUnexpectedEOF if the part
// ends inside a batch.
func (r *batches) next() (kafkaproto.Batch, error) {
	if r.at >= r.end {
		return nil, io.EOF
	}
	if err := r.fill(kafkaproto.BatchHeaderLen); err != nil {
		return nil, err
	}
	size := sizeLen + int64(int32(binary.BigEndian.Uint32(r.part[8:])))
	needed := int64(kafkaproto.BatchHeaderLen)
	switch {
	case size < needed:
		return nil, kafkaproto.ErrCorruptMessage.With("a batch of %d bytes", size)
	case size > r.end-r.at:
		return nil, io.ErrUnexpectedEOF
	case r.whole:
		needed = size
	}
	if err := r.fill(needed); err != nil {
		return nil, err
	}
	b := kafkaproto.Batch(r.part[:needed])
	r.part, r.at = r.part[min(size, int64(len(r.part))):], r.at+size
	return b, nil
}

// fill reads on until part has n bytes.
func (r *batches) fill(n int64) error {
	if int64(len(r.part)) >= n {
		return nil
	}
	if n > r.end-r.at {
		return io.ErrUnexpectedEOF
	}
	if int64(cap(r.buf)) < n {
		r.buf = make([]byte, n)
	}
	r.part = r.buf[:min(int64(cap(r.buf)), r.end-r.at)]
	_, err := r.file.ReadAt(r.part, r.at)
	return err
}

// chunkBuffers have room for many small batches, and for a chunk. headerBuffers have room for some, as those who read look for few.
var (
	chunkBuffers  = sync.Pool{New: func() any { return new([1 << 20]byte) }}
	headerBuffers = sync.Pool{New: func() any { return new([8 << 10]byte) }}
)

// eachBatch calls f with the batches of a span, after it has checked them: damage must not be uploaded.
func eachBatch(s env.Span, f func(kafkaproto.Batch) error) error {
	buf := chunkBuffers.Get().(*[1 << 20]byte)
	defer chunkBuffers.Put(buf)
	r := batches{file: s.File, at: s.Pos, end: s.Pos + int64(s.Len), whole: true, buf: buf[:]}
	for {
		b, err := r.next()
		if err == io.EOF {
			return nil
		}
		if err == nil {
			err = b.CheckCRC()
		}
		if err != nil {
			log.ReportSpan(s, err)
			return err
		}
		if err := f(b); err != nil {
			return err
		}
	}
}
