package bench

import (
	"context"
	"crypto/tls"
	"net"

	"github.com/twmb/franz-go/pkg/kgo"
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
