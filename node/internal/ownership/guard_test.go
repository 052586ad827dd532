package ownership

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

// cluster is a metadata quorum. A node's image lags until it submits a command.
type cluster struct {
	*testing.T
	clock   *storeClock
	bucket  *objstore.Mem
	machine *controller.Machine
	fault   func() (applied bool, err error)

	warehouse bool // its guards use the Iceberg warehouse's token
	noHistory bool // its controller records no token history, like release 0.4.0
}

// storeClock is the store's clock. The nodes use the embedded one.
type storeClock struct {
	*env.FakeClock
	ahead time.Duration
}

func (c *storeClock) Now() time.Time { return c.FakeClock.Now().Add(c.ahead) }

func noFault() (bool, error) { return true, nil }

func newCluster(t *testing.T) *cluster {
	c := &cluster{T: t, clock: &storeClock{FakeClock: env.NewFakeClock(time.Unix(1e9, 0))}}
	c.bucket = objstore.NewMem(c.clock)
	c.bucket.SetNetwork(0, 0)
	image, _, err := controller.NewImage().Replay([]controller.Event{&controller.ClusterCreated{ClusterID: "C"}})
	c.check(err)
	return c.from(image)
}

func (c *cluster) check(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c *cluster) from(image *controller.Image) *cluster {
	return &cluster{c.T, c.clock, c.bucket, controller.NewMachine(image, controller.Defaults{}), noFault, c.warehouse, c.noHistory}
}

func (c *cluster) clone() *cluster { return c.from(c.machine.Image()) }

func (c *cluster) recovered() *cluster {
	image, _, err := c.machine.Image().Recovered(controller.RecoverOptions{ID: "1.x"})
	c.check(err)
	return c.from(image)
}

func (c *cluster) start() *Guard {
	e := env.System()
	e.Clock = c.clock.FakeClock
	image := c.machine.Image()
	g := New(c.Context(), Options{
		Env: e, Logger: slog.New(slog.DiscardHandler), Store: c.bucket.Store("", objstore.Options{Env: e, Attempts: 1}),
		Image: func() *controller.Image { return image }, ActiveController: func() bool { return true }, Warehouse: c.warehouse,
		Submit: func(_ context.Context, command controller.Command) (any, error) {
			applied, err := c.fault()
			if applied {
				c.apply(command)
			}
			if err == nil {
				image = c.machine.Image()
			}
			return nil, err
		},
	})
	g.refresh()
	return g
}

func (c *cluster) run(d time.Duration, nodes ...*Guard) {
	for range d / pollInterval {
		c.clock.Advance(pollInterval)
		for _, g := range nodes {
			g.refresh()
		}
	}
}

func (c *cluster) expect(want error, nodes ...*Guard) {
	c.Helper()
	for i, g := range nodes {
		if got := g.last.Load().err; got != want || g.leased() != (want == nil) {
			c.Fatalf("guard %d: got %v, want %v; may write: %v", i, got, want, g.leased())
		}
	}
}

func TestRunningOwnerKeepsTimeline(t *testing.T) {
	for name, copyOf := range map[string]func(*cluster) *cluster{"clone": (*cluster).clone, "recovered clone": (*cluster).recovered} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			owner := c.start()
			other := copyOf(c)
			clone := other.start()
			c.expect(errUndecided, clone)
			c.run(pollInterval, owner, clone)
			c.expect(nil, owner)
			c.expect(errStale, clone)

			clone = other.start() // while the owner is down
			c.run(2*advanceInterval, clone)
			c.expect(errStale, clone)
			c.check(clone.o.Store.Delete(t.Context(), clone.object))
			c.run(pollInterval, clone)
			c.expect(errStale, clone)
		})
	}
}

func TestSnapshotIsStaleAfterIntervalOrShutdown(t *testing.T) {
	c := newCluster(t)
	owner := c.start()
	snapshot := c.clone()
	c.run(advanceInterval, owner)
	c.expect(errStale, snapshot.start())
	snapshot = c.clone()
	c.check(owner.Release(t.Context()))
	c.expect(errStale, snapshot.start())
	c.expect(nil, c.start())
}

func TestRecoveredQuorumContinuesAfterLostTokens(t *testing.T) {
	c := newCluster(t)
	lost := c.start()
	survivor := c.clone()
	c.run(3*advanceInterval, lost)
	survivor = survivor.recovered()
	nodes := []*Guard{survivor.start(), survivor.start()}
	c.run(2*challengeTimeout, nodes...)
	c.expect(nil, nodes...)
	c.expect(errStale, c.start())
}

func TestForkAndTakeOver(t *testing.T) {
	for revoke, want := range map[bool]error{false: nil, true: errStale} {
		c := newCluster(t)
		other := c.clone()
		owner := c.start()
		if _, err := owner.Fork(revoke); !errors.Is(err, kafkaproto.ErrInvalidRequest) {
			t.Fatalf("the owner forks: %v", err)
		}
		stale := other.start()
		first, err := stale.Fork(revoke)
		c.check(err)
		if again, err := stale.Fork(revoke); err != nil || again.ID != first.ID {
			t.Fatalf("a repeated fork gives %v after %v: %v", again, first, err)
		}
		c.run(pollInterval, owner, stale)
		c.expect(want, owner)
		c.expect(errForked, stale)
		c.expect(nil, other.start())
	}
}

