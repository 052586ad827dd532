package multiplex

import (
	"context"
	"net"
	"strconv"
	"sync"

	"golang.org/x/sync/singleflight"

	"github.com/streambus/streambus/internal/system/env"
)

// Pool has a node's sessions: at most one to each other node, and those that it serves.
type Pool struct {
	clock  env.Clock
	dial   func(node int32) (net.Conn, error)
	ctx    context.Context
	cancel context.CancelFunc

	sessions sync.Map // *session by node
	dials    singleflight.Group
}

// NewPool returns a Pool. dial connects to the Serve of another node.
func NewPool(clock env.Clock, dial func(node int32) (net.Conn, error)) *Pool {
	p := &Pool{clock: clock, dial: dial}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	return p
}

// Open returns a new stream to a node. It waits only if it must connect.
func (p *Pool) Open(node int32, name string) (net.Conn, error) {
	last, _ := p.sessions.Load(node)
	if s, ok := last.(*session); ok {
		if stream, err := s.open(name); err == nil {
			return stream, nil
		}
	}
	next, err, _ := p.dials.Do(strconv.Itoa(int(node)), func() (any, error) {
		if current, _ := p.sessions.Load(node); current != last {
			return current, nil
		}
		nc, err := p.dial(node)
		if err != nil {
			return nil, err
		}
		s := newSession(p.ctx, nc, p.clock, nil)
		p.sessions.Store(node, s)
		go s.read()
		return s, nil
	})
	if err != nil {
		return nil, err
	}
	return next.(*session).open(name)
}

// Serve runs the other side of a session until it ends. It calls accept for each stream, on a new goroutine.
func (p *Pool) Serve(nc net.Conn, accept func(stream net.Conn, name string)) {
	newSession(p.ctx, nc, p.clock, accept).read()
}

// Close ends all sessions, once they have had a moment to send their last messages.
func (p *Pool) Close() { p.cancel() }
