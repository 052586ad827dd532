package groups

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/groups/classic"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// check verifies the machine's invariants, and that its timers match those of the driver.
func check(t *testing.T, m *Machine, timers map[string]time.Time) {
	t.Helper()
	known := map[string]bool{expireKey: true}
	expect := func(key string, at time.Time) {
		if at.IsZero() {
			return
		}
		known[key] = true
		if got := timers[key]; !got.Equal(at) {
			t.Fatalf("timer %q is set to %v, the machine means %v", key, got, at)
		}
	}
	for _, g := range m.groups {
		checked := g.kind.(interface {
			Check(func(string, time.Time)) error
		})
		if err := checked.Check(expect); err != nil {
			t.Fatalf("group %s in %v: %v", g.id, g.kind.State(), err)
		}
		for _, producer := range g.openTxns {
			if m.txns[producer] == nil {
				t.Fatalf("group %s: transaction of %d is not open", g.id, producer)
			}
		}
	}
	for key := range timers {
		if !known[key] {
			t.Fatalf("timer %q is set, and nobody waits for it", key)
		}
	}
}

// compare verifies that a machine has the same persistent state as one that has replayed its log: all offsets, and
// every group that is not rebalancing.
func compare(t *testing.T, live, replayed *Machine) {
	t.Helper()
	if got, want := hardState(live, replayed), hardState(replayed, live); got != want {
		t.Fatalf("the machine:\n%s\nwhat a machine makes of its log:\n%s", got, want)
	}
}

func hardState(m, other *Machine) string {
	var out strings.Builder
	for _, g := range m.sortedGroups() {
		fmt.Fprintf(&out, "group %s\n", g.id)
		o := other.groups[g.id]
		if settled(g) && o != nil && settled(o) {
			hardGroup(&out, g)
		}
		g.eachOffset(func(topic string, p kafkaproto.PartitionID, c committedOffset) bool {
			fmt.Fprintf(&out, "  %s/%d %+v\n", topic, p, c)
			return true
		})
		for _, name := range m.pendingOffsets(g) {
			for _, producer := range g.openTxns {
				fmt.Fprintf(&out, "  pending %d %v %+v\n", producer, name, m.txns[producer].offsets[name])
			}
		}
	}
	return out.String()
}

func settled(g *group) bool {
	return g.kind.Type() != classicType || g.kind.State() == "Stable" || g.kind.State() == "Empty"
}

// hardGroup prints a group's persistent state, and its consequences for offset expiration.
func hardGroup(out *strings.Builder, g *group) {
	if c, ok := g.kind.(interface{ Records() []machine.Record }); ok {
		for _, r := range c.Records() {
			fmt.Fprintln(out, " ", showRecord(r))
		}
	} else {
		r := g.kind.(*classic.Group).Record()
		fmt.Fprintf(out, "  %s %s %q\n", g.kind.State(), showRecord(r), r.Value)
	}
	since, unused := g.kind.UnusedSince(1)
	fmt.Fprintf(out, "  offsets unused since %d %v, subscribed to t %v, u %v, v %v\n", since, unused, g.kind.Subscribes("t"),
		g.kind.Subscribes("u"), g.kind.Subscribes("v"))
}
