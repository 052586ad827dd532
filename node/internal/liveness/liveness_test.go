package liveness

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/node/internal/quorumtest"
	"github.com/streambus/streambus/partition/interbroker"
)

const (
	otherBroker    = 2
	sessionTimeout = 3 * time.Second
)

// failingPeer is the other broker. Every request to it ends with err.
type failingPeer struct{ err error }

func (failingPeer) Connected() []int32 { return []int32{otherBroker} }

func (p failingPeer) Do(context.Context, int32, int, kmsg.Request) (kmsg.Response, error) {
	return nil, p.err
}

func newMonitor(t *testing.T, peerErr error) (*Monitor, *quorumtest.Quorum) {
	q := quorumtest.New(t)
	return New(t.Context(), Options{FastFencing: true,
		Clock: env.System().Clock, Image: q.Image, Await: q.Await, Peers: failingPeer{peerErr}, SessionTimeout: sessionTimeout, Go: func(f func()) { go f() },
	}), q
}

func TestAwaitFencing(t *testing.T) {
	for name, c := range map[string]struct {
		peerErr           error
		fencedAfter, want time.Duration
	}{
		"alive":                  {nil, time.Hour, 0},
		"slow":                   {context.DeadlineExceeded, time.Hour, 0},
		"dead":                   {interbroker.ErrRefused, time.Second - 1, time.Second - 1},
		"neither dead nor alive": {io.EOF, time.Hour, probeTimeout},
		"dead and never fenced":  {interbroker.ErrRefused, time.Hour, fenceTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			testwait.Bubble(t, func(t *testing.T) {
				m, q := newMonitor(t, c.peerErr)
				defer time.AfterFunc(c.fencedAfter, func() { q.Fence(otherBroker) }).Stop()
				waits := []time.Duration{c.want, 0} // only the first response waits
				if c.peerErr == io.EOF {
					waits[1] = c.want // each failed ping raises a new suspicion
				}
				for i, want := range waits {
					start := time.Now()
					m.AwaitFencing(t.Context())
					if waited := time.Since(start); waited != want {
						t.Errorf("response %d waited %v, want %v", i, waited, want)
					}
					time.Sleep(time.Millisecond)
				}
			})
		})
	}
}

func TestFencedBrokerIsListedForASessionUnlessItsHostIsUnreachable(t *testing.T) {
	for peerErr, listed := range map[error]bool{interbroker.ErrRefused: true, context.DeadlineExceeded: false} {
		testwait.Bubble(t, func(t *testing.T) {
			m, q := newMonitor(t, peerErr)
			m.BrokerChanged(q.Fence(otherBroker))
			time.Sleep(sessionTimeout - 1)
			if m.JustDied(otherBroker) != listed {
				t.Errorf("%v: listed during the session: %v", peerErr, !listed)
			}
			time.Sleep(time.Nanosecond)
			if m.JustDied(otherBroker) {
				t.Errorf("%v: listed after the session", peerErr)
			}
		})
	}
}
