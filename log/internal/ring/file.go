package ring

import (
	"cmp"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/streambus/streambus/internal/system/env"
)

// File is an append-only file whose recent bytes are in a Ring. The package comment explains its positions.
type File struct {
	ring    *Ring
	evicted atomic.Int64 // position of chunks[0]; changed under the ring's lock

	out      env.File // opened for direct writes; nil once the file is finished or released
	chunks   []*chunk
	written  int64
	flushed  int64
	flushing bool
	err      error

	// Used by the goroutine that has set flushing.
	lastBlock []byte
	vectors   [][]byte
	pinned    []*chunk
}

// Create starts a file at position 0. The previous one must be flushed, and must get no further appends unless this one is released.
// The File closes out, unless Create fails.
func (r *Ring) Create(out env.File) (*File, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return nil, errReleased
	}
	if r.mapping == nil {
		if err := r.mapLocked(); err != nil {
			return nil, err
		}
	}
	f := &File{ring: r, out: out, lastBlock: env.AlignedBuffer(env.BlockSize)}
	r.files = append(r.files, f)
	return f, nil
}

// Append copies bufs to the end of the file. They reach the disk with the next Flush, or earlier if the ring is full.
func (f *File) Append(bufs [][]byte) error {
	for skip := 0; len(bufs) > 0; {
		c, space, err := f.reserve()
		if err != nil {
			return err
		}
		n := 0
		for len(bufs) > 0 && n < len(space) {
			copied := copy(space[n:], bufs[0][skip:])
			n += copied
			if skip += copied; skip == len(bufs[0]) {
				bufs, skip = bufs[1:], 0
			}
		}
		f.ring.mu.Lock()
		f.written += int64(n)
		c.unpinLocked()
		f.ring.mu.Unlock()
	}
	return nil
}

// reserve pins the last chunk, or a new one if that is full, and returns its unused part.
func (f *File) reserve() (*chunk, []byte, error) {
	r := f.ring
	r.mu.Lock()
	defer r.mu.Unlock()
	if f.out == nil || f.err != nil {
		return nil, nil, cmp.Or(f.err, errReleased)
	}
	c := f.chunkAt(f.written)
	if c == nil {
		var err error
		if c, err = r.allocateLocked(); err != nil {
			return nil, nil, err
		}
		if f.out == nil { // released while it waited
			c.unpinLocked()
			return nil, nil, errReleased
		}
		f.chunks = append(f.chunks, c)
	}
	c.pins++
	return c, c.bytes[f.written%r.chunkSize:], nil
}

// chunkAt returns nil if pos is not in memory. The lock is held.
func (f *File) chunkAt(pos int64) *chunk {
	if pos -= f.evicted.Load(); pos >= 0 && pos/f.ring.chunkSize < int64(len(f.chunks)) {
		return f.chunks[pos/f.ring.chunkSize]
	}
	return nil
}

// Flush writes all bytes that were appended before the call to the file. They then survive a crash of the process and,
// after a sync, a power failure.
func (f *File) Flush() error {
	f.ring.mu.Lock()
	defer f.ring.mu.Unlock()
	return f.flushLocked()
}

// flushLocked releases the lock during the write.
func (f *File) flushLocked() error {
	r := f.ring
	target := f.written
	for f.flushing {
		r.changed.Wait()
	}
	if f.err != nil || f.flushed >= target {
		return f.err
	}
	if f.out == nil {
		return errReleased
	}
	out, from, end := f.out, f.flushed&^(env.BlockSize-1), f.written
	f.flushing = true
	f.prepareWrite(from, end)
	r.mu.Unlock()
	_, err := out.WriteVAt(f.vectors, from)
	r.mu.Lock()
	for _, c := range f.pinned {
		c.unpinLocked()
	}
	if f.err = err; err == nil {
		f.flushed = end
	}
	if f.out == nil {
		_ = out.Close() // left to this goroutine by Release
	}
	f.flushing = false
	r.changed.Broadcast()
	return err
}

