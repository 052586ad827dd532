package decode

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/streambus/streambus/internal/schema/client"
)

var errTruncated = errors.New("the value is truncated or malformed")

// avroReader reads Avro's binary encoding. It keeps the first error, after which results are meaningless.
type avroReader struct {
	data []byte
	err  error
}

func (r *avroReader) fail(err error) {
	if r.err == nil {
		r.err = err
	}
}

func (r *avroReader) long() int64 {
	v, size := binary.Varint(r.data)
	if size <= 0 {
		r.fail(errTruncated)
		return 0
	}
	r.data = r.data[size:]
	return v
}

func (r *avroReader) between(lowest, highest int64, what string) int64 {
	v := r.long()
	if v < lowest || v > highest {
		r.fail(fmt.Errorf("%s %d is out of range", what, v))
	}
	return v
}

func (r *avroReader) index(count int, what string) (i int, ok bool) {
	i = int(r.between(0, int64(count)-1, what))
	return i, r.err == nil
}

func (r *avroReader) take(size int64) []byte {
	if size < 0 || size > int64(len(r.data)) {
		r.fail(errTruncated)
		return nil
	}
	b := r.data[:size]
	r.data = r.data[size:]
	return b
}

// bytes reads a string, bytes or a fixed.
func (r *avroReader) bytes(t *client.AvroType) []byte {
	if t.Kind == "fixed" {
		return r.take(int64(t.Size))
	}
	return r.take(r.long())
}

func (r *avroReader) boolean() int64 {
	if b := r.take(1); len(b) == 1 && b[0] <= 1 {
		return int64(b[0])
	}
	r.fail(errors.New("invalid boolean"))
	return 0
}

func (r *avroReader) float(t *client.AvroType) float64 {
	var b [8]byte
	if t.Kind == "float" {
		copy(b[:], r.take(4))
		return float64(math.Float32frombits(binary.LittleEndian.Uint32(b[:])))
	}
	copy(b[:], r.take(8))
	return math.Float64frombits(binary.LittleEndian.Uint64(b[:]))
}

// next reports whether an array or map has another item. left counts the items of the current block, and starts at zero.
func (r *avroReader) next(left *int64) bool {
	if *left == 0 {
		if *left = r.between(-math.MaxInt64, math.MaxInt64, "block count"); *left < 0 {
			*left = -*left
			r.between(0, int64(len(r.data)), "block size")
		}
	}
	*left--
	return *left >= 0 && r.err == nil
}
