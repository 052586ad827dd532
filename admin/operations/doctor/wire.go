package doctor

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/network/rawconn"
)

// maxFrameBytes limits the size of a response. Metadata of a large cluster has some megabytes. Text or a TLS record, read as a length,
// gives more than this limit.
const maxFrameBytes = 64 << 20

var (
	errClosed   = errors.New("closed the connection without a response")
	errTimeout  = errors.New("request timed out")
	errNotKafka = errors.New("not a Kafka response")
)

// conn is one connection with one request at a time.
type conn struct {
	net.Conn
	raw     *rawconn.Conn
	timeout time.Duration // of one request
	first   []byte        // the bytes that came instead of a response
}

func newConn(c net.Conn, timeout time.Duration) *conn {
	raw := rawconn.New(c, c, rawconn.Options{ClientID: "streambus-doctor", MaxResponseBytes: maxFrameBytes})
	return &conn{Conn: c, raw: raw, timeout: timeout}
}

// request sends req and decodes the response into resp, which gets the request's version.
func (c *conn) request(req kmsg.Request, resp kmsg.Response) error {
	resp.SetVersion(req.GetVersion())
	body, err := c.roundTrip(req)
	if err != nil {
		return err
	}
	if err := rawconn.Decode(resp, body); err != nil {
		return fmt.Errorf("%w: %w", errNotKafka, err)
	}
	return nil
}

// roundTrip returns the response after its correlation id.
func (c *conn) roundTrip(req kmsg.Request) ([]byte, error) {
	const sizeBytes = 4
	if err := c.SetDeadline(time.Now().Add(c.timeout)); err != nil {
		return nil, errClosed
	}
	if err := c.raw.Send(req); err != nil {
		return nil, wireError(err)
	}
	body, err := c.raw.Receive()
	if err == nil {
		return body, nil
	}
	received := c.raw.Received()
	if _, foreign := errors.AsType[*rawconn.ProtocolError](err); foreign {
		c.first = received
		if len(received) == sizeBytes {
			c.first = append(received, c.more()...)
		}
		return nil, errNotKafka
	}
	if len(received) < sizeBytes {
		c.first = received
	}
	return nil, wireError(err)
}

// more reads some more bytes of a response that is not Kafka's protocol.
func (c *conn) more() []byte {
	_ = c.SetDeadline(time.Now().Add(min(c.timeout, 300*time.Millisecond)))
	buf := make([]byte, 60)
	n, _ := io.ReadAtLeast(c, buf, 1)
	return buf[:n]
}

func wireError(err error) error {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return errTimeout
	}
	if errors.Is(err, rawconn.ErrClosed) {
		return errClosed
	}
	return fmt.Errorf("%w (%w)", errClosed, err)
}
