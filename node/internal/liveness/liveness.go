// Package liveness keeps Metadata responses from sending clients to a broker that has just died.
//
// A client requests metadata within a millisecond of its leader's death, before the controller can have noticed. If the response names
// the dead leader again, the client may not retry for seconds (five with franz-go). So before each response that names brokers, the node
// pings the brokers it is connected to. If one is dead, the response waits until the controller has fenced it and elected new leaders.
//
// A broker without a controller also learns here which other brokers have stopped, and whether it reaches any (probe.go).
package liveness

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/coalesce"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/peer"
)

// Peers sends requests to other brokers, as peer.Pool does.
type Peers interface {
	Connected() []int32
	Do(ctx context.Context, node int32, lane int, req kmsg.Request) (kmsg.Response, error)
}

// Options are the dependencies of a Monitor.
type Options struct {
	Clock          env.Clock
	Image          func() *controller.Image
	Peers          Peers
	SessionTimeout time.Duration
	FastFencing    bool         // the controller fences a dead broker at once, so AwaitFencing has something to wait for
	Go             func(func()) // starts a goroutine that the node waits for when it stops
}

// Monitor tracks brokers that may be dead but are not fenced yet, and those that were fenced recently.
type Monitor struct {
	o     Options
	ctx   context.Context
	pings coalesce.Group

	mu       sync.Mutex
	suspects map[int32]suspect
	departed map[int32]time.Time // until when Metadata lists a fenced broker
	probes   map[int32]probeResult
}

// New returns a monitor whose background work stops with ctx.
func New(ctx context.Context, o Options) *Monitor {
	m := &Monitor{o: o, ctx: ctx, suspects: map[int32]suspect{}, departed: map[int32]time.Time{}, probes: map[int32]probeResult{}}
	m.pings = coalesce.Group{Work: m.pingAll, Go: o.Go}
	return m
}

// suspect is one registration of a broker whose connection broke.
type suspect struct {
	epoch int64
	until time.Time // the controller should have fenced it by then
}

const (
	pingTimeout  = 100 * time.Millisecond
	fenceTimeout = 1500 * time.Millisecond
	probeTimeout = 300 * time.Millisecond // how long probe retries a broker whose connection failed
	fencePoll    = time.Millisecond
	probePause   = 10 * time.Millisecond
)

// AwaitFencing waits until the controller has fenced every broker that this node suspects to be dead, for at most
// fenceTimeout.
func (m *Monitor) AwaitFencing(ctx context.Context) {
	if !m.o.FastFencing {
		return
	}
	clock := m.o.Clock
	end := clock.Now().Add(fenceTimeout)
	if len(m.o.Peers.Connected()) > 0 {
		m.pings.Wait(ctx)
	}
	for m.anySuspect() && clock.Now().Before(end) && m.pause(ctx, fencePoll) {
	}
}

func (m *Monitor) pause(ctx context.Context, wait time.Duration) bool {
	t := m.o.Clock.NewTimer(wait)
	defer t.Stop()
	select {
	case <-t.C():
		return true
	case <-ctx.Done():
	case <-m.ctx.Done():
	}
	return false
}

// pingAll pings all brokers that this node is connected to.
func (m *Monitor) pingAll() {
	var all sync.WaitGroup
	for _, id := range m.o.Peers.Connected() {
		all.Go(func() { m.ping(id) })
	}
	all.Wait()
}

// ping marks a broker as a suspect if its connection fails. A timeout proves nothing, and is left to the broker's
// session timeout.
func (m *Monitor) ping(id int32) {
	if err := m.requestVersions(id, pingTimeout); err != nil && !errors.Is(err, context.DeadlineExceeded) {
		m.ConnectionFailed(id, err)
	}
}

func (m *Monitor) requestVersions(id int32, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(m.ctx, timeout)
	defer cancel()
	_, err := m.o.Peers.Do(ctx, id, peer.SignLane, kmsg.NewPtrApiVersionsRequest())
	return err
}

// ConnectionFailed reports that a connection to a broker broke or was refused.
func (m *Monitor) ConnectionFailed(id int32, err error) {
	b, ok := m.o.Image().Broker(id)
	if !ok || !b.Active() || errors.Is(err, peer.ErrClosed) || m.ctx.Err() != nil {
		return
	}
	suspected := suspect{b.Epoch, m.o.Clock.Now().Add(fenceTimeout)}
	m.mu.Lock()
	defer m.mu.Unlock()
	if was, known := m.suspects[id]; known && was.epoch == suspected.epoch {
		return
	}
	m.suspects[id] = suspected
	m.o.Go(func() { m.probe(id, suspected.epoch) })
}

// probe clears the suspicion of a broker that responds, or whose state is still unknown after probeTimeout. Only a
// refused connection proves that a process is dead. An accepted connection does not prove that it is alive, because a
// process that is being killed accepts connections for a few more milliseconds.
func (m *Monitor) probe(id int32, epoch int64) {
	clock := m.o.Clock
	for end := clock.Now().Add(probeTimeout); clock.Now().Before(end); {
		err := m.requestVersions(id, pingTimeout)
		if errors.Is(err, peer.ErrRefused) {
			return
		}
		if err == nil || !m.pause(m.ctx, probePause) {
			break
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.suspects[id].epoch == epoch {
		delete(m.suspects, id)
	}
}

// anySuspect reports whether the current metadata still lists a suspect as active.
func (m *Monitor) anySuspect() (waiting bool) {
	image, now := m.o.Image(), m.o.Clock.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, s := range m.suspects {
		b, ok := image.Broker(id)
		switch {
		case !ok || !b.Active() || b.Epoch != s.epoch:
			delete(m.suspects, id)
		case !now.After(s.until):
			waiting = true
		} // otherwise the controller has not fenced it in time, and later responses do not wait again
	}
	return waiting
}
