package broker

import (
	"encoding/binary"
	"errors"
	"io"
	"net"

	"github.com/streambus/streambus/broker/internal/fairshare"
	"github.com/streambus/streambus/kafkaproto"
)

// frameReader reads size-prefixed requests through a small per-connection buffer, so that one system call can read
// several small requests. The remainder of a large request is read directly into its frame, without another copy.
type frameReader struct {
	c    *conn
	buf  []byte
	r, w int
	// largest is the size of the largest frame received so far; see reserve.
	largest int
	// bytesLimit is the maximum frame size. It is lower before SASL authentication.
	bytesLimit int32
}

const (
	readBufferBytes = 8 << 10
	// frameStep is the first step of connMemory.doubled, and the largest frame that has priority regardless of other requests (priorityPool).
	frameStep = 128 << 10
	// progressBytes must arrive within congestedStall, or the connection counts as stalled.
	progressBytes = 64 << 10
)

func (fr *frameReader) init(c *conn) {
	*fr = frameReader{c: c, buf: make([]byte, readBufferBytes), bytesLimit: c.s.limits.frameBytes}
}

// Read returns the bytes in the buffer first, then those of the connection.
func (fr *frameReader) Read(p []byte) (int, error) {
	if fr.r == fr.w {
		return fr.c.nc.Read(p)
	}
	n := copy(p, fr.buf[fr.r:fr.w])
	fr.r += n
	return n, nil
}

// fill reads until the buffer has at least n bytes.
func (fr *frameReader) fill(n int) error {
	if fr.r > 0 && fr.r+n > len(fr.buf) {
		fr.w = copy(fr.buf, fr.buf[fr.r:fr.w])
		fr.r = 0
	}
	for fr.w-fr.r < n {
		if fr.r == fr.w {
			fr.r, fr.w = 0, 0
		}
		m, err := fr.c.nc.Read(fr.buf[fr.w:])
		fr.w += m
		if fr.w-fr.r >= n {
			return nil
		}
		if err != nil {
			if err == io.EOF && fr.w > fr.r {
				err = io.ErrUnexpectedEOF
			}
			return err
		}
		if fr.w > fr.r {
			fr.noteProgress()
		}
	}
	return nil
}

// hasBufferedFrame reports whether the buffer holds the complete next frame.
func (fr *frameReader) hasBufferedFrame() bool {
	have := fr.w - fr.r
	if have < 4 {
		return false
	}
	size := int32(binary.BigEndian.Uint32(fr.buf[fr.r:]))
	return size >= 0 && int64(have) >= 4+int64(size)
}

// noteProgress restarts the frameStall timeout; see conn.overdue.
func (fr *frameReader) noteProgress() { fr.c.readingSince.Store(fr.c.instant()) }

// next reads one frame, and returns it with one reference. It waits for the first byte without a deadline. If the frame
// stalls after that, the periodic sweep of all connections (conn.overdue) closes this one.
func (fr *frameReader) next() (*frame, error) {
	if err := fr.fill(4); err != nil {
		return nil, err
	}
	c := fr.c
	unmuted := c.awaitUnmuted() // only now, because a delayed response may have muted the connection during the read
	if !unmuted {
		return nil, net.ErrClosed
	}
	if !c.receivedFrame {
		if what := foreignProtocol(fr.buf[fr.r:fr.w]); what != "" {
			return nil, unauthenticatedError{otherProtocol(what)}
		}
	}
	size, err := kafkaproto.ReadFrameSize(fr, fr.bytesLimit)
	if err != nil {
		return nil, err
	}
	f, err := fr.body(size)
	c.readingSince.Store(0)
	if err != nil {
		if errors.Is(err, io.EOF) && size > 0 {
			err = io.ErrUnexpectedEOF
		}
		return nil, err
	}
	c.s.counters.bytesIn.Add(int64(size) + 4)
	fr.largest = max(fr.largest, size)
	return f, nil
}

// body reads a frame of size bytes. It doubles the frame's buffer each time that it has been filled; see reserve.
func (fr *frameReader) body(size int) (*frame, error) {
	f := &frame{}
	f.refs.Store(1)
	err := fr.reserve(f, size)
	if fr.c.tls != nil && fr.w-fr.r < size { // the socket's byte count includes TLS overhead, so the frame may only have looked complete
		f.lease.Incomplete()
	}
	for read := 0; err == nil; {
		if err = fr.receive(f.buf, read); err != nil {
			break
		}
		if read = len(f.buf); read == size {
			f.lease.Complete()
			return f, nil
		}
		err = fr.grow(f, 2*read, size)
	}
	f.release()
	return nil, err
}