// prepareWrite fills vectors with whole blocks, and pins their chunks.
func (f *File) prepareWrite(pos, end int64) {
	f.vectors, f.pinned = f.vectors[:0], f.pinned[:0]
	for pos < end {
		c := f.chunkAt(pos)
		b := c.bytes[pos%f.ring.chunkSize:]
		if whole := (end - pos) &^ (env.BlockSize - 1); whole > 0 {
			b = b[:min(int64(len(b)), whole)]
			c.pins++
			f.pinned = append(f.pinned, c)
		} else {
			clear(f.lastBlock[copy(f.lastBlock, b[:end-pos]):])
			b = f.lastBlock
		}
		f.vectors = append(f.vectors, b)
		pos += int64(len(b))
	}
}

// hasCompleteChunk reports whether the first chunk gets no more appends, so that it can be evicted after a flush. The lock is held.
func (f *File) hasCompleteChunk() bool {
	return len(f.chunks) > 0 && (f.out == nil || f.written >= f.evicted.Load()+f.ring.chunkSize)
}

// evictLocked drops the first chunk if the file has all its bytes. The partial last chunk stays until the file is finished.
func (f *File) evictLocked() bool {
	if f.out != nil && f.flushed < f.evicted.Load()+f.ring.chunkSize {
		return false
	}
	f.chunks[0].unpinLocked()
	f.chunks = f.chunks[1:]
	f.evicted.Add(f.ring.chunkSize)
	return true
}

// Evict drops as much of the file from memory as possible, so that reads come from the disk.
func (f *File) Evict() {
	f.ring.mu.Lock()
	defer f.ring.mu.Unlock()
	for len(f.chunks) > 0 && f.evictLocked() {
	}
}

// Finish ends the appends to a file that was flushed. Its bytes stay in memory until they are evicted.
func (f *File) Finish() {
	f.ring.mu.Lock()
	out := f.out
	f.out = nil
	unused := out != nil && !f.flushing
	if unused {
		f.lastBlock, f.vectors, f.pinned = nil, nil, nil
	}
	f.ring.mu.Unlock()
	if unused {
		_ = out.Close() // a direct descriptor has nothing to write
	}
}

// Release frees the file's memory. Bytes that were not flushed are lost, and reading them fails.
func (f *File) Release() {
	f.Finish()
	f.Evict()
}

// Evicted reports whether everything below end is only on the disk.
func (f *File) Evicted(end int64) bool {
	if end > f.evicted.Load() {
		return false
	}
	f.ring.mu.Lock()
	defer f.ring.mu.Unlock()
	return end <= f.flushed
}

// View returns the written bytes of the chunk that contains pos, if that is in memory.
func (f *File) View(pos int64) (env.View, bool) {
	r := f.ring
	r.mu.Lock()
	defer r.mu.Unlock()
	c := f.chunkAt(pos)
	if c == nil || pos >= f.written {
		return env.View{}, false
	}
	c.pins++
	pos -= pos % r.chunkSize
	return env.View{Pos: pos, Bytes: c.bytes[:min(r.chunkSize, f.written-pos)], Pin: c}, true
}

// ReadAt fills p from memory, and from disk where that was evicted.
func (f *File) ReadAt(disk io.ReaderAt, p []byte, off int64) (n int, err error) {
	for n < len(p) {
		pos := off + int64(n)
		if v, ok := f.View(pos); ok {
			n += copy(p[n:], v.Bytes[pos-v.Pos:])
			v.Pin.Unpin()
			continue
		}
		size, err := f.onDisk(pos)
		if err != nil {
			return n, err
		}
		part := p[n:][:min(int64(len(p)-n), size)]
		if m, err := disk.ReadAt(part, pos); m < len(part) {
			return n + m, err
		}
		n += len(part)
	}
	return n, nil
}

// onDisk returns how many bytes from pos on must be read from the disk.
func (f *File) onDisk(pos int64) (int64, error) {
	f.ring.mu.Lock()
	defer f.ring.mu.Unlock()
	switch end := min(f.evicted.Load(), f.flushed); {
	case pos < end:
		return end - pos, nil
	case pos < f.written && f.out == nil:
		return 0, fmt.Errorf("position %d was not flushed: %w", pos, errReleased)
	}
	return 0, io.EOF
}
