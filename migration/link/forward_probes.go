package link

// A client's one connection to this node carries its requests for all of the source's brokers, and responses keep their order. A broker that
// hangs would therefore stall all partitions until the source fences it. So each node probes the brokers, and treats a silent one as fenced.
//
// A slow response is no evidence, because a write may wait for its replicas, and a join for its group. Hence the separate connections.
// A broker is silent only while others respond: a pause of this node or of the network must not fail requests that would succeed.

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/system/env"
)

const (
	probeInterval = 500 * time.Millisecond
	// silentIntervals is the number of intervals without a response after which a broker is silent.
	silentIntervals = 5
)

// brokerHealth is the immutable result of the probes.
type brokerHealth struct {
	silent      []int32 // sorted
	responsive  []int32 // those that have responded in the last interval
	unreachable bool    // no broker has responded for silentIntervals
}

// probe watches one broker.
type probe struct {
	address   string
	stop      context.CancelFunc
	responded atomic.Bool // since the last interval
	missed    int         // intervals in a row in which only other brokers have responded
}

// probeBrokers keeps upstream.health current while a link forwards.
func (r *runningLink) probeBrokers(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	defer r.upstream.health.Store(nil)
	probes := map[int32]*probe{}
	for quiet := 0; env.Sleep(ctx, r.Env.Clock, probeInterval); {
		health := countResponses(probes)
		quiet++
		if len(health.responsive) > 0 || len(probes) == 0 {
			quiet = 0
		}
		health.unreachable = quiet >= silentIntervals
		r.upstream.health.Store(health)
		var problems []string
		for _, id := range health.silent {
			problems = append(problems, fmt.Sprintf("broker %d of the source does not respond, so its partitions are unavailable: repair the source", id))
		}
		if r.problems.set("silent", problems) {
			r.Logger.Warn("a broker of the source does not respond", "link", r.opened.Name, "brokers", health.silent)
		}

		routes := r.upstream.Routes()
		for id, p := range probes {
			if b, ok := routes.Broker(id); !ok || addressOf(b) != p.address {
				p.stop()
				delete(probes, id)
			}
		}
		for b := range routes.Brokers() {
			if probes[b.ID] == nil {
				probing, stop := context.WithCancel(ctx)
				p := &probe{address: addressOf(b), stop: stop}
				probes[b.ID] = p
				running.Go(func() { p.run(probing, r.source) })
			}
		}
	}
}

// countResponses ends an interval.
func countResponses(probes map[int32]*probe) *brokerHealth {
	health := &brokerHealth{}
	for id, p := range probes {
		if p.responded.Swap(false) {
			p.missed = 0
			health.responsive = append(health.responsive, id)
		}
	}
	for id, p := range probes {
		if len(health.responsive) > 0 && !slices.Contains(health.responsive, id) {
			p.missed++
		}
		if p.missed >= silentIntervals {
			health.silent = append(health.silent, id)
		}
	}
	slices.Sort(health.silent)
	return health
}

func (p *probe) run(ctx context.Context, s *source) {
	for active := true; active; active = env.Sleep(ctx, s.Env.Clock, probeInterval/2) {
		limited, cancel := context.WithTimeout(ctx, nodeTimeout)
		nc, err := s.dial(limited, p.address)
		cancel()
		if err == nil {
			p.repeat(ctx, s.Env.Clock, nc)
		}
	}
}

// repeat sends requests until one fails, and closes the connection.
func (p *probe) repeat(ctx context.Context, clock env.Clock, nc net.Conn) {
	closeConn := func() { _ = nc.Close() }
	defer closeConn()
	defer context.AfterFunc(ctx, closeConn)()
	timeout := clock.AfterFunc(nodeTimeout, closeConn)
	defer timeout.Stop()
	raw := newRawConn(nc)
	for active := true; active; active = env.Sleep(ctx, clock, probeInterval/2) {
		if session, ok := nc.(*saslConn); ok && session.IsExpiring() && session.Reauthenticate(raw.RoundTrip) != nil {
			return
		}
		if raw.RoundTrip(kmsg.NewPtrApiVersionsRequest(), kmsg.NewPtrApiVersionsResponse()) != nil {
			return
		}
		p.responded.Store(true)
		timeout.Reset(nodeTimeout)
	}
}

// anyBroker is s, but avoids the silent brokers, which the client would choose like any other.
func (s *source) anyBroker() kmsg.Requestor {
	if health := s.upstream.health.Load(); s.err == nil && s.isRunning() && health != nil && len(health.silent) > 0 && len(health.responsive) > 0 {
		return s.client.Broker(int(health.responsive[0]))
	}
	return s
}

// isRunning is false for the source of a command that checks new settings.
func (s *source) isRunning() bool {
	run := s.runningFor(&s.opened)
	return run != nil && run.source == s
}
