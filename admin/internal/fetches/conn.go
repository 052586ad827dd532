package fetches

import (
	"context"
	"encoding/binary"
	"io"
	"math"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

const sizeBytes = 4 // of a frame's length prefix

// conn is a consumer's connection. It relies on kgo writing each request in one call, and fetching on a connection of its own.
type conn struct {
	net.Conn
	reader    *Reader
	address   string
	ctx       context.Context // ends waits for memory
	interrupt context.CancelCauseFunc
	version   atomic.Int32 // of the last request if that was a Fetch; otherwise 0, a version that no broker supports
	unread    []byte
}

func newConn(nc net.Conn, r *Reader, address string) *conn {
	c := &conn{Conn: nc, reader: r, address: address}
	c.ctx, c.interrupt = context.WithCancelCause(context.Background())
	return c
}

// Write implements net.Conn.
func (c *conn) Write(request []byte) (int, error) {
	header := kbin.Reader{Src: request}
	header.Span(sizeBytes)
	var version int16
	if kmsg.Key(header.Int16()) == kmsg.Fetch {
		version = header.Int16()
		c.reader.fetching(c.address)
	}
	c.version.Store(int32(version))
	return c.Conn.Write(request)
}

// Read implements net.Conn.
func (c *conn) Read(p []byte) (n int, err error) {
	if c.unread == nil {
		version := int16(c.version.Load())
		if version == 0 {
			return c.Conn.Read(p)
		}
		if c.unread, err = c.receive(version); err != nil {
			return 0, err
		}
	}
	n = copy(p, c.unread)
	if c.unread = c.unread[n:]; len(c.unread) == 0 {
		c.unread = nil
	}
	return n, nil
}

// receive returns the frame of the next Fetch response when it has been charged.
func (c *conn) receive(version int16) ([]byte, error) {
	r := c.reader
	size, err := kafkaproto.ReadFrameSize(c.Conn, math.MaxInt32)
	if err != nil {
		return nil, err
	}
	if pool := r.budget.received; size > smallBytes {
		if !pool.Acquire(c.ctx, r.who, pool.Clamp(size)) {
			return nil, context.Cause(c.ctx)
		}
		defer pool.Release(r.who, pool.Clamp(size))
	}
	frame := make([]byte, sizeBytes+size)
	if _, err := io.ReadFull(c.Conn, frame[sizeBytes:]); err != nil {
		return nil, err
	}
	resp := kmsg.FetchResponse{Version: version}
	body := kbin.Reader{Src: frame[sizeBytes:]}
	body.Int32() // correlation id
	if resp.IsFlexible() {
		kmsg.SkipTags(&body)
	}
	if err := resp.ReadFrom(body.Src); err != nil {
		return nil, err
	}
	limit := fullBytes
	if r.budget.decoded.Waiting(r.who) { // smaller responses serve more consumers
		limit = min(limit, max(size, contendedBytes))
	}
	cost, shortened, err := r.measure(c.ctx, &resp, limit)
	if err != nil {
		return nil, err
	}
	if shortened {
		frame = resp.AppendTo(slices.Clone(frame[:len(frame)-len(body.Src)]))
	}
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-sizeBytes))
	if err := r.charge(c.ctx, c.address, len(frame)+cost); err != nil {
		return nil, err
	}
	return frame, nil
}

// SetReadDeadline implements net.Conn. kgo cancels a read with a deadline that has passed.
func (c *conn) SetReadDeadline(t time.Time) error {
	if !t.IsZero() && time.Until(t) <= 0 {
		c.interrupt(os.ErrDeadlineExceeded)
	}
	return c.Conn.SetReadDeadline(t)
}

// Close implements net.Conn.
func (c *conn) Close() error {
	c.interrupt(net.ErrClosed)
	return c.Conn.Close()
}
