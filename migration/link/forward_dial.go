package link

import (
	"context"
	"errors"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/network/rawconn"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/wire"
)

// Dial implements gateway.Upstream.
func (u *upstream) Dial(broker int32) (nc net.Conn, err error) {
	b, ok := u.Routes().Broker(broker)
	if !ok || b.Fenced {
		return nil, kafkaproto.ErrLeaderNotAvailable
	}
	err = u.with(func(ctx context.Context, s *source) (err error) {
		nc, err = s.dial(ctx, addressOf(b))
		return err
	})
	return nc, err
}

func addressOf(b *controller.Broker) string {
	return net.JoinHostPort(b.Listeners[0].Host, strconv.Itoa(int(b.Listeners[0].Port)))
}

// dialer returns a function that connects and authenticates as client does.
func dialer(client *kgo.Client, access *wire.LinkAccess, clock env.Clock) func(context.Context, string) (net.Conn, error) {
	connect := client.OptValue(kgo.Dialer).(func(context.Context, string, string) (net.Conn, error))
	loadMechanism := sync.OnceValues(access.SASL)
	return func(ctx context.Context, address string) (net.Conn, error) {
		mechanism, err := loadMechanism()
		if err != nil {
			return nil, err
		}
		nc, err := connect(ctx, "tcp", address)
		if err != nil || mechanism == nil {
			return nc, err
		}
		defer context.AfterFunc(ctx, func() { _ = nc.Close() })()
		session := &saslConn{Conn: nc, clock: clock, exchange: func(ctx context.Context, send roundTrip) (time.Duration, error) {
			return rawconn.LogIn(ctx, send, mechanism, address)
		}}
		if err := session.logIn(ctx, newRawConn(nc).RoundTrip); err != nil {
			return nil, errors.Join(err, nc.Close())
		}
		return session, nil
	}
}

func newRawConn(nc net.Conn) *rawconn.Conn {
	return rawconn.New(nc, nc, rawconn.Options{ClientID: kafkaproto.LinkClient, MaxResponseBytes: 1 << 20})
}

type roundTrip = func(kmsg.Request, kmsg.Response) error

// saslConn is an authenticated connection. It implements gateway's expiringConn.
type saslConn struct {
	net.Conn
	exchange func(context.Context, roundTrip) (lifetime time.Duration, _ error)
	clock    env.Clock
	renewAt  time.Time // zero if the session does not expire
}

// minRenewalInterval is how often Kafka lets a connection reauthenticate.
const minRenewalInterval = time.Second

// logIn plans the renewal for half of the session's lifetime. The remainder is for requests that the broker has not read yet.
func (c *saslConn) logIn(ctx context.Context, send roundTrip) error {
	lifetime, err := c.exchange(ctx, send)
	c.renewAt = time.Time{}
	if lifetime > 0 {
		c.renewAt = c.clock.Now().Add(max(lifetime/2, minRenewalInterval))
	}
	return err
}

// NetConn returns the underlying connection.
func (c *saslConn) NetConn() net.Conn { return c.Conn }

// IsExpiring reports whether the session must be renewed before the next request.
func (c *saslConn) IsExpiring() bool { return !c.renewAt.IsZero() && c.clock.Now().After(c.renewAt) }

// Reauthenticate renews the session. The timeout is for a mechanism that fetches credentials, and does not limit send.
func (c *saslConn) Reauthenticate(send roundTrip) error {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	return c.logIn(ctx, send)
}
