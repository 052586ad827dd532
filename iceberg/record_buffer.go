package iceberg

import (
	"errors"
	"slices"
	"unsafe"

	"github.com/streambus/streambus/kafkaproto"
)

// recordBuffer separates decompression from translation. kafkaproto.Records holds a share of the decompression budget during its callbacks,
// and produce requests wait for that budget. A callback that waited for the warehouse or the registry would therefore delay them.
type recordBuffer struct {
	maxBytes int
	records  []kafkaproto.Record
	headers  []kafkaproto.Header
	data     []byte
	current  kafkaproto.Record // of an uncompressed batch
}

var errBufferFull = errors.New("the record buffer is full")

// each calls fn for a batch's records from an offset on. A batch that exceeds maxBytes is decompressed repeatedly.
func (buf *recordBuffer) each(b kafkaproto.Batch, from kafkaproto.Offset, fn func(*kafkaproto.Record) error) error {
	if b.Codec() == kafkaproto.CodecNone {
		return kafkaproto.Records(b, func(r kafkaproto.Record) error {
			if r.Offset < from {
				return nil
			}
			buf.current = r
			return fn(&buf.current)
		})
	}
	for {
		fillErr := buf.fill(b, from)
		if n := len(buf.records); fillErr != nil && n > 0 && buf.records[n-1].Offset == b.LastOffset() {
			buf.records = slices.Delete(buf.records, n-1, n) // surplus records follow, and their dead letter needs an offset
		}
		for i := range buf.records {
			if err := fn(&buf.records[i]); err != nil {
				return err
			}
			from = buf.records[i].Offset + 1
		}
		if !errors.Is(fillErr, errBufferFull) {
			return fillErr
		}
	}
}

func (buf *recordBuffer) fill(b kafkaproto.Batch, from kafkaproto.Offset) error {
	clear(buf.records)
	clear(buf.headers)
	buf.records = buf.records[:0]
	buf.headers = buf.headers[:0]
	buf.data = slices.Grow(buf.data[:0], 1) // an empty value must not become null
	size := 0
	return kafkaproto.Records(b, func(r kafkaproto.Record) error {
		if r.Offset < from {
			return nil
		}
		if size >= buf.maxBytes {
			return errBufferFull
		}
		size += r.Size + int(unsafe.Sizeof(r)) + len(r.Headers)*int(unsafe.Sizeof(kafkaproto.Header{}))
		r.Key = buf.keep(r.Key)
		r.Value = buf.keep(r.Value)
		first := len(buf.headers)
		for _, h := range r.Headers {
			buf.headers = append(buf.headers, kafkaproto.Header{Key: h.Key, Value: buf.keep(h.Value)})
		}
		r.Headers = buf.headers[first:]
		buf.records = append(buf.records, r)
		return nil
	})
}

// keep copies b. Earlier copies keep a full array alive, so it is replaced rather than grown.
func (buf *recordBuffer) keep(b []byte) []byte {
	if b == nil {
		return nil
	}
	if len(b) > cap(buf.data)-len(buf.data) {
		buf.data = make([]byte, 0, max(len(b), min(2*cap(buf.data), buf.maxBytes)))
	}
	buf.data = append(buf.data, b...)
	return slices.Clip(buf.data[len(buf.data)-len(b):])
}
