package ownership

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/objstore"
)

func (c *cluster) apply(command controller.Command) {
	events := c.machine.Step(c.clock.Now(), controller.Input{Ticket: 1, Command: command}).Records
	if c.noHistory {
		events = slices.DeleteFunc(events, func(e controller.Event) bool {
			changed, ok := e.(*controller.ConfigChanged)
			return ok && strings.HasSuffix(changed.Resource.Name, "/history")
		})
	}
	c.check(c.machine.Replay(events))
}

func (c *cluster) emptyBucket() *objstore.Mem { return objstore.NewMem(c.clock) }

func (c *cluster) copiedBucket() *objstore.Mem {
	copied := c.emptyBucket()
	for _, name := range c.bucket.Names("") {
		copied.Poke(name, c.bucket.Peek(name))
	}
	return copied
}

// restart starts a node after a crash, and expects it to own the timeline.
func (c *cluster) restart(times int) (g *Guard) {
	c.Helper()
	for range times {
		g = c.start()
		c.run(2*challengeTimeout, g)
		c.expect(nil, g)
	}
	return g
}

// forEachStore runs a test for both tokens, and for both kinds of second store.
func forEachStore(t *testing.T, test func(c *cluster, otherBucket func(*cluster) *objstore.Mem)) {
	for name, otherBucket := range map[string]func(*cluster) *objstore.Mem{"empty": (*cluster).emptyBucket, "copied": (*cluster).copiedBucket} {
		for _, warehouse := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s bucket, warehouse=%v", name, warehouse), func(t *testing.T) {
				c := newCluster(t)
				c.warehouse = warehouse
				test(c, otherBucket)
			})
		}
	}
}

func TestCloneCannotOvertakeOnAnotherStore(t *testing.T) {
	forEachStore(t, func(c *cluster, otherBucket func(*cluster) *objstore.Mem) {
		owner := c.start()
		clone := c.clone()
		clone.bucket = otherBucket(c)
		c.run(advanceInterval, owner)
		c.run(5*advanceInterval, clone.restart(5))

		clone.bucket = c.bucket
		g := clone.start()
		c.run(2*challengeTimeout, g)
		c.expect(errStale, g)
		c.restart(1)
	})
}

func TestRunningOwnerKeepsTimelineFromCloneOfAnotherStore(t *testing.T) {
	forEachStore(t, func(c *cluster, otherBucket func(*cluster) *objstore.Mem) {
		owner := c.start()
		clone := c.clone()
		clone.bucket = otherBucket(c)
		clone.restart(1)

		clone.bucket = c.bucket
		g := clone.start()
		c.run(2*challengeTimeout, owner, g)
		c.expect(nil, owner)
		c.expect(errStale, g)
	})
}

func TestOwnerMovesBetweenStores(t *testing.T) {
	forEachStore(t, func(c *cluster, otherBucket func(*cluster) *objstore.Mem) {
		owner := c.start()
		c.run(advanceInterval, owner)
		first, second := c.bucket, otherBucket(c)
		c.run(advanceInterval, owner)
		for _, c.bucket = range []*objstore.Mem{second, first, second} {
			c.restart(3)
		}
	})
}

func TestOwnerTakesOverStoreThatCloneHasUsed(t *testing.T) {
	forEachStore(t, func(c *cluster, otherBucket func(*cluster) *objstore.Mem) {
		c.start()
		clone := c.clone()
		clone.bucket = otherBucket(c)
		clone.restart(1)
		c.restart(5)

		c.bucket = clone.bucket
		g := c.start()
		c.expect(errStale, g)
		_, err := g.Fork(true)
		c.check(err)
		c.restart(1)
		c.expect(errStale, clone.start())
	})
}

// issueOld advances the token as a node of release 0.4.0 does.
func (c *cluster) issueOld() {
	own := c.machine.Image().Timeline().Token
	next := controller.WriterToken{Sequence: own.Sequence + 1, ID: fmt.Sprintf("%016x", own.Sequence+1), Replaces: own.ID}
	c.apply(controller.SwapWriterToken{Old: own, New: next})
	c.bucket.Poke(tokenPrefix+"C", fmt.Appendf(nil, `{"version":1,"sequence":%d,"id":%q}`, next.Sequence, next.ID))
}

func TestTokensOfPreviousRelease(t *testing.T) {
	c := newCluster(t)
	var buckets []*objstore.Mem
	for _, c.noHistory = range []bool{true, false, true, false} { // the active controller changes during a rolling upgrade
		for range 2 {
			c.issueOld()
			buckets = append(buckets, c.copiedBucket())
			c.issueOld()
			c.restart(1)
			buckets = append(buckets, c.copiedBucket())
		}
	}
	for _, bucket := range buckets {
		moved := c.clone()
		moved.bucket = bucket
		moved.restart(1)
	}

	c.noHistory = true
	c.issueOld()
	upgraded := c.clone()
	upgraded.noHistory = false
	upgraded.bucket = c.emptyBucket()
	upgraded.restart(5)
	c.issueOld()
	upgraded.bucket = c.bucket
	c.expect(errStale, upgraded.start())
}

func TestHistoryForgetsOldestBranchFirst(t *testing.T) {
	c := newCluster(t)
	var issued []controller.WriterToken
	for i := range uint64(600) {
		next := controller.WriterToken{Sequence: i + 1, ID: fmt.Sprintf("%016x", 1000-i)}
		c.apply(controller.SwapWriterToken{Old: c.machine.Image().Timeline().Token, New: next})
		issued = append(issued, next)
	}
	now := c.machine.Image().Timeline()
	for i, token := range issued {
		if got, want := now.TokenHistory.Includes(now.Token, token), i >= 99; got != want {
			t.Fatalf("token %d is in the history: %v, want %v", i, got, want)
		}
	}
}
