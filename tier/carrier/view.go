package carrier

import (
	"io"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/tier"
)

// view is an object's chunks from one on, as far as they are there without a gap. It stays as it is until release.
type view struct {
	env.File // on the disk
	k        *kept
	first    int         // chunk
	chunks   []*inMemory // nil: it is on the disk
}

// view returns the chunks from one on that are there.
func (k *kept) view(first int) *view {
	k.c.mu.Lock()
	defer k.c.mu.Unlock()
	v := &view{File: k.file, k: k, first: first}
	for i := first; i < len(k.have) && k.has(i); i++ {
		m := k.memory[i]
		if m != nil {
			m.refs++
		}
		v.chunks = append(v.chunks, m)
	}
	return v
}

func (v *view) release() {
	v.k.c.mu.Lock()
	defer v.k.c.mu.Unlock()
	for _, m := range v.chunks {
		if m != nil {
			m.refs--
			m.free()
		}
	}
	v.chunks = nil
}

// end is where the chunks end in the object.
func (v *view) end() int64 { return int64(v.first+len(v.chunks)) * tier.ChunkSize }

// ReadAt reads across chunks.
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

// spans returns a part of the object.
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
