package quorum

import (
	"context"
	"flag"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
)

var syncDelay = flag.Duration("sync-delay", 250*time.Millisecond, "latency of the slow disks in TestElectionWithSlowDisks")

func TestTimeoutsReachRaft(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n := newTestNode(t, env.NewMem())
		n.change = func(o *Options) { o.Timeouts = Timeouts{Fetch: 2 * time.Second, Election: time.Second} } // Kafka's defaults
		c := ready(t, n.open()).config()
		if c.HeartbeatTimeout != 2*time.Second || c.ElectionTimeout != 2*time.Second || c.LeaderLeaseTimeout != 1500*time.Millisecond {
			t.Errorf("got %+v", c)
		}
	})
}

func TestElectionWithSlowDisks(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for slow syncs")
	}
	t.Parallel()
	for name, fastNodes := range map[string]int32{"all slow": 0, "one fast": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			bubble.Test(t, func(t *testing.T) {
				_, quorums := openThreeWith(t, func(o *Options) {
					fs := env.NewFaultFS(o.Env.FS)
					o.Env.FS = fs
					fs.Set(env.FaultHooks{VFSSync: func(name string) error {
						if o.NodeID > fastNodes && strings.HasSuffix(name, ".log") {
							time.Sleep(*syncDelay)
						}
						return nil
					}})
				})
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
				defer cancel()
				for _, q := range quorums {
					if err := q.WaitReady(ctx); err != nil {
						t.Fatal(err)
					}
				}
			})
		})
	}
}

func TestElectionWithVotesThatOutlastTheRequestTimeout(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for slow syncs")
	}
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		const request = 600 * time.Millisecond
		_, quorums := openThreeWith(t, func(o *Options) {
			o.Timeouts.Request = request
			fs := env.NewFaultFS(o.Env.FS)
			o.Env.FS = fs
			fs.Set(env.FaultHooks{VFSSync: func(name string) error {
				if strings.HasSuffix(name, ".log") {
					time.Sleep(request * 6 / 10) // even two syncs take too long
				}
				return nil
			}})
		})
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		for _, q := range quorums {
			if err := q.WaitReady(ctx); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestHeartbeatsPassABlockedMetadataWrite(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		fs := env.NewFaultFS(env.NewMem())
		q := ready(t, newTestNode(t, fs).open())
		epoch := register(t, q, 1)
		blocked := make(chan struct{})
		resume := make(chan struct{})
		fs.Set(env.FaultHooks{VFSSync: func(string) error {
			select {
			case blocked <- struct{}{}:
				<-resume
			case <-resume:
			}
			return nil
		}})
		var creating sync.WaitGroup
		defer creating.Wait()
		defer close(resume)
		creating.Go(func() {
			if err := createTopic(q, t.Context(), "t"); err != nil {
				t.Error(err)
			}
		})
		<-blocked
		before := q.Lease()
		time.Sleep(time.Millisecond) // so that a renewed lease ends later
		submit[controller.BrokerHeartbeatResult](t, q, controller.BrokerHeartbeat{ID: 1, Epoch: epoch})
		if !q.Lease().After(before) {
			t.Error("the lease was not renewed")
		}
	})
}
