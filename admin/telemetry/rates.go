package telemetry

import (
	"runtime"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/system/env"
)

// rates are measured over the last few seconds. Prometheus derives rates itself, but some of Kafka's MBeans expose them directly.
type rates struct {
	appended, applied float64 // metadata events per second, committed by this controller and applied by this node
	commitMillis      float64 // mean time of a commit
	idle              float64 // share of the processors that this process has not used, 0 to 1
}

// rateCounters are the cumulative counters from which rates are derived.
type rateCounters struct {
	at              time.Time
	events, commits uint64
	committing      time.Duration // sum over all commits
	applied         uint64
	cpu             time.Duration
}

// commitCounts count the batches of metadata events that this node has committed.
type commitCounts struct{ events, commits, nanos atomic.Uint64 }

func (c *commitCounts) add(events int, took time.Duration) {
	c.events.Add(uint64(events))
	c.commits.Add(1)
	c.nanos.Add(uint64(took))
}

// measure computes the rates since the last call.
func (m *Metrics) measure(now time.Time) {
	next, last := rateCounters{
		at: now, events: m.committed.events.Load(), commits: m.committed.commits.Load(), committing: time.Duration(m.committed.nanos.Load()),
		applied: m.source.Image().LastIndex(), cpu: env.UsedCPU(),
	}, m.lastCounters
	m.lastCounters = next
	m.broker.listeners.Range(func(_, counts any) bool { counts.(*listenerCounts).measure(now); return true })
	seconds := next.at.Sub(last.at).Seconds()
	if last.at.IsZero() || seconds <= 0 {
		return
	}
	r := &rates{appended: float64(next.events-last.events) / seconds, idle: 1 - (next.cpu-last.cpu).Seconds()/seconds/float64(runtime.GOMAXPROCS(0))}
	if next.applied > last.applied {
		r.applied = float64(next.applied-last.applied) / seconds
	}
	if commits := next.commits - last.commits; commits > 0 {
		r.commitMillis = (next.committing - last.committing).Seconds() * 1000 / float64(commits)
	}
	r.idle = min(max(r.idle, 0), 1)
	m.rates.Store(r)
}

// listenerCounts count the connections of a listener.
type listenerCounts struct {
	opened, closed atomic.Uint64

	// Written by measure:
	at                     time.Time
	lastOpened, lastClosed uint64
	rates                  atomic.Pointer[[2]float64]
}

func (c *listenerCounts) measure(now time.Time) {
	opened, closed := c.opened.Load(), c.closed.Load()
	if seconds := now.Sub(c.at).Seconds(); !c.at.IsZero() && seconds > 0 {
		c.rates.Store(&[2]float64{float64(opened-c.lastOpened) / seconds, float64(closed-c.lastClosed) / seconds})
	}
	c.at, c.lastOpened, c.lastClosed = now, opened, closed
}

// rate returns how many connections a second were opened (0) or closed (1).
func (c *listenerCounts) rate(which int) float64 {
	if r := c.rates.Load(); r != nil {
		return r[which]
	}
	return 0
}
