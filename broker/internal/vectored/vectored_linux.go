package vectored

import (
	"cmp"
	"os"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	// maxVectors is IOV_MAX.
	maxVectors = 1024
	// maxBytes limits the size of one system call, and thereby how long views stay pinned.
	maxBytes = 2 << 20
)

// writer is the pooled state of one system call.
type writer struct {
	vectors []unix.Iovec
	bytes   int
	pins    []env.Pin
	file    env.File // the file that view belongs to
	view    env.View
}

var writers = sync.Pool{New: func() any { return &writer{vectors: make([]unix.Iovec, 0, maxVectors)} }}

// Write sends chunks up to the first span that has no view or that accept rejects, and calls sent after each system call. It returns
// the unsent chunks, the first of which it may have shortened in place. The caller must read that one from its file.
func Write(socket syscall.RawConn, chunks []kafkaproto.Chunk, accept func(env.Span) bool, sent func(bytes int)) ([]kafkaproto.Chunk, error) {
	var failed error
	err := socket.Write(func(fd uintptr) (done bool) {
		w := writers.Get().(*writer)
		defer writers.Put(w)
		for len(chunks) > 0 {
			if w.collect(chunks, accept); w.bytes == 0 {
				return true
			}
			switch n, errno := w.writev(fd); errno {
			case 0:
				chunks = advance(chunks, n)
				sent(n)
			case unix.EINTR:
			case unix.EAGAIN:
				return false
			case unix.EFAULT: // an I/O error in a mapped file; reading the file will report it
				return true
			default:
				failed = os.NewSyscallError("writev", errno)
				return true
			}
		}
		return true
	})
	return chunks, cmp.Or(err, failed)
}

func (w *writer) collect(chunks []kafkaproto.Chunk, accept func(env.Span) bool) {
	for i := range chunks {
		switch c := &chunks[i]; {
		case w.full():
			return
		case c.Span.File == nil:
			w.add(c.Bytes)
		case !accept(c.Span) || !w.addSpan(c.Span):
			return
		}
	}
}

func (w *writer) full() bool { return len(w.vectors) == maxVectors || w.bytes >= maxBytes }

func (w *writer) add(b []byte) {
	if len(b) > 0 {
		v := unix.Iovec{Base: unsafe.SliceData(b)}
		v.SetLen(len(b))
		w.vectors = append(w.vectors, v)
		w.bytes += len(b)
	}
}

// addSpan reports whether it has added the whole span.
func (w *writer) addSpan(s env.Span) bool {
	for s.Len > 0 {
		if w.full() || !w.seek(s.File, s.Pos) {
			return false
		}
		b := w.view.Bytes[s.Pos-w.view.Pos:]
		n := min(len(b), s.Len)
		w.add(b[:n])
		s.Pos += int64(n)
		s.Len -= n
	}
	return true
}

// seek makes the current view include pos.
func (w *writer) seek(file env.File, pos int64) bool {
	if file == w.file && pos >= w.view.Pos && pos < w.view.Pos+int64(len(w.view.Bytes)) {
		return true
	}
	viewer, ok := file.(env.Viewer)
	if ok {
		w.view, ok = viewer.View(pos)
	}
	if ok {
		w.file = file
		w.pins = append(w.pins, w.view.Pin)
	}
	return ok
}

// writev writes the collected vectors and unpins their views.
func (w *writer) writev(fd uintptr) (int, syscall.Errno) {
	n, _, errno := unix.Syscall(unix.SYS_WRITEV, fd, uintptr(unsafe.Pointer(&w.vectors[0])), uintptr(len(w.vectors)))
	for _, pin := range w.pins {
		pin.Unpin()
	}
	clear(w.vectors)
	clear(w.pins)
	*w = writer{vectors: w.vectors[:0], pins: w.pins[:0]}
	return int(n), errno
}

// advance drops the first n bytes.
func advance(chunks []kafkaproto.Chunk, n int) []kafkaproto.Chunk {
	for ; len(chunks) > 0; chunks = chunks[1:] {
		c := &chunks[0]
		switch size := len(c.Bytes) + c.Span.Len; {
		case n >= size:
			n -= size
			continue
		case c.Span.File == nil:
			c.Bytes = c.Bytes[n:]
		default:
			c.Span.Pos += int64(n)
			c.Span.Len -= n
		}
		break
	}
	return chunks
}
