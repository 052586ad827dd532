// Package ring is the buffer for direct WAL writes. It replaces the page cache for those files: appends are copied into
// it, flushes write from it, and consumers, followers and background jobs read from it until the memory is reused. The
// WAL writer of package log drives it. Read ring.go first, then file.go.
//
// A Ring is a fixed range of addresses, divided into chunks. Each chunk in use holds an aligned range of one File. A
// file looks like this:
//
//	0           evicted                flushed             written
//	| disk only | disk and memory      | memory only       |
//
// Invariants:
//
//   - Bytes below written never change, and one goroutine at a time appends. So appending, flushing and reading copy
//     without a lock.
//   - Chunks are evicted in the order in which they were written, and only below flushed. Bytes that are not in memory
//     are therefore in the file. If the oldest chunk is needed and is not flushed yet, the appender flushes it.
//   - An evicted chunk is reused only when it has no pin. A pin lasts for one copy, one non-blocking socket write or
//     one flush, so a slow client holds no memory. Sockets get copies and never pages of the ring.
//   - A file has at most one write in flight, which starts at the block that contains flushed. That block is rewritten
//     with the same bytes and more, as the page cache does. A torn write thus cannot corrupt bytes that an earlier one
//     stored.
//   - The last, partial block of a write is a copy padded with zeros. The chunk itself continues with bytes of an older
//     file, or with an append in progress, and neither may reach the disk.
//   - After a failed write, all further writes and flushes of the file fail.
//
// Only chunks that were used take memory, and Expire returns it to the system. So the ring's size follows the write
// rate.
package ring

import (
	"errors"
	"fmt"
	"math/bits"
	"slices"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/system/env"
)

const (
	// maxChunkSize is a huge page, which the kernel pins and passes to the disk as one segment.
	maxChunkSize = 2 << 20
	minChunks    = 4
	// warmChunks is how many free chunks a growing ring prepares.
	warmChunks = 4
)

var errReleased = errors.New("the WAL file is closed")

// Ring holds the most recent bytes of the direct files of one log directory.
type Ring struct {
	clock     env.Clock
	chunkSize int64
	capacity  int // in chunks

	mu      sync.Mutex // also guards the mutable fields of chunks and files
	changed sync.Cond  // a chunk was freed, or a flush has ended
	mapping []byte     // nil until the first file is created
	files   []*File    // oldest first
	warm    []*chunk   // free and backed by memory, in the order in which they were freed
	cold    []*chunk   // free, without memory
	growing bool       // see growLocked
	closed  bool
}

type chunk struct {
	ring  *Ring
	bytes []byte
	pins  int       // includes one for the file that it belongs to
	since time.Time // when it was allocated or freed
}

// New returns a ring of at most maxBytes, but at least four blocks, for files of about fileBytes. It allocates nothing yet.
func New(clock env.Clock, maxBytes, fileBytes int64) *Ring {
	size := min(max(min(maxBytes, fileBytes)/minChunks, env.BlockSize), maxChunkSize)
	r := &Ring{clock: clock, chunkSize: 1 << (bits.Len64(uint64(size)) - 1)}
	r.capacity = int(max(maxBytes/r.chunkSize, minChunks))
	r.changed.L = &r.mu
	return r
}

// mapLocked reserves the addresses.
func (r *Ring) mapLocked() (err error) {
	size := int(r.chunkSize)
	r.mapping, err = env.MapAnonymous((r.capacity + 1) * size)
	if err != nil {
		return fmt.Errorf("reserve memory for direct writes: %w", err)
	}
	if size == maxChunkSize {
		env.AdviseHugePages(r.mapping)
	}
	for bytes := range slices.Chunk(env.Align(r.mapping, size)[:r.capacity*size], size) {
		r.cold = append(r.cold, &chunk{ring: r, bytes: bytes})
	}
	return nil
}

// allocateLocked returns a chunk with one pin. It may release the lock to flush or to wait for readers.
func (r *Ring) allocateLocked() (*chunk, error) {
	for evicted := 0; !r.closed; {
		for _, free := range []*[]*chunk{&r.warm, &r.cold} {
			if n := len(*free); n > 0 {
				c := (*free)[n-1]
				*free = (*free)[:n-1]
				c.pins, c.since = 1, r.clock.Now()
				r.growLocked()
				return c, nil
			}
		}
		oldest := slices.IndexFunc(r.files, (*File).hasCompleteChunk)
		if oldest < 0 || evicted == minChunks { // one response may pin all chunks, and must not empty the ring
			r.changed.Wait()
		} else if f := r.files[oldest]; f.evictLocked() {
			evicted++
		} else if err := f.flushLocked(); err != nil {
			return nil, err
		}
	}
	return nil, errReleased
}

// growLocked faults in the next chunks in the background. The first write to a huge page can take milliseconds, if the
// kernel has to compact memory or a hypervisor has to supply it, and all appends would wait.
func (r *Ring) growLocked() {
	needed := func() bool { return len(r.warm) < warmChunks && len(r.cold) > 0 && !r.closed }
	if r.growing || r.chunkSize < maxChunkSize || !needed() {
		return
	}
	r.growing = true
	go func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		for needed() {
			c := r.cold[0]
			r.cold, c.pins = r.cold[1:], 1
			r.mu.Unlock()
			env.PopulatePages(c.bytes)
			r.mu.Lock()
			c.unpinLocked()
		}
		r.growing = false
	}()
}

// Unpin implements env.Pin.
func (c *chunk) Unpin() {
	c.ring.mu.Lock()
	defer c.ring.mu.Unlock()
	c.unpinLocked()
}

func (c *chunk) unpinLocked() {
	if c.pins--; c.pins > 0 {
		return
	}
	r := c.ring
	c.since = r.clock.Now()
	r.warm = append(r.warm, c)
	r.changed.Broadcast()
	r.unmapIfUnusedLocked()
}

// Expire evicts what was written more than maxAge ago, and returns chunks to the system that have been free for half as long.
func (r *Ring) Expire(maxAge time.Duration) {
	now := r.clock.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.files = slices.DeleteFunc(r.files, func(f *File) bool {
		for len(f.chunks) > 0 && now.Sub(f.chunks[0].since) > maxAge && f.evictLocked() {
		}
		return f.out == nil && len(f.chunks) == 0
	})
	for len(r.warm) > 0 && now.Sub(r.warm[0].since) > maxAge/2 {
		c := r.warm[0]
		r.warm = r.warm[1:]
		r.mu.Unlock()
		env.DiscardPages(c.bytes)
		r.mu.Lock()
		r.cold = append(r.cold, c)
		r.changed.Broadcast()
		r.unmapIfUnusedLocked()
	}
}

// Bytes returns the memory that the ring takes now.
func (r *Ring) Bytes() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mapping == nil {
		return 0
	}
	return int64(r.capacity-len(r.cold)) * r.chunkSize
}

// Close releases all files. The memory is unmapped when its last pin is gone.
func (r *Ring) Close() {
	r.mu.Lock()
	files := r.files
	r.files, r.closed = nil, true
	r.changed.Broadcast()
	r.unmapIfUnusedLocked()
	r.mu.Unlock()
	for _, f := range files {
		f.Release()
	}
}

func (r *Ring) unmapIfUnusedLocked() {
	if r.closed && len(r.warm)+len(r.cold) == r.capacity {
		env.Unmap(r.mapping)
		r.mapping, r.warm, r.cold = nil, nil, nil
	}
}
