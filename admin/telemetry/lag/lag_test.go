package lag

import (
	"fmt"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/kafkaproto"
)

// running returns a world in which the group g has a member, and has read all of orders. Then a record per step arrives in each partition.
func running(t *testing.T) (*world, *fakeGroup, *[2]fakeLog) {
	w := newWorld(t)
	g, orders := w.group("g", "orders"), w.logs["orders"]
	g.join("orders", 0, 1)
	w.run(step)
	w.shows("current$")
	orders[0].rate, orders[1].rate = 1, 1
	return w, g, orders
}

func TestCrashLoopResetsNoWait(t *testing.T) {
	w, g, orders := running(t)
	for restart := range 50 {
		g.join("orders", 0, 1)
		w.run(10*time.Second, func() { w.commit(g, "orders", 0, orders[1].end) })
		w.leave(g, diagnosis.Left)
		w.run(10 * time.Second)
		if restart > 3 && restart < 45 {
			w.shows("rebalancing")
		}
	}
	w.shows(`WARNING rebalancing: 202 unread records in 2 partitions, waiting for 16m35s, longer than the objective of 15m; 10s ago, client "app" on host left \| orders:0 at offset 0`)
	g.join("orders", 0, 1)
	w.run(step, func() { w.commit(g, "orders", orders[0].end, orders[1].end) })
	w.shows("current$")
}

func TestDefaultObjectiveNeedsCommitsAndAMemberSinceTheArrival(t *testing.T) {
	w, g, orders := running(t)
	w.leave(g, diagnosis.Left)
	w.run(time.Hour)
	w.shows("no members: 1440 unread records")
	w.setObjective("g", 1_800_000)
	w.run(step)
	w.shows("WARNING no members: .* longer than the objective of 30m")

	w, g, orders = running(t)
	w.run(45 * time.Second)
	w.leave(g, diagnosis.SessionTimeout)
	w.run(15 * time.Minute)
	w.shows("WARNING no members: .* stopped sending heartbeats")
	w.setObjective("g", -1)
	w.run(step)
	w.shows("no members")

	w, g, orders = running(t)
	clear(g.offsets)
	w.run(time.Hour)
	w.shows("unknown: .*nothing is committed in 2 partitions")
	w.run(step, func() { orders[0].fetch, orders[1].fetch = orders[0].end, orders[1].end })
	w.shows("not committing")
	w.setObjective("g", 60_000)
	w.leave(g, diagnosis.Left)
	w.run(step)
	w.shows("WARNING no members")
}

func TestPartitionsWithoutAMemberCount(t *testing.T) {
	w := newWorld(t)
	g, orders := w.group("g"), w.logs["orders"]
	w.commit(g, "orders", 0)
	g.join("orders", 0)
	w.run(step)
	orders[1].end = 3
	w.run(16 * time.Minute)
	w.shows(`WARNING stuck: 3 unread .*no member is assigned to 1 partition \| orders:1 at offset 0, no member$`)

	w, g, orders = running(t)
	w.commit(g, "refunds", 0, 0)
	consume := func() { w.commit(g, "orders", orders[0].end, orders[1].end) }
	w.run(step, consume)
	w.shows("unused offsets$")
	w.logs["refunds"][0].rate = 1
	w.run(16*time.Minute, consume)
	w.shows(`WARNING stuck: .* \| refunds:0 at offset 0, no member$`)
	w.shows(`WARNING stuck$`, "refunds")
	delete(g.offsets, "refunds")
	w.run(step, consume)
	w.shows("current$")
}

func TestMissingTopicIsNamed(t *testing.T) {
	w := newWorld(t)
	w.group("g").join("odrers")
	w.run(step)
	w.shows("unknown: it subscribes to a topic that does not exist$")
	w.shows("unknown$", "odrers")
	if d := w.sampler.Last().Group("g").Report(&diagnosis.Request{}).Diagnosis; fmt.Sprint(d.MissingTopics) != "[odrers]" {
		t.Errorf("got %+v", d)
	}
}

