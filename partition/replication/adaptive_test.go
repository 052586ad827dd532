package replication

import (
	"testing"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

func TestProtectionTakesThreeRacks(t *testing.T) {
	racks := map[int32]string{1: "a", 2: "b", 3: "c", 4: "a"}
	for want, lists := range map[bool][][]int32{true: {{1, 2, 3}, {4, 1, 5, 2, 3}}, false: {nil, {1, 2}, {1, 2, 4}, {1, 2, 5}}} {
		for _, brokers := range lists {
			if Protects(brokers, func(id int32) string { return racks[id] }) != want {
				t.Errorf("%v: want %v", brokers, want)
			}
		}
	}
}

// relyingLeader is broker 1, which relies on its ISR of 1, 2 and 3. Its epoch starts at offset 100. Broker 4 is out of sync.
type relyingLeader struct {
	Leader
	t   *testing.T
	now time.Time
}

func newRelyingLeader(t *testing.T) *relyingLeader {
	a := Assignment{Replicas: []int32{1, 2, 3, 4}, ISR: []int32{1, 2, 3}}
	l := &relyingLeader{t: t, now: time.Unix(1000, 0), Leader: Lead(Start{Self: 1, Assignment: a, Rules: Rules{Durable: true}, Next: 100})}
	l.RelyOn(a.ISR, l.now)
	return l
}

func (l *relyingLeader) reach(inFile, flushed kafkaproto.Offset, brokers ...int32) {
	l.SetTime(func() time.Time { return l.now })
	for _, id := range brokers {
		l.ReportPositions(id, Ends{Written: inFile, Flushed: flushed}.buffered())
	}
}

func (l *relyingLeader) want(high, acksLeader kafkaproto.Offset) {
	l.t.Helper()
	if l.HighWatermark() != high || l.Target(AcksAll) > high || l.Target(AcksLeader) != acksLeader {
		l.t.Fatalf("high watermark %d, targets %d and %d; want %d and %d", l.HighWatermark(), l.Target(AcksAll), l.Target(AcksLeader), high, acksLeader)
	}
}

func TestRecordsOfEarlierEpochsCountOnlyWhenSynced(t *testing.T) {
	l := newRelyingLeader(t)
	l.reach(110, 100, 1, 2)
	l.reach(110, 99, 3)
	l.want(99, 100)
	l.reach(110, 100, 3)
	l.want(110, 110)
}

func TestLeaderFallsBackWhenAMemberLeaves(t *testing.T) {
	for _, isr := range [][]int32{{1, 2}, {1, 2, 4}} {
		l := newRelyingLeader(t)
		l.reach(110, 100, 1, 2, 3)
		l.reach(120, 100, 1, 2, 4)
		l.want(110, 120)
		if l.TakeSyncRequest() {
			t.Error("a sync is requested before the failure")
		}
		l.Assign(Assignment{Replicas: []int32{1, 2, 3, 4}, ISR: isr})
		l.want(110, 100)
		if first, second := l.TakeSyncRequest(), l.TakeSyncRequest(); !first || second {
			t.Errorf("sync requests: %v, %v", first, second)
		}
		l.reach(130, 120, isr...)
		l.want(120, 120)
	}
}

func TestLeaderFallsBackWhileSyncsLag(t *testing.T) {
	l := newRelyingLeader(t)
	l.reach(110, 100, 1, 2, 3)
	l.now = l.now.Add(maxSyncLag)
	l.reach(120, 100, 1, 2, 3)
	l.want(120, 120)
	l.now = l.now.Add(1)
	l.reach(130, 120, 1, 2)
	l.reach(130, 100, 3)
	l.want(120, 120)
	l.reach(130, 120, 3) // the end of a slow sync is no recovery
	l.want(120, 120)
	l.reach(140, 130, 1, 2, 3)
	l.want(140, 140)
}

func TestTransactionalRecordsCountOnlyWhenSynced(t *testing.T) {
	l := newRelyingLeader(t)
	l.reach(110, 100, 1, 2, 3)
	l.BeginTransactional()
	l.reach(120, 100, 1, 2, 3)
	l.want(110, 100)
	l.EndTransactional(120)
	l.reach(130, 120, 1, 2)
	l.want(110, 120)
	l.reach(130, 120, 3)
	l.want(130, 130)
}

// The controller may have added it to the ISR, and would trust it after a crash.
func TestLeaderFallsBackWhileAnotherReplicaJoins(t *testing.T) {
	l := newRelyingLeader(t)
	l.CountToo([]int32{4})
	l.reach(110, 100, 1, 2, 3, 4)
	l.want(100, 100)
	l.CountToo(nil)
	l.want(110, 110)
}

func TestProtectorsChangeOnlyWhenCommittedRecordsAreSynced(t *testing.T) {
	for _, committed := range []kafkaproto.Offset{100, 110} { // by an earlier leader, and by this one
		l := newRelyingLeader(t)
		l.reach(committed, committed-1, 1, 2, 3)
		relying := l.Settled()
		l.RelyOn(nil, l.now)
		l.reach(120, committed, 1, 2)
		unsynced := l.Settled()
		l.reach(120, committed, 3)
		if relying || unsynced || !l.Settled() {
			t.Errorf("offset %d: settled %v, %v, %v", committed, relying, unsynced, l.Settled())
		}
	}
}
