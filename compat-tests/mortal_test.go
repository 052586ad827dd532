package compat

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// mortal lets a franz-go client die as a process does: without a word its connections break, and it gets no others.
type mortal struct {
	ctx context.Context // ends with its life
	die context.CancelFunc

	mu    sync.Mutex
	conns []net.Conn
}

func newMortal(t testing.TB) *mortal {
	m := &mortal{}
	m.ctx, m.die = context.WithCancel(t.Context())
	context.AfterFunc(m.ctx, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		for _, conn := range m.conns {
			conn.Close()
		}
	})
	return m
}

var errDead = errors.New("this client is dead")

// dial is for kgo.Dialer.
func (m *mortal) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	var d net.Dialer
	conn, err := d.DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.ctx.Err() != nil {
		conn.Close()
		return nil, errDead
	}
	m.conns = append(m.conns, conn)
	return conn, nil
}

// open opens the client that can die.
func (m *mortal) open(t testing.TB, sys system, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	return openClient(t, sys, append([]kgo.Opt{kgo.Dialer(m.dial)}, opts...)...)
}