func TestAReportNamesAllTopicsThatTheCallerMustAuthorize(t *testing.T) {
	g := &Group{}
	for i := range 2 * diagnosis.MaxListed {
		g.Missing = append(g.Missing, fmt.Sprint("missing-", i))
	}
	if r := g.Report(&diagnosis.Request{}); len(r.Topics) != len(g.Missing) || len(r.Diagnosis.MissingTopics) != diagnosis.MaxListed {
		t.Errorf("%d topics, of which %d are listed", len(r.Topics), len(r.Diagnosis.MissingTopics))
	}
}

func TestTrendAndWaitOfASlowConsumer(t *testing.T) {
	w, g, orders := running(t)
	orders[0].rate, orders[1].rate = 10, 0
	var offset, speed kafkaproto.Offset = 0, 5
	consume := func() {
		offset = min(offset+speed, orders[0].end)
		w.commit(g, "orders", offset, 0)
	}
	w.run(time.Minute, consume)
	w.shows("current$")
	w.run(28*time.Minute, consume)
	w.shows("falling behind: .* 2 arrive and 1 are consumed per second")
	w.run(11*time.Minute, consume)
	w.shows("WARNING falling behind")
	if wait := w.sampler.Last().Group("g").Wait; wait > 20*time.Minute || wait < 17*time.Minute {
		t.Errorf("a wait of 20 minutes is reported as %s", wait)
	}
	speed = 10
	w.run(2*time.Minute, consume)
	w.shows("WARNING behind")
	speed = 30
	w.run(5*time.Minute, consume)
	w.shows("catching up: .* about 5m1s to go")
	w.run(5*time.Minute, consume)
	w.shows("current$")
}

func TestCommitsWithoutAMemberCountAsRunning(t *testing.T) {
	w, g, orders := running(t)
	w.run(step, func() {
		w.commit(g, "orders", orders[0].end, orders[1].end)
		w.leave(g, diagnosis.Left)
	})
	w.run(time.Minute)
	w.shows("no members")
	w.run(step, func() { w.commit(g, "orders", orders[0].end, orders[1].end) })
	w.shows("current$")
	w.run(3 * time.Minute)
	w.shows("behind")
	w.run(13 * time.Minute)
	w.shows("no members")
}

func TestRetentionWarnsUntilTheGroupMovesOn(t *testing.T) {
	w, g, orders := running(t)
	w.setObjective("g", -1)
	w.run(2 * time.Minute)
	w.shows("stuck")
	orders[0].expiringBelow = 5
	w.run(step)
	w.shows("WARNING stuck: .*retention is about to remove unread records")
	orders[0].start = 10
	w.run(2 * step)
	w.shows(`WARNING stuck: 44 unread .*; 10 offsets deleted unread \| orders:0 at offset 10,`)
	w.lags("g", 54, 135*time.Second)
	consume := func() { w.commit(g, "orders", orders[0].end, orders[1].end) }
	w.run(step, consume)
	w.shows("current: 10 offsets deleted unread$")
	w.run(16*time.Minute, consume, func() { orders[0].start = orders[0].end })
	w.shows("current$")

	// The leader has deleted records whose commit the coordinator's overview has just missed.
	orders[0].rate = 10
	w.run(step, func() { orders[0].start = orders[0].end })
	w.shows("current$")
}

func TestUnfinishedSearchIsUnknown(t *testing.T) {
	w := newWorld(t)
	w.group("g", "orders").join("orders", 0, 1)
	w.logs["orders"][0] = fakeLog{end: 1300, abortedUpTo: 300}
	for range 29 {
		w.run(step)
		w.shows("unknown: .*has not been found yet")
	}
	w.run(step)
	w.shows(`stuck: 1000 unread .* \| orders:0 at offset 300,`)
}

func TestMovedCoordinatorReportsUnknownAndThenLowerBounds(t *testing.T) {
	w, _, _ := running(t)
	w.run(20 * time.Minute)
	w.shows("WARNING stuck")
	w.moveCoordinator()
	for range 13 {
		w.run(step)
		w.shows("unknown: .* waiting for at least")
	}
	w.run(step)
	w.shows("stuck: .* waiting for at least 1m5s")
	w.run(14 * time.Minute)
	w.shows("WARNING stuck")
}

