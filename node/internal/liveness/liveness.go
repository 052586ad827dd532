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
	"github.com/streambus/streambus/internal/concurrency/coalesce"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/partition/interbroker"
)

// Peers sends requests to other brokers, as interbroker.Pool does.
type Peers interface {
	Connected() []int32
	Do(ctx context.Context, node int32, lane int, req kmsg.Request) (kmsg.Response, error)
}

// Options are the dependencies of a Monitor.
type Options struct {
	Clock          env.Clock
	Image          func() *controller.Image
	Await          func(context.Context, func(*controller.Image) bool) error // quorum.Quorum.Await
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
	// suspicion ends when the broker is fenced or responds. waiting ends with it, or after fenceTimeout: if the controller has not
	// fenced the broker by then, later responses do not wait again.
	suspicion, waiting context.Context
}

const (
	pingTimeout  = 100 * time.Millisecond
	fenceTimeout = 1500 * time.Millisecond
	probeTimeout = 300 * time.Millisecond // how long isDead retries a broker whose connection failed
	probePause   = 10 * time.Millisecond
)

// AwaitFencing waits until the controller has fenced every broker that this node suspects to be dead, for at most
// fenceTimeout.
func (m *Monitor) AwaitFencing(ctx context.Context) {
	if !m.o.FastFencing {
		return
	}
	end := m.o.Clock.Now().Add(fenceTimeout)
	if len(m.o.Peers.Connected()) > 0 {
		m.pings.Wait(ctx)
	}
	settled := m.nextUnsettled()
	if settled == nil {
		return
	}
	timeout := m.o.Clock.NewTimer(max(end.Sub(m.o.Clock.Now()), 0))
	defer timeout.Stop()
	for ; settled != nil; settled = m.nextUnsettled() {
		select {
		case <-settled:
		case <-timeout.C():
			return
		case <-ctx.Done():
			return
		}
	}
}

// nextUnsettled returns a channel that is closed when the wait for one of the suspects ends, or nil if there is none to wait for.
func (m *Monitor) nextUnsettled() <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.suspects {
		if s.waiting.Err() == nil {
			return s.waiting.Done()
		}
	}
	return nil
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
	_, err := m.o.Peers.Do(ctx, id, interbroker.SignLane, kmsg.NewPtrApiVersionsRequest())
	return err
}

// ConnectionFailed reports that a connection to a broker broke or was refused.
func (m *Monitor) ConnectionFailed(id int32, err error) {
	b, ok := m.o.Image().Broker(id)
	if !ok || !b.Active() || errors.Is(err, interbroker.ErrClosed) || m.ctx.Err() != nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if was, known := m.suspects[id]; known && was.epoch == b.Epoch && was.suspicion.Err() == nil {
		return
	}
	suspicion, clearSuspicion := context.WithCancel(m.ctx)
	waiting, endWaiting := context.WithTimeout(suspicion, fenceTimeout)
	m.suspects[id] = suspect{b.Epoch, suspicion, waiting}
	m.o.Go(func() {
		if !m.isDead(id) {
			clearSuspicion()
		}
	})
	m.o.Go(func() {
		defer endWaiting()
		defer clearSuspicion()
		_ = m.o.Await(suspicion, func(image *controller.Image) bool { // an error ends the suspicion too
			now, ok := image.Broker(id)
			return !ok || !now.Active() || now.Epoch != b.Epoch
		})
	})
}

// isDead probes a broker. It returns false if the broker responds, or if its state is still unknown after probeTimeout. Only a
// refused connection proves that a process is dead. An accepted connection does not prove that it is alive, because a
// process that is being killed accepts connections for a few more milliseconds.
func (m *Monitor) isDead(id int32) bool {
	clock := m.o.Clock
	for end := clock.Now().Add(probeTimeout); clock.Now().Before(end); {
		err := m.requestVersions(id, pingTimeout)
		if err == nil || errors.Is(err, interbroker.ErrRefused) || !env.Sleep(m.ctx, clock, probePause) {
			return errors.Is(err, interbroker.ErrRefused)
		}
	}
	return false
}
