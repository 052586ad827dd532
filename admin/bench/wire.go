package bench

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/network/rawconn"
)

// clientID identifies the driver in the logs of brokers.
const clientID = "streambus-bench"

// maxResponse limits the size of a response.
const maxResponse = 1 << 30

var formatter = kmsg.NewRequestFormatter(kmsg.FormatterClientID(clientID))

// conn is a plain connection to a broker, without retries or metadata. One goroutine uses it, or one writes and another reads.
type conn struct {
	*rawconn.Conn // the bytes of a response are valid until the next one
	nc            net.Conn
	rd            *bufio.Reader
	versions      map[int16]int16 // newest version of each key that the broker serves
}

// dialTimeout limits how long it takes to reach a broker, as the default of socket.connection.setup.timeout.ms does.
const dialTimeout = 10 * time.Second

func (s Security) dial(ctx context.Context, addr string) (*conn, error) {
	nc, err := s.connect(ctx, addr)
	if err != nil {
		return nil, err
	}
	c := &conn{nc: nc, rd: bufio.NewReaderSize(nc, 32<<10)}
	c.Conn = rawconn.New(c.rd, nc, rawconn.Options{ClientID: clientID, MaxResponseBytes: maxResponse, ReuseBuffer: true})
	err = c.learnVersions()
	if err == nil && s.Login != nil {
		err = c.Authenticate(ctx, s.Login, addr)
	}
	if err != nil {
		_ = nc.Close()
		return nil, fmt.Errorf("broker %s: %w", addr, err)
	}
	return c, nil
}

func (c *conn) learnVersions() error {
	req := kmsg.NewPtrApiVersionsRequest()
	resp := kmsg.NewPtrApiVersionsResponse()
	if err := c.RoundTrip(req, resp); err != nil {
		return err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return err
	}
	c.versions = map[int16]int16{}
	for _, k := range resp.ApiKeys {
		c.versions[k.ApiKey] = k.MaxVersion
	}
	return nil
}

// version returns the newest version of an API that the broker serves, but at most limit.
func (c *conn) version(key, limit int16) (int16, error) {
	newest, ok := c.versions[key]
	if !ok {
		return 0, fmt.Errorf("the broker does not serve %s", kmsg.NameForKey(key))
	}
	return min(newest, limit), nil
}

// noEOF replaces io.EOF by an error that says that the broker has closed the connection.
func noEOF(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return rawconn.ErrClosed
	}
	return err
}
