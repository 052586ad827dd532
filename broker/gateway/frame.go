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

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	// pipedBytes is the length from which bytes are worth a pipe.
	pipedBytes = 64 << 10
	// apartBytes is the length from which the records of a partition are kept apart from the rest of a long answer.
	apartBytes = 4 << 10
)

// frame is a node's answer as it was read.
type frame struct {
	bytes []byte
	apart map[int][]env.Span // records that bytes lacks, by the partition's place in the answer

	o        *Options
	pooled   [][]byte
	pipes    []env.File
	released sync.Once
}

// release gives back what the frame has of the pool and of the kernel. Only answers to Fetch have any. nil is allowed.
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

// frameReader reads the answers of a link.
type frameReader struct {
	o      *Options
	in     *bufio.Reader
	socket syscall.RawConn // nil if records can't go through pipes
}

func newFrameReader(o *Options, nc net.Conn) *frameReader {
	r := &frameReader{o: o, in: bufio.NewReader(nc)}
	if plain, ok := nc.(syscall.Conn); ok && o.SendsPipes {
		r.socket, _ = plain.SyscallConn()
	}
	return r
}

// read reads a frame of size bytes that has an answer of the kind and the version of resp.
func (r *frameReader) read(size int, resp kmsg.Response) (f *frame, err error) {
	f = &frame{o: r.o}
	switch {
	case kmsg.Key(resp.Key()) != kmsg.Fetch:
		f.bytes = make([]byte, size)
		_, err = io.ReadFull(r.in, f.bytes)
	case size < pipedBytes:
		f.bytes = f.borrow(size)
		_, err = io.ReadFull(r.in, f.bytes)
	default:
		f.apart = map[int][]env.Span{}
		f.bytes, err = kafkaproto.FetchApart{Version: resp.GetVersion(), Least: apartBytes, Take: func(nth, n int) (err error) {
			f.apart[nth], err = r.records(f, n)
			return err
		}}.Read(f.borrow(pipedBytes)[:0], r.in, size)
	}
	if err != nil {
		f.release()
		return nil, err
	}
	return f, nil
}

// records reads n bytes: into pipes as far as these are to be had and worth it, else into memory.
func (r *frameReader) records(f *frame, n int) (spans []env.Span, err error) {
	for n > 0 && err == nil {
		var next env.Span
		switch ahead := r.in.Buffered(); {
		case r.socket == nil || n-ahead < pipedBytes:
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