// reserve allocates a frame's first buffer, and charges it to a memory pool. The charge is the frame's lease.
//
// The size prefix cannot be trusted: if it were allocated up front, a few clients could exhaust the pool by sending
// four bytes each. So a frame gets no memory until it has arrived completely or has filled the connection's read
// buffer, and then it gets twice the bytes that have arrived.
//
// Growing costs a copy, which busy producers should not pay. So while the pool has spare capacity, a frame gets its
// full size at once if that is at most twice the size of an earlier frame on this connection.
func (fr *frameReader) reserve(f *frame, size int) error {
	c, m, pool := fr.c, &fr.c.s.memory, fr.c.framePool()
	f.pool = pool
	f.backlog = c.backlog(size)
	arrived := fr.w - fr.r
	if arrived < size {
		if size <= 2*fr.largest {
			if f.lease = m.lease(c, pool, true); f.lease.TryGrow(int64(size)) {
				f.resize(size)
				return nil
			}
		}
		fr.noteProgress()
		if err := fr.fill(min(size, len(fr.buf))); err != nil {
			return err
		}
		if arrived = fr.w - fr.r; arrived < size {
			arrived += unreadInSocket(c.raw)
		}
	}
	if pool == unauthenticatedFrames && size <= len(fr.buf) { // a small authentication request never waits for memory
		f.resize(size)
		return nil
	}
	if reserve, ok := c.priorityPool(f, fr.buf[fr.r:fr.w], size); ok {
		if f.lease = m.lease(c, reserve, arrived < size); f.lease.TryGrow(int64(size)) {
			f.resize(size)
			return nil
		}
	}
	f.lease = m.lease(c, pool, arrived < size)
	return fr.grow(f, 2*arrived, size)
}

// grow enlarges a frame's buffer to step bytes. If the pool cannot grant that at once, grow waits for the full size
// instead. A frame thus waits at most once, which keeps partially received frames from deadlocking (see
// fairshare.Pool).
func (fr *frameReader) grow(f *frame, step, size int) error {
	if step = min(step, size); !f.lease.TryGrow(int64(step)) {
		step = size
		if !fr.await(&f.lease, int64(size)) {
			return errServerClosed
		}
	}
	f.resize(step)
	return nil
}

// await blocks the reader until a lease has size bytes. It returns false if the connection was closed.
func (fr *frameReader) await(lease *fairshare.Lease, size int64) bool {
	c := fr.c
	c.readingSince.Store(0) // this wait must not count as a client stall
	c.mu.Lock()
	c.startWriterLocked()
	c.mu.Unlock()
	return lease.Await(c.ctx, size)
}

// awaitResponses blocks the reader until the earlier responses have been sent. The client decides how long that takes, so a large frame
// counts as stalled meanwhile.
func (fr *frameReader) awaitResponses(r *request) {
	if r.bytesIn > frameStep {
		fr.c.memory.received.Store(fr.c.instant())
		defer fr.c.memory.received.Store(0)
	}
	fr.c.awaitWriter()
}

// receive fills buf[read:], and records the progress for the sweeper.
func (fr *frameReader) receive(buf []byte, read int) error {
	n := copy(buf[read:], fr.buf[fr.r:fr.w])
	fr.r += n
	if read += n; read == len(buf) {
		return nil
	}
	c := fr.c
	defer c.memory.received.Store(0)
	defer c.memory.doubled.Store(0)
	for stepEnd, twice := 0, 0; read < len(buf); {
		now := c.instant()
		c.readingSince.Store(now)
		if read >= stepEnd {
			c.memory.received.Store(now)
			stepEnd = read + progressBytes
		}
		if read >= twice {
			c.memory.doubled.Store(now)
			twice = max(2*read, frameStep)
		}
		n, err := io.ReadAtLeast(c.nc, buf[read:], 1)
		if err != nil {
			return err
		}
		read += n
	}
	return nil
}

// foreignProtocol identifies a non-Kafka protocol from a connection's first bytes. It returns "" if they may be a Kafka
// request.
func foreignProtocol(b []byte) string {
	if len(b) >= 3 && b[0] == 0x16 && b[1] == 0x03 {
		return "a TLS handshake, but this listener is not encrypted (security.protocol)"
	}
	switch string(b[:4]) {
	case "GET ", "POST", "HEAD", "PUT ", "OPTI", "DELE", "PATC", "CONN", "PRI ":
		return "an HTTP request (the admin listener has another port)"
	case "SSH-":
		return "an SSH client"
	}
	return ""
}
