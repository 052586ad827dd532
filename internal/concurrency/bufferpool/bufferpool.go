// Package bufferpool pools the byte buffers of requests and responses, for the broker and for reads of diskless
// topics. It neither zeroes them nor limits their memory: its callers account for what they hold. Start with Get.
package bufferpool

import (
	"math/bits"
	"sync"
	"unsafe"
)

// Buffers are pooled in powers of two from MinBytes to MaxBytes. Larger ones are rare. They are not pooled, so that the
// memory of a huge request is freed.
const (
	minBits  = 12
	maxBits  = 22
	MinBytes = 1 << minBits
	MaxBytes = 1 << maxBits
)

var pools [maxBits - minBits + 1]sync.Pool

func classOf(n int) int {
	if n <= MinBytes {
		return 0
	}
	return bits.Len(uint(n-1)) - minBits
}

// Capacity returns the capacity of a pooled buffer of length n.
func Capacity(n int) int { return MinBytes << classOf(n) }

// Get returns a buffer of length n. It is not zeroed, and may hold another client's data.
func Get(n int) []byte {
	if n > MaxBytes {
		return make([]byte, n)
	}
	if p, _ := pools[classOf(n)].Get().(*byte); p != nil {
		return unsafe.Slice(p, Capacity(n))[:n]
	}
	return make([]byte, n, Capacity(n))
}

// Put returns a buffer that is no longer in use.
func Put(b []byte) {
	if n := cap(b); n <= MaxBytes && n == Capacity(n) {
		pools[classOf(n)].Put(unsafe.SliceData(b)) // a pointer, because storing a slice in the pool would allocate
	}
}
