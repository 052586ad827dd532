package doctor

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// maxFrameBytes limits an answer. Metadata of a large cluster has some megabytes. Text or a TLS record, read as a length, gives more than this
// limit.
const maxFrameBytes = 64 << 20

var (
	errClosed   = errors.New("closed the connection without a response")
	errTimeout  = errors.New("request timed out")
	errNotKafka = errors.New("not a Kafka response")
)

// conn is one connection with one request at a time.
type conn struct {
	net.Conn
	timeout     time.Duration // of one request
	correlation int32
	first       []byte // the bytes that came instead of an answer
}

// ask sends req and decodes what comes back into resp, which gets the request's version.
func (c *conn) ask(req kmsg.Request, resp kmsg.Response) error {
	resp.SetVersion(req.GetVersion())
	body, err := c.roundTrip(req)
	if err != nil {
		return err
	}
	if resp.IsFlexible() {
		r := kbin.Reader{Src: body}
		kmsg.SkipTags(&r)
		body = r.Src
	}
	if err := resp.ReadFrom(body); err != nil {
		return fmt.Errorf("%w: %s version %d: %w", errNotKafka, kmsg.NameForKey(req.Key()), req.GetVersion(), err)
	}
	return nil
}

// roundTrip returns the answer after its correlation id.
func (c *conn) roundTrip(req kmsg.Request) ([]byte, error) {
	c.correlation++
	if err := c.SetDeadline(time.Now().Add(c.timeout)); err != nil {
		return nil, errClosed
	}
	frame := kmsg.NewRequestFormatter(kmsg.FormatterClientID("streambus-doctor")).AppendRequest(nil, req, c.correlation)
	if _, err := c.Write(frame); err != nil {
		return nil, wireError(err)
	}
	var head [8]byte
	if n, err := io.ReadFull(c, head[:4]); err != nil {
		c.first = bytes.Clone(head[:n])
		return nil, wireError(err)
	}
	size := int32(binary.BigEndian.Uint32(head[:4]))
	if size < 4 || size > maxFrameBytes {
		c.first = append(bytes.Clone(head[:4]), c.more()...)
		return nil, errNotKafka
	}
	if _, err := io.ReadFull(c, head[4:]); err != nil {
		return nil, wireError(err)
	}
	if int32(binary.BigEndian.Uint32(head[4:])) != c.correlation {
		c.first = bytes.Clone(head[:])
		return nil, errNotKafka
	}
	var body bytes.Buffer // grows with the bytes that arrive, not with the size that the answer claims
	if _, err := io.CopyN(&body, c, int64(size-4)); err != nil {
		return nil, wireError(err)
	}
	return body.Bytes(), nil
}

// more reads some more bytes of an answer that is not Kafka's protocol.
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
	return fmt.Errorf("%w (%w)", errClosed, err)
}
