package broker

import (
	"encoding/binary"
	"errors"
	"io"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/fairshare"
	"github.com/streambus/streambus/kafkaproto"
)

// frameReader reads frames from a connection through a small buffer. So one system call reads several small requests. The rest of a large
// request is read into the frame's own memory, without another copy.
type frameReader struct {
	c    *conn
	buf  []byte
	r, w int
	// largest is the size of the largest frame that has arrived whole; see reserve.
	largest int
	// bytesLimit is the largest frame that is read.
	bytesLimit int32
}

const (
	readBufferBytes = 8 << 10
	// frameStep is the first piece of a frame (see frameStall), and the largest frame that may use priorityFrames.
	frameStep = 128 << 10
	// progressBytes must arrive within congestedStall.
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

// hasFrame says whether the buffer has the whole next frame.
func (fr *frameReader) hasFrame() bool {
	have := fr.w - fr.r
	if have < 4 {
		return false
	}
	size := int32(binary.BigEndian.Uint32(fr.buf[fr.r:]))
	return size >= 0 && int64(have) >= 4+int64(size)
}

// noteProgress notes that the next piece of a frame is being read from now on; see conn.overdue.
func (fr *frameReader) noteProgress() { fr.c.reading.Store(fr.c.s.env.Clock.Now().UnixNano()) }

// next reads one frame. It waits for the first byte without a limit. If the frame stops arriving after that, the sweeper closes the
// connection.
func (fr *frameReader) next() (*frame, error) {
	if err := fr.fill(4); err != nil {
		return nil, err
	}
	c := fr.c
	if !c.requested {
		if what := foreignProtocol(fr.buf[fr.r:fr.w]); what != "" {
			return nil, unauthenticatedError{otherProtocol(what)}
		}
	}
	size, err := kafkaproto.ReadFrameSize(fr, fr.bytesLimit)
	if err != nil {
		return nil, err
	}
	f, err := fr.body(size)
	c.reading.Store(0)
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

// pool returns the pool of the connection's frames.
func (fr *frameReader) pool() poolID {
	switch {
	case fr.c.loginUntil.Load() != 0:
		return loginFrames
	case fr.c.options.Gateway != nil:
		return gatewayFrames
	}
	return requestFrames
}

// body reads a frame of size bytes.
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

// reserve gives a frame its first buffer. A client can claim any size, so the frame gets nothing until it has filled the connection's own
// buffer, and then twice what has arrived. The exception saves busy producers a copy: while the pool has room to spare, a connection
// gets up to twice the size of a frame that it has sent before.
func (fr *frameReader) reserve(f *frame, size int) error {
	c, m, pool := fr.c, &fr.c.s.memory, fr.pool()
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
	if pool == loginFrames && size <= len(fr.buf) { // a short login never waits for others
		f.resize(size)
		return nil
	}
	if pool == requestFrames && fr.hasPriority(size) {
		if f.lease = m.lease(c, priorityFrames, arrived < size); f.lease.TryGrow(int64(size)) {
			f.resize(size)
			return nil
		}
	}
	f.lease = m.lease(c, pool, arrived < size)
	return fr.grow(f, 2*arrived, size)
}

// hasPriority reports whether the frame at the start of the buffer may use priorityFrames.
func (fr *frameReader) hasPriority(size int) bool {
	return size >= shortestHeader && size <= frameStep && kmsg.Key(binary.BigEndian.Uint16(fr.buf[fr.r:])) != kmsg.Produce
}

// grow enlarges a frame's buffer to step bytes. If the pool is short of memory, it waits for the full size instead.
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
	c.reading.Store(0) // the client is not the cause of this wait
	c.mu.Lock()
	c.startWriterLocked()
	c.mu.Unlock()
	return lease.Await(c.ctx, size)
}

// awaitResponses blocks the reader until the earlier responses have been sent. The client decides how long that takes, so a large frame
// counts as stalled meanwhile.
func (fr *frameReader) awaitResponses(r *request) {
	if r.bytesIn > frameStep {
		fr.c.memory.received.Store(fr.c.s.env.Clock.Now().UnixNano())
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
	for pieceEnd := 0; read < len(buf); {
		now := c.s.env.Clock.Now().UnixNano()
		c.memory.received.Store(now)
		if read >= pieceEnd {
			c.reading.Store(now)
			pieceEnd = max(2*read, frameStep)
		}
		n, err := io.ReadAtLeast(c.nc, buf[read:], min(len(buf)-read, progressBytes))
		if err != nil {
			return err
		}
		read += n
	}
	return nil
}

// foreignProtocol names the protocol to which a connection's first bytes belong, "" if they may be a Kafka request.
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
