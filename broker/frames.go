package broker

import (
	"math/bits"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/streambus/streambus/broker/internal/fairshare"
)

// frame holds the bytes of one request, without the size prefix. It is reference-counted: code that keeps a slice of
// buf must hold a reference. The last release returns the buffer for reuse, and its lease to the memory pool.
type frame struct {
	buf   []byte
	refs  atomic.Int32
	lease fairshare.Lease
}

// resize enlarges the buffer, and keeps its contents.
func (f *frame) resize(size int) {
	old := f.buf
	f.buf = getBuffer(size)
	copy(f.buf, old)
	putBuffer(old)
}

func (f *frame) retain() { f.refs.Add(1) }

func (f *frame) release() {
	switch n := f.refs.Add(-1); {
	case n > 0:
		return
	case n < 0:
		panic("broker: a frame was released twice")
	}
	f.lease.Release()
	putBuffer(f.buf)
	f.buf = nil
}

// Buffers are pooled in powers of two from 4 KiB to 4 MiB. Larger ones are rare. They are not pooled, so that the memory of a huge request
// is freed.
const (
	minBufferBits = 12
	maxBufferBits = 22
)

var bufferPools [maxBufferBits - minBufferBits + 1]sync.Pool

func bufferClass(n int) int {
	if n <= 1<<minBufferBits {
		return 0
	}
	return bits.Len(uint(n-1)) - minBufferBits
}

// getBuffer returns a buffer of length n. It is not zeroed, and may hold another client's data.
func getBuffer(n int) []byte {
	class := bufferClass(n)
	if class >= len(bufferPools) {
		return make([]byte, n)
	}
	if p, _ := bufferPools[class].Get().(*byte); p != nil {
		return unsafe.Slice(p, 1<<(class+minBufferBits))[:n]
	}
	return make([]byte, n, 1<<(class+minBufferBits))
}

func putBuffer(b []byte) {
	class := bufferClass(cap(b))
	if class >= len(bufferPools) || cap(b) != 1<<(class+minBufferBits) {
		return
	}
	bufferPools[class].Put(unsafe.SliceData(b)) // a pointer, because storing a slice in the pool would allocate
}
