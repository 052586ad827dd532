package broker

import (
	"sync/atomic"

	"github.com/streambus/streambus/broker/internal/fairshare"
	"github.com/streambus/streambus/internal/concurrency/bufferpool"
)

// frame holds the bytes of one request, without the size prefix. It is reference-counted: code that keeps a slice of
// buf must hold a reference. The last release returns the buffer for reuse, and its lease to the memory pool.
type frame struct {
	buf   []byte
	refs  atomic.Int32
	pool  poolID // of the connection when the frame arrived
	lease fairshare.Lease
	// backlog decides which requests it may overtake; see conn.backlog.
	backlog int
}

// resize enlarges the buffer, and keeps its contents.
func (f *frame) resize(size int) {
	old := f.buf
	f.buf = bufferpool.Get(size)
	copy(f.buf, old)
	bufferpool.Put(old)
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
	bufferpool.Put(f.buf)
	f.buf = nil
}
