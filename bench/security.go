package bench

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
)

// Security says how connections are encrypted, and who logs in. The zero value means plain text without a login.
type Security struct {
	TLS   *tls.Config
	Login sasl.Mechanism
}

// client makes one of franz-go's clients.
func (t *Target) client(opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(t.clientOptions(), opts...)...)
}

func (t *Target) clientOptions() []kgo.Opt {
	opts := []kgo.Opt{kgo.SeedBrokers(t.Bootstrap...), kgo.ClientID(clientID), kgo.DialTimeout(dialTimeout)}
	if t.TLS != nil {
		opts = append(opts, kgo.DialTLSConfig(t.TLS))
	}
	if t.Login != nil {
		opts = append(opts, kgo.SASL(t.Login))
	}
	return opts
}

// connect opens a connection to a broker, encrypted if that is wanted.
func (s Security) connect(ctx context.Context, addr string) (net.Conn, error) {
	plain := net.Dialer{Timeout: dialTimeout}
	if s.TLS == nil {
		return plain.DialContext(ctx, "tcp", addr)
	}
	d := tls.Dialer{NetDialer: &plain, Config: s.TLS}
	return d.DialContext(ctx, "tcp", addr)
}

// logIn logs in by SASL.
func (c *conn) logIn(ctx context.Context, m sasl.Mechanism, addr string) error {
	hello := kmsg.NewPtrSASLHandshakeRequest()
	hello.Version, hello.Mechanism = 1, m.Name()
	known := kmsg.NewPtrSASLHandshakeResponse()
	if err := c.call(hello, known); err != nil {
		return err
	}
	if err := kerr.ErrorForCode(known.ErrorCode); err != nil {
		return fmt.Errorf("%w: the broker supports %v", err, known.SupportedMechanisms)
	}
	session, message, err := m.Authenticate(ctx, addr)
	if err != nil {
		return err
	}
	for done := false; !done || len(message) > 0; { // GSSAPI ends with a message from the client
		req := kmsg.NewPtrSASLAuthenticateRequest()
		req.Version, req.SASLAuthBytes = 1, message
		resp := kmsg.NewPtrSASLAuthenticateResponse()
		if err := c.call(req, resp); err != nil {
			return err
		}
		if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
			if resp.ErrorMessage != nil {
				return fmt.Errorf("%w: %s", err, *resp.ErrorMessage)
			}
			return err
		}
		if done {
			break
		}
		if done, message, err = session.Challenge(resp.SASLAuthBytes); err != nil {
			return err
		}
	}
	return nil
}
