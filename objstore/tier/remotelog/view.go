package remotelog

import (
	"io"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/objstore/tier"
)

// view is a contiguous range of an object's cached bytes. It pins their chunks until release.
type view struct {
	c      *cache
	chunks []*chunk
	end    int64 // the first position that is not cached
}

// view returns the cached bytes of an object from a position on.
func (c *cache) view(object string, from int64) *view {
	c.mu.Lock()
	defer c.mu.Unlock()
	v := &view{c: c, end: from}
	now := c.clock.Now()
	for i := int(from / tier.ChunkSize); ; i++ {
		k := c.chunks[chunkKey{object, i}]
		if k == nil || k.from > v.end {
			return v
		}
		k.refs++
		k.usedAt = now
		k.shortages = c.shortages
		k.medium.chunks.MoveToBack(k.element)
		v.chunks = append(v.chunks, k)
		v.end = k.to
	}
}

func (v *view) release() { v.keepBelow(0) }

// keepBelow releases the chunks from a position on, so that an unsent response pins only its own.
func (v *view) keepBelow(position int64) {
	v.c.mu.Lock()
	defer v.c.mu.Unlock()
	for n := len(v.chunks); n > 0 && v.chunks[n-1].from >= position; n-- {
		v.c.unref(v.chunks[n-1])
		v.chunks = v.chunks[:n-1]
	}
}

// continueAt records that the reader needs the view's bytes from a position on, and no earlier ones.
func (v *view) continueAt(position int64) {
	v.c.mu.Lock()
	defer v.c.mu.Unlock()
	for _, k := range v.chunks {
		v.c.setReadTo(k, position)
		k.inLastRead = true
	}
	if len(v.chunks) == 0 {
		return
	}
	for key := v.chunks[0].chunkKey; ; {
		key.index--
		k := v.c.chunks[key]
		if k == nil || !k.inLastRead {
			return
		}
		k.inLastRead = false
	}
}

// ReadAt implements io.ReaderAt across chunks in memory and on disk.
func (v *view) ReadAt(p []byte, off int64) (n int, err error) {
	for _, k := range v.chunks {
		if at := off + int64(n); n < len(p) && k.from <= at && at < k.to {
			part := p[n:min(len(p), n+int(k.to-at))]
			if err := v.c.readChunk(k, part, at); err != nil {
				return n, err
			}
			n += len(part)
		}
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

// spans returns the object's bytes [from, to) as spans of memory and of files.
func (v *view) spans(from, to int64) (out []env.Span, err error) {
	for _, k := range v.chunks {
		if begin, end := max(from, k.from), min(to, k.to); begin < end {
			span, err := v.c.span(k, begin, int(end-begin))
			if err != nil {
				return nil, err
			}
			out = append(out, span)
		}
	}
	return out, nil
}

// span returns a part of a chunk, at a position in the object. It is valid while the caller holds its reference.
func (c *cache) span(k *chunk, at int64, length int) (env.Span, error) {
	if k.data != nil {
		return env.InMemory(k.data, at-k.from, length), nil
	}
	span, err := c.fileSpan(k, at, length)
	if err == nil {
		err = c.verify(k, span)
	}
	return span, err
}

func (c *cache) fileSpan(k *chunk, at int64, length int) (env.Span, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if k.file == nil && c.openFiles >= maxOpenChunks {
		return env.Span{File: &closedChunk{c: c, k: k}, Pos: at - k.from, Len: length}, nil
	}
	if k.file == nil {
		file, err := c.fs.Open(k.name)
		if err != nil {
			c.openFailed(k, err)
			return env.Span{}, err
		}
		k.file = file
		c.openFiles++
	}
	return env.Span{File: k.file, Pos: at - k.from, Len: length}, nil
}

// openFailed evicts a chunk whose file is unusable, so that the next read downloads it. It requires mu.
func (c *cache) openFailed(k *chunk, err error) {
	if k.element != nil && !env.IsNoDescriptor(err) {
		c.evict(k)
	}
}

// maxOpenChunks limits the descriptors of the disk cache. A response keeps its spans until the client has read it, and may have one for
// each of a thousand partitions.
const maxOpenChunks = 64

// closedChunk is the file of a chunk beyond maxOpenChunks. It is open only during a read, so responses copy its bytes.
type closedChunk struct {
	env.File // nil: it can only be read
	c        *cache
	k        *chunk
}

func (f *closedChunk) Name() string        { return f.k.name }
func (f *closedChunk) Fd() (uintptr, bool) { return 0, false }

func (f *closedChunk) ReadAt(p []byte, off int64) (int, error) {
	file, err := f.c.fs.Open(f.k.name)
	if err != nil {
		f.c.mu.Lock()
		defer f.c.mu.Unlock()
		f.c.openFailed(f.k, err)
		return 0, err
	}
	defer func() { _ = file.Close() }() // it was only read
	return file.ReadAt(p, off)
}

func (c *cache) readChunk(k *chunk, p []byte, at int64) error {
	span, err := c.span(k, at, len(p))
	if err == nil {
		_, err = span.File.ReadAt(p, span.Pos)
	}
	return err
}
