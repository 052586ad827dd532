package carrier

import (
	"io"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/tier"
)

// view is a contiguous run of an object's cached chunks. It pins them until release.
type view struct {
	env.File // the cache file
	obj      *cachedObject
	first    int            // index of the first chunk
	chunks   []*memoryChunk // a nil element is on disk
}

// view returns the contiguous run of cached chunks that starts at first.
func (obj *cachedObject) view(first int) *view {
	obj.c.mu.Lock()
	defer obj.c.mu.Unlock()
	v := &view{File: obj.file, obj: obj, first: first}
	for i := first; i < len(obj.onDisk) && obj.has(i); i++ {
		m := obj.memory[i]
		if m != nil {
			m.refs++
		}
		v.chunks = append(v.chunks, m)
	}
	return v
}

func (v *view) release() {
	v.obj.c.mu.Lock()
	defer v.obj.c.mu.Unlock()
	for _, m := range v.chunks {
		if m != nil {
			m.refs--
			m.free()
		}
	}
	v.chunks = nil
}

// end returns the position in the object at which the view's chunks end.
func (v *view) end() int64 { return int64(v.first+len(v.chunks)) * tier.ChunkSize }

// ReadAt implements io.ReaderAt across chunks in memory and on disk.
func (v *view) ReadAt(p []byte, off int64) (n int, err error) {
	for n < len(p) && err == nil {
		at := off + int64(n)
		i := int(at/tier.ChunkSize) - v.first
		if i < 0 || i >= len(v.chunks) {
			return n, io.EOF
		}
		begin := int(at % tier.ChunkSize)
		part := p[n:min(len(p), n+tier.ChunkSize-begin)]
		got := 0
		if c := v.chunks[i]; c == nil {
			got, err = v.File.ReadAt(part, at)
		} else if got = copy(part, c.data()[min(begin, c.size):]); got < len(part) {
			err = io.EOF // the object's last chunk
		}
		n += got
	}
	return n, err
}

// spans returns the object's bytes [from, to) as spans of memory and of the cache file.
func (v *view) spans(from, to int64) (out []env.Span) {
	for from < to {
		i := int(from/tier.ChunkSize) - v.first
		end := min(to, int64(v.first+i+1)*tier.ChunkSize)
		if c := v.chunks[i]; c != nil {
			out = append(out, env.InMemory(c.data(), from%tier.ChunkSize, int(end-from)))
		} else if n := len(out); n > 0 && out[n-1].File == v.File {
			out[n-1].Len += int(end - from)
		} else {
			out = append(out, env.Span{File: v.File, Pos: from, Len: int(end - from)})
		}
		from = end
	}
	return out
}
