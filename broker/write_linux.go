package broker

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/streambus/streambus/broker/internal/vectored"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// sendfileBytes is the minimum size of a file span that is sent with sendfile. A shorter span costs less CPU if it is
// read into the buffer, because it then shares a write with the bytes around it. Measured on two cores over loopback, a
// 4 KiB fetch took 8.3 us buffered and 12.5 us with sendfile, and a 64 KiB fetch took 33 us and 27 us. The value must
// stay below the size of the log's sorted frames, which are just under 64 KiB.
const sendfileBytes = 32 << 10

// bulkSendfileBytes replaces sendfileBytes in a bulk response, where many spans share the cost of corking and of the headers. Spans of
// 16 KB, the Java producer's batch size, then take 25 to 30% less CPU time with sendfile; those of 4 KB take the same.
const bulkSendfileBytes = 12 << 10

// sendsFile reports whether a span of a response is sent with sendfile.
func (c *conn) sendsFile(span env.Span, bulk bool) bool {
	minBytes := sendfileBytes
	if bulk {
		minBytes = bulkSendfileBytes
	}
	if c.raw == nil || c.tls != nil || span.Len < minBytes {
		return false
	}
	_, ok := span.File.Fd()
	return ok
}

const (
	// minVectoredBytes is the size below which a response is copied to the buffer, where it can share a write with others.
	minVectoredBytes = 16 << 10
	// minMappedChunks is the number of chunks from which a response uses file mappings. A page fault costs as much as a few reads.
	minMappedChunks = 32
)

// writeVectored sends the leading chunks that are in memory, and returns the remainder.
func (w *responseWriter) writeVectored(r *request, chunks []kafkaproto.Chunk) ([]kafkaproto.Chunk, error) {
	c := w.c
	if c.raw == nil || c.tls != nil || r.size < minVectoredBytes {
		return chunks, nil
	}
	first := chunks[0].Span
	if first.File == nil && len(chunks) > 1 { // a partition's header
		first = chunks[1].Span
	}
	if !prefersView(first, len(r.chunks)) || !hasView(first) {
		return chunks, nil
	}
	if err := w.flush(); err != nil {
		return nil, err
	}
	rest, err := vectored.Write(c.raw, chunks, func(s env.Span) bool { return prefersView(s, len(r.chunks)) }, func(n int) {
		c.socket.unread.add(n)
		c.noteWriteProgress()
	})
	return rest, peerError(err)
}

// prefersView reports whether a vectored write is the cheapest way to send a span, in a response with the given number of chunks.
func prefersView(span env.Span, chunks int) bool {
	return chunks >= minMappedChunks && span.Len < sendfileBytes || inMemory(span)
}

func hasView(span env.Span) bool {
	viewer, ok := span.File.(env.Viewer)
	if !ok {
		return false
	}
	view, ok := viewer.View(span.Pos)
	if ok {
		view.Pin.Unpin()
	}
	return ok
}

// socketDrained reports whether the socket's send queue is empty, which means that the client has received everything
// written so far.
func (c *conn) socketDrained() bool {
	if c.raw == nil {
		return false
	}
	left := -1
	_ = c.raw.Control(func(socket uintptr) {
		if n, err := unix.IoctlGetInt(int(socket), unix.SIOCOUTQ); err == nil {
			left = n
		}
	})
	return left == 0
}

// cork sets TCP_CORK, which makes the kernel hold back partial packets. The few bytes before and after a file span then
// share packets with it, and the client is woken less often. The writer corks the socket at the first such span, and
// uncorks it at the end of the batch. Full packets must still go out meanwhile: holding back a whole large response
// while its spans are assembled halves the throughput.
func (c *conn) cork(on bool) {
	if c.socket.corked == on {
		return
	}
	c.socket.corked = on
	if c.socket.corkBy == nil { // created once, to avoid an allocation per call
		c.socket.corkBy = func(socket uintptr) {
			value := 0
			if c.socket.corked {
				value = 1
			}
			_ = unix.SetsockoptInt(int(socket), unix.IPPROTO_TCP, unix.TCP_CORK, value) // failure only means more packets
		}
	}
	_ = c.raw.Control(c.socket.corkBy)
}

// sendfile sends a span from the page cache. It passes the offset in every call, because connections share the file and so can't use its
// own position.
func (c *conn) sendfile(span env.Span) error {
	fd, _ := span.File.Fd()
	pos, left := span.Pos, span.Len
	var failed error
	err := c.raw.Write(func(socket uintptr) bool {
		for left > 0 {
			n, err := unix.Sendfile(int(socket), int(fd), &pos, left)
			switch {
			case n > 0:
				left -= n
				c.socket.unread.add(n)
				c.noteWriteProgress()
			case errors.Is(err, unix.EINTR):
			case errors.Is(err, unix.EAGAIN):
				return false
			case err == nil:
				failed = fmt.Errorf("%s ends at position %d, before the end recorded in its index: %w", span.File.Name(), pos, io.ErrUnexpectedEOF)
				return true
			default:
				failed = os.NewSyscallError("sendfile", err)
				return true
			}
		}
		return true
	})
	if err != nil || failed == nil {
		return peerError(err)
	}
	if !isSocketError(failed) {
		log.ReportSpan(env.Span{File: span.File, Pos: pos, Len: left}, failed)
	}
	return peerError(failed)
}

// isSocketError reports whether an error of sendfile comes from the socket, and not from the file.
func isSocketError(err error) bool {
	var errno unix.Errno
	return errors.As(err, &errno) && slices.Contains([]unix.Errno{
		unix.EPIPE, unix.ECONNRESET, unix.ECONNABORTED, unix.ECONNREFUSED, unix.ENOTCONN, unix.ETIMEDOUT, unix.ENOBUFS,
		unix.EHOSTUNREACH, unix.EHOSTDOWN, unix.ENETUNREACH, unix.ENETDOWN, unix.ENETRESET,
	}, errno)
}

// unreadInSocket returns the bytes that a read would get at once, or 0 if that is unknown. With TLS it includes the record overhead.
func unreadInSocket(raw syscall.RawConn) (n int) {
	if raw != nil {
		_ = raw.Control(func(socket uintptr) { n, _ = unix.IoctlGetInt(int(socket), unix.SIOCINQ) })
	}
	return n
}

// sendBufferSize returns 0 if the size is unknown.
func sendBufferSize(raw syscall.RawConn) (n int) {
	_ = raw.Control(func(socket uintptr) { n, _ = unix.GetsockoptInt(int(socket), unix.SOL_SOCKET, unix.SO_SNDBUF) })
	return n
}