func TestUnchangedOffsetCostsNoRead(t *testing.T) {
	w := newWorld(t)
	orders := w.logs["orders"]
	orders[0] = fakeLog{end: 2 * maxLookups, rate: 1}
	for i := range kafkaproto.Offset(maxLookups) {
		w.commit(w.group(fmt.Sprint("abandoned-", i)), "orders", i)
	}
	g := w.group("g")
	w.commit(g, "orders", maxLookups)
	g.join("orders", 0)
	w.run(step)
	if w.reads >= maxLookups {
		t.Errorf("one sample has caused %d reads", w.reads)
	}
	w.shows("unknown: [^;]* at least 0s \\|") // groups with members come first
	w.run(time.Minute)
	if w.reads != maxLookups+1 {
		t.Errorf("%d offsets have caused %d reads", maxLookups+1, w.reads)
	}
	orders[0].start = 100
	w.run(time.Minute)
	if w.reads != maxLookups+2 {
		t.Errorf("a new log start offset has caused %d reads", w.reads-maxLookups-1)
	}
}

func TestOutagesKeepTheLagAndTheWarning(t *testing.T) {
	w, _, _ := running(t)
	other := w.group("h", "orders") // in the other partition of __consumer_offsets
	w.run(16 * time.Minute)
	w.leaderErr = errDown
	w.run(time.Minute)
	w.shows("WARNING unknown: .*the brokers of 2 partitions did not respond")
	w.lags("g", 384, 17*time.Minute)

	w.leaderErr, w.coordinatorErr = nil, kafkaproto.ErrCoordinatorLoadInProgress
	w.run(time.Minute, func() { w.commit(other, "orders", 216, 216) })
	w.shows("WARNING unknown: its coordinator is loading")
	w.lags("g", 432, 18*time.Minute)
	w.lags("h", 0, 0)

	w.coordinatorErr = kafkaproto.ErrNotCoordinator
	w.run(step)
	if s := w.sampler.Last(); s.Incomplete || s.Group("g") != nil {
		t.Errorf("after the move: %+v", s)
	}
}

func TestTruncatedRecordsNoLongerWait(t *testing.T) {
	w, _, orders := running(t)
	w.run(20 * time.Minute)
	*orders = [2]fakeLog{}
	w.run(step)
	w.shows("current$")
	orders[0].rate = 1
	w.run(2 * time.Minute)
	w.shows("stuck: 24 unread records in 1 partition, waiting for 1m55s")
}

func TestPartitionsWithoutOffsetsAreLimitedByMemory(t *testing.T) {
	w, g, _ := running(t)
	w.sampler.o.MemoryBytes = bytesPerPartition
	g.Subscribed = []string{"orders", "refunds"}
	w.run(step)
	w.shows("unknown: its coordinator has too many partitions")
	w.lags("g", 2, step)
}

func TestCommitBeyondTheLogEndIsUnknown(t *testing.T) {
	w, g, orders := running(t)
	w.run(20*time.Minute, func() { w.commit(g, "orders", 1000, orders[1].end) })
	w.shows(`unknown: the committed offset is beyond the log end in 1 partition \| orders:0 at offset 1000, client "app" on host$`)
	w.run(step, func() { w.commit(g, "orders", orders[0].end, orders[1].end) })
	w.shows("current$")
}

func TestUnfinishedFirstRebalanceIsUnknown(t *testing.T) {
	w := newWorld(t)
	g := w.group("g")
	g.join("orders")
	g.Stable = false
	w.logs["orders"][0].rate = 1
	w.run(20 * time.Minute)
	w.shows("unknown$")
}

func TestUnreadRecordsAreALowerBoundWithoutAnOffset(t *testing.T) {
	w := newWorld(t)
	g, orders := w.group("g", "orders"), w.logs["orders"]
	w.commit(g, "orders", 0)
	orders[0].end = 5
	w.run(2 * time.Minute)
	w.shows("no members: 5 unread records")
	orders[1].end = 7
	w.run(step)
	w.shows("no members: ≥ 5 unread records")
	w.commit(g, "orders", 0, 0)
	w.run(step)
	w.shows("no members: 12 unread records")
}
