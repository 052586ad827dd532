package broker

import (
	"encoding/binary"
	"errors"
	"io"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

// frameReader reads frames from a connection through a small buffer. So one system call reads several small requests. The rest of a large
// request is read into the frame's own memory, without another copy.
type frameReader struct {
	c    *conn
	buf  []byte
	r, w int
	// largest is the size of the largest frame that has arrived as a whole. The next frame gets so much memory at once. If it says that
	// it is larger, its memory grows as its bytes arrive, because a client can claim any size.
	largest int
	// bytesLimit is the largest frame that is read.
	bytesLimit int32
}

const (
	readBufferBytes = 8 << 10
	// frameStep is the memory that the first frame of a connection gets at once, however large it says it is.
	frameStep = 128 << 10
	// unauthenticatedStep is the same before the client has logged in, since anybody can begin requests and say no more. So much is not counted:
	// whoever has a short login need not wait for others.
	unauthenticatedStep = 4 << 10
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

// body reads a frame of size bytes. Its memory grows as the bytes arrive, and counts towards the server's limit; see largest.
func (fr *frameReader) body(size int) (*frame, error) {
	c := fr.c
	m := &c.s.memory.requests
	if c.options.Gateway != nil {
		m = &c.s.memory.gateway
	}
	step := min(size, max(frameStep, fr.largest))
	counted := int64(step)
	if c.loginUntil.Load() != 0 {
		m, step, counted = &c.s.unauthenticatedMemory, min(size, unauthenticatedStep), 0
	}
	f := &frame{memory: m}
	f.refs.Store(1)
	if m.priority != nil && fr.hasPriority(size) && m.priority.tryAcquire(counted) {
		f.memory = m.priority
	} else if counted > 0 && !m.acquire(c, counted, false) {
		return nil, errServerClosed
	}
	f.buf, f.acquired = getBuffer(step), counted
	read := 0
	for {
		if read < len(f.buf) && fr.w-fr.r < len(f.buf)-read {
			fr.noteProgress()
		}
		n, err := io.ReadFull(fr, f.buf[read:])
		if read += n; err != nil {
			f.release()
			return nil, err
		}
		if read == size {
			break
		}
		c.reading.Store(0) // the time that the frame waits for memory must not count as the client's
		if !fr.grow(f, min(size, 2*read)) {
			f.release()
			return nil, errServerClosed
		}
	}
	if c.overdraft.Load() {
		m.endOverdraft(c)
	}
	return f, nil
}

// hasPriority reports whether the frame at the start of the buffer may use memory.priority.
func (fr *frameReader) hasPriority(size int) bool {
	const keyBytes = 2
	if size < keyBytes || size > frameStep {
		return false
	}
	if fr.w-fr.r < keyBytes { // some clients write the size separately
		fr.noteProgress()
		defer fr.c.reading.Store(0)
		if fr.fill(keyBytes) != nil {
			return false // reading the body fails in the same way
		}
	}
	return kmsg.Key(binary.BigEndian.Uint16(fr.buf[fr.r:])) != kmsg.Produce
}

func (fr *frameReader) grow(f *frame, size int) bool {
	more := int64(size) - f.acquired
	if !f.memory.acquire(fr.c, more, true) {
		return false
	}
	f.acquired += more
	bigger := getBuffer(size)
	copy(bigger, f.buf)
	putBuffer(f.buf)
	f.buf = bigger
	return true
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