func TestOwnerDeletesNothingThatAStaleClusterMayNeed(t *testing.T) {
	c := newCluster(t)
	original := c.clone()
	clone := c.start()
	expectDeletions := func(want bool, when string) {
		t.Helper()
		if err := clone.PermitDeletion(t.Context()); (err == nil) != want {
			t.Fatalf("%s: %v", when, err)
		}
	}
	expectDeletions(true, "alone")
	stale := original.start()
	c.run(2*markerLifetime, clone, stale)
	c.expect(nil, clone)
	expectDeletions(false, "while the original runs")
	c.run(markerLifetime/2, clone)
	expectDeletions(false, "while it restarts")
	c.run(markerLifetime, clone)
	expectDeletions(true, "after it has gone")

	stale = original.start()
	c.run(deletionLease, clone, stale)
	expectDeletions(false, "after its return")
	_, err := stale.Fork(false)
	c.check(err)
	c.run(deletionLease, clone, stale)
	expectDeletions(true, "after its fork")
}

func TestStepOfTheStoreClockDoesNotEndTheWaitForAStaleCluster(t *testing.T) {
	const day = 24 * time.Hour
	for _, s := range []struct {
		before, step time.Duration
		seen         bool // the owner has listed the marker before the step
	}{
		{0, 2 * time.Hour, true}, {0, 2 * time.Hour, false}, {0, 400 * day, false}, {-2 * time.Hour, 2 * time.Hour, false}, {-400 * day, 400 * day, true},
	} {
		c := newCluster(t)
		c.clock.ahead = s.before
		original := c.clone()
		clone, stale := c.start(), original.start()
		c.run(2*markInterval, clone, stale)
		if s.seen && clone.PermitDeletion(t.Context()) == nil {
			t.Fatalf("%+v: the marker is ignored", s)
		}
		c.clock.ahead += s.step
		c.run(markerLifetime/2, clone) // the original restarts
		if clone.PermitDeletion(t.Context()) == nil {
			t.Errorf("%+v: deletions are permitted after the step", s)
		}
		c.run(markerLifetime+time.Minute, clone)
		c.check(clone.PermitDeletion(t.Context()))
	}
}

func TestForgottenMarkerDelaysNoDeletionAfterARestart(t *testing.T) {
	c := newCluster(t)
	original := c.clone()
	clone, stale := c.start(), original.start()
	c.run(2*markInterval, clone, stale)
	c.run(forgottenAge+time.Hour, clone)
	c.check(c.start().PermitDeletion(t.Context()))
}

// Requests fail, lose their response or arrive late, while nodes crash, shut down, and move one by one to a copy of the store.
func TestOwnerNeverBecomesStale(t *testing.T) {
	for seed := range uint64(100) {
		random := rand.New(rand.NewPCG(seed, 0))
		c := newCluster(t)
		faulty := true
		fails := func() bool { return faulty && random.IntN(12) == 0 }
		storeFault := func(string, string) objstore.Fault {
			if !fails() {
				return objstore.Fault{}
			}
			return []objstore.Fault{{Status: 503}, {Lost: true}, {Late: 7 * time.Second}}[random.IntN(3)]
		}
		c.bucket.SetFaults(storeFault)
		c.fault = func() (bool, error) {
			if fails() {
				return random.IntN(2) == 0, context.DeadlineExceeded
			}
			return true, nil
		}
		nodes := []*Guard{c.start(), c.start(), c.start()}
		for range 200 {
			i := random.IntN(len(nodes))
			switch random.IntN(40) {
			case 0:
				_ = nodes[i].Release(t.Context()) // may fail like any request
				fallthrough
			case 1, 2, 3:
				nodes[i] = c.start()
			case 4:
				token := c.bucket.Peek(nodes[i].object)
				c.bucket = objstore.NewMem(c.clock)
				if token != nil && random.IntN(2) == 0 {
					_, err := c.bucket.Store("", objstore.Options{Env: nodes[i].o.Env}).Put(t.Context(), nodes[i].object, strings.NewReader(string(token)), objstore.Absent)
					c.check(err)
				}
				c.bucket.SetFaults(storeFault)
			}
			c.run(pollInterval, nodes[i])
			if conflict := nodes[i].Conflict(); conflict != "" {
				t.Fatalf("seed %d: %s", seed, conflict)
			}
		}
		faulty = false
		c.run(4*challengeTimeout, nodes...)
		c.expect(nil, nodes...)
	}
}

func TestContentDigestIgnoresToken(t *testing.T) {
	c := newCluster(t)
	digest := func(c *cluster) string {
		d, err := controller.ContentDigest(c.machine.Image().Events())
		c.check(err)
		return d
	}
	before := digest(c)
	c.run(advanceInterval, c.start())
	if digest(c) != before || digest(c.recovered()) == before {
		t.Error("the digest must change with the content, and not with the token")
	}
}

func TestStalledTokenRequestDelaysWritesOnlyBriefly(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		var requests atomic.Int32
		began := time.Now()
		got, err := hedged(t.Context(), env.System().Clock, func(ctx context.Context) (int32, error) {
			n := requests.Add(1)
			if n == 1 {
				<-ctx.Done()
			}
			return n, ctx.Err()
		})
		if got != 2 || err != nil || time.Since(began) != hedgeDelay {
			t.Errorf("request %d returned %v after %v", got, err, time.Since(began))
		}
	})
}
