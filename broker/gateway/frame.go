package gateway

// A gateway does not parse fetched records. Where possible, it splices large ones through kernel pipes from the leader's socket to the
// client's. Copying them through user space costs more CPU than the leader and consumer use together.

import (
	"bufio"
	"io"
	"net"
	"sync"
	"syscall"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	// minPipedBytes is the smallest size for which a pipe is worthwhile.
	minPipedBytes = 64 << 10
	// minDetachedBytes is the smallest size at which a partition's records are read separately from the rest of a large
	// response.
	minDetachedBytes = 4 << 10
)

// frame is the raw response of a node.
type frame struct {
	bytes    []byte
	detached map[int][]env.Span // records left out of bytes, by the partition's index in the response

	o        *Options
	pooled   [][]byte
	pipes    []env.File
	released sync.Once
}

// release returns the frame's pooled buffers and closes its pipes. Only Fetch responses have any. f may be nil.
func (f *frame) release() {
	if f == nil {
		return
	}
	f.released.Do(func() {
		for _, b := range f.pooled {
			f.o.PutBuffer(b)
		}
		for _, p := range f.pipes {
			_ = p.Close()
		}
	})
}

func (f *frame) borrow(n int) []byte {
	f.pooled = append(f.pooled, f.o.GetBuffer(n))
	return f.pooled[len(f.pooled)-1]
}

// frameReader reads the responses on a link.
type frameReader struct {
	o      *Options
	in     *bufio.Reader
	socket syscall.RawConn // nil if records cannot be spliced through pipes
}

func newFrameReader(o *Options, nc net.Conn) *frameReader {
	r := &frameReader{o: o, in: bufio.NewReader(nc)}
	if plain, ok := nc.(syscall.Conn); ok && o.SendsPipes {
		r.socket, _ = plain.SyscallConn()
	}
	return r
}

// read reads a frame of size bytes that holds a response of the same kind and version as resp. If the gateway
// parses the records (diskless.go), it detaches none.
func (r *frameReader) read(size int, resp kmsg.Response, parsed bool) (f *frame, err error) {
	f = &frame{o: r.o}
	switch {
	case kmsg.Key(resp.Key()) != kmsg.Fetch:
		f.bytes = make([]byte, size)
		_, err = io.ReadFull(r.in, f.bytes)
	case size < minPipedBytes || parsed:
		f.bytes = f.borrow(size)
		_, err = io.ReadFull(r.in, f.bytes)
	default:
		f.detached = map[int][]env.Span{}
		f.bytes, err = kafkaproto.FetchApart{Version: resp.GetVersion(), Least: minDetachedBytes, Take: func(nth, n int) (err error) {
			f.detached[nth], err = r.records(f, n)
			return err
		}}.Read(f.borrow(minPipedBytes)[:0], r.in, size)
	}
	if err != nil {
		f.release()
		return nil, err
	}
	return f, nil
}

// records reads n bytes of records: into pipes where these are available and worthwhile, and otherwise into memory.
func (r *frameReader) records(f *frame, n int) (spans []env.Span, err error) {
	for n > 0 && err == nil {
		var next env.Span
		switch ahead := r.in.Buffered(); {
		case r.socket == nil || n-ahead < minPipedBytes:
			next, err = r.toMemory(f, n)
		case ahead > 0:
			next, err = r.toMemory(f, ahead)
		default:
			if next = env.FillPipe(r.socket, n); next.Len > 0 {
				f.pipes = append(f.pipes, next.File)
			} else {
				next, err = r.toMemory(f, n)
			}
		}
		spans, n = append(spans, next), n-next.Len
	}
	return spans, err
}

func (r *frameReader) toMemory(f *frame, n int) (env.Span, error) {
	b := f.borrow(n)
	_, err := io.ReadFull(r.in, b)
	return env.InMemory(b, 0, n), err
}
