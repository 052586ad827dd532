// Package rawconn sends Kafka requests over one connection, one at a time, without metadata, version negotiation or retries. It serves code
// that must see what one broker really responds: doctor, debug, the load driver, the watchdog and the handshake between nodes. The caller
// dials, sets deadlines and closes the connection.
package rawconn

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ErrClosed is the end of the stream before a complete response. Kafka also closes a connection if it cannot parse a request.
var ErrClosed = errors.New("the broker closed the connection without a response")

// ProtocolError means that the bytes received are not the response to the request.
type ProtocolError struct{ Reason string }

func (e *ProtocolError) Error() string { return e.Reason }

// Options configure a Conn.
type Options struct {
	ClientID         string
	MaxResponseBytes int
	// ReuseBuffer avoids an allocation per response. The bytes of a response are then valid only until the next one is read.
	ReuseBuffer bool
}

// Conn is not safe for concurrent use.
type Conn struct {
	r           io.Reader
	w           io.Writer
	o           Options
	formatter   *kmsg.RequestFormatter
	correlation int32 // of the last request
	out, in     []byte
}

// New returns a Conn that reads from r, which may buffer, and writes to w. It never reads beyond a response.
func New(r io.Reader, w io.Writer, o Options) *Conn {
	return &Conn{r: r, w: w, o: o, formatter: kmsg.NewRequestFormatter(kmsg.FormatterClientID(o.ClientID))}
}

// RoundTrip sends req, whose version is set, and decodes the response into resp.
func (c *Conn) RoundTrip(req kmsg.Request, resp kmsg.Response) error {
	if err := c.Send(req); err != nil {
		return err
	}
	body, err := c.Receive()
	if err != nil {
		return err
	}
	resp.SetVersion(req.GetVersion())
	return Decode(resp, body)
}

// Send writes a request with the next correlation id.
func (c *Conn) Send(req kmsg.Request) error {
	c.correlation++
	c.out = c.formatter.AppendRequest(c.out[:0], req, c.correlation)
	_, err := c.w.Write(c.out)
	return err
}

// Receive returns the response to the last Send, without its correlation id.
func (c *Conn) Receive() ([]byte, error) {
	size, err := c.readHeader()
	if err != nil {
		return nil, err
	}
	if id := int32(binary.BigEndian.Uint32(c.in[4:])); id != c.correlation {
		return nil, &ProtocolError{Reason: fmt.Sprintf("response has correlation id %d, expected %d", id, c.correlation)}
	}
	if err := c.fill(4 + size); err != nil {
		return nil, err
	}
	return c.in[8:], nil
}

// ReadFrame returns the next response with its correlation id, for callers that write their own requests.
func (c *Conn) ReadFrame() ([]byte, error) {
	size, err := c.readHeader()
	if err != nil {
		return nil, err
	}
	if err := c.fill(4 + size); err != nil {
		return nil, err
	}
	return c.in[4:], nil
}

// Received returns the bytes of the last response that have arrived, from its size on. After an error they may identify another protocol.
func (c *Conn) Received() []byte { return c.in }

// readHeader reads a response's size and correlation id into c.in.
func (c *Conn) readHeader() (size int, err error) {
	c.in = c.in[:0]
	if !c.o.ReuseBuffer {
		c.in = make([]byte, 0, 8)
	}
	if err := c.fill(4); err != nil {
		return 0, err
	}
	size = int(int32(binary.BigEndian.Uint32(c.in)))
	if size < 4 || size > c.o.MaxResponseBytes {
		return 0, &ProtocolError{Reason: fmt.Sprintf("invalid response size of %d bytes", size)}
	}
	return size, c.fill(8)
}

// fill reads until c.in has size bytes. The buffer grows with the bytes that arrive, not with the size that a response claims.
func (c *Conn) fill(size int) error {
	const firstGrowth = 64 << 10
	for len(c.in) < size {
		have := len(c.in)
		next := min(size, max(cap(c.in), 2*have, firstGrowth))
		c.in = slices.Grow(c.in, next-have)
		n, err := io.ReadFull(c.r, c.in[have:next])
		c.in = c.in[:have+n]
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return ErrClosed
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Decode decodes the bytes after a correlation id into resp, whose version is that of the request. Byte fields of resp point into body.
func Decode(resp kmsg.Response, body []byte) error {
	rest := body
	switch {
	case resp.Key() == int16(kmsg.ApiVersions): // KIP-511: the header has no tags, and an unsupported version is rejected in version 0
		if len(body) >= 2 && int16(binary.BigEndian.Uint16(body)) == kerr.UnsupportedVersion.Code {
			resp.SetVersion(0)
		}
	case resp.IsFlexible():
		r := kbin.Reader{Src: body}
		kmsg.SkipTags(&r)
		rest = r.Src
	}
	if err := resp.ReadFrom(rest); err != nil {
		return &ProtocolError{Reason: fmt.Sprintf("cannot decode the response as %s version %d: %v", kmsg.NameForKey(resp.Key()), resp.GetVersion(), err)}
	}
	return nil
}
