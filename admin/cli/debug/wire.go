package debug

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/network/rawconn"
)

// maxResponseBytes limits the size of a response.
const maxResponseBytes = 256 << 20

// dialTimeout limits the time to connect, TLS included.
const dialTimeout = 5 * time.Second

// conn is one connection to a broker, used for one request at a time.
type conn struct {
	net.Conn
	raw      *rawconn.Conn
	versions map[int16]kmsg.ApiVersionsResponseApiKey
	features *kmsg.ApiVersionsResponse
}

// dial connects, fetches the broker's API versions and authenticates. t's timeout covers all requests on the connection.
func dial(ctx context.Context, t operations.Target, address string) (*conn, error) {
	nc, err := connect(ctx, t, address)
	if err != nil {
		return nil, err
	}
	id := t.ClientID
	if id == "" {
		id = "streambus"
	}
	c := &conn{Conn: nc, raw: rawconn.New(nc, nc, rawconn.Options{ClientID: id, MaxResponseBytes: maxResponseBytes})}
	timeout := t.Timeout
	if timeout <= 0 {
		timeout = 30 * time.Second
	}
	err = c.SetDeadline(time.Now().Add(timeout))
	if err == nil {
		err = c.fetchVersions()
	}
	if err == nil {
		err = c.authenticate(ctx, t, address)
	}
	if err != nil {
		_ = nc.Close()
		return nil, fmt.Errorf("broker %s: %w", address, err)
	}
	return c, nil
}

func connect(ctx context.Context, t operations.Target, address string) (net.Conn, error) {
	config, err := t.TLS.Config()
	if err != nil {
		return nil, err
	}
	if t.TLSForHost != nil {
		host, _, err := net.SplitHostPort(address)
		if err != nil {
			return nil, err
		}
		config = t.TLSForHost(host)
	}
	dialer := &net.Dialer{Timeout: dialTimeout}
	if config == nil {
		return dialer.DialContext(ctx, "tcp", address)
	}
	return (&tls.Dialer{NetDialer: dialer, Config: config}).DialContext(ctx, "tcp", address)
}

// fetchVersions sends ApiVersions, and falls back to version 0 if the broker does not support version 3.
func (c *conn) fetchVersions() error {
	req, resp := kmsg.NewPtrApiVersionsRequest(), kmsg.NewPtrApiVersionsResponse()
	req.Version = 3
	req.ClientSoftwareName, req.ClientSoftwareVersion = "streambus", "1"
	err := c.raw.RoundTrip(req, resp)
	if err == nil && resp.ErrorCode == kerr.UnsupportedVersion.Code {
		req.Version = 0
		*resp = kmsg.NewApiVersionsResponse()
		err = c.raw.RoundTrip(req, resp)
	}
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return fmt.Errorf("ApiVersions: %w", err)
	}
	c.versions, c.features = map[int16]kmsg.ApiVersionsResponseApiKey{}, resp
	for _, k := range resp.ApiKeys {
		c.versions[k.ApiKey] = k
	}
	return nil
}

// authenticate performs SASL authentication if the target has credentials.
func (c *conn) authenticate(ctx context.Context, t operations.Target, address string) error {
	mechanism, err := t.Login()
	if err != nil || mechanism == nil {
		return err
	}
	if err := c.raw.Authenticate(ctx, mechanism, address); err != nil {
		return fmt.Errorf("SASL: %w", err)
	}
	return nil
}
