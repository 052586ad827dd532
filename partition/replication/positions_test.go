package replication

import (
	"testing"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

func TestLeaderCountsThePositionOfItsRules(t *testing.T) {
	l := Lead(Start{
		Self: 1, Assignment: Assignment{Replicas: []int32{1, 2}, ISR: []int32{1, 2}}, Rules: Rules{Durable: true},
		Positions: kafkaproto.Positions{Queued: 9, InFile: 6, Durable: 3},
	})
	l.ReportPositions(2, kafkaproto.Positions{Queued: 8, InFile: 5, Durable: 2})
	for _, want := range []struct {
		durable           bool
		leader, all, high kafkaproto.Offset
	}{{true, 3, 2, 2}, {false, 6, 5, 5}, {true, 3, 2, 5}} {
		l.Configure(Rules{Durable: want.durable})
		if leader, all := l.Target(AcksLeader), l.Target(AcksAll); leader != want.leader || all != want.all || l.HighWatermark() != want.high {
			t.Errorf("acks=1 up to %d, acks=all up to %d, high watermark %d, want %+v", leader, all, l.HighWatermark(), want)
		}
	}
}

// An earlier leader may have committed the records between the high watermark and the start of the epoch.
func TestReplicaJoinsWhenCountedOffsetReachesEpochStart(t *testing.T) {
	for _, c := range []struct {
		durable   bool
		positions kafkaproto.Positions
		joins     bool
	}{
		{false, kafkaproto.Positions{Queued: 5, InFile: 4}, false},
		{false, kafkaproto.Positions{Queued: 5, InFile: 5}, true},
		{true, kafkaproto.Positions{Queued: 5, InFile: 5, Durable: 4}, false},
		{true, kafkaproto.Positions{Queued: 5, InFile: 5, Durable: 5}, true},
	} {
		now := time.Unix(1, 0)
		isr := NewISR(1, Decided{Assignment: Assignment{Replicas: []int32{1, 2}, ISR: []int32{1}}}, now)
		if _, err := isr.RecordFetch(now, 2, AnyBrokerEpoch, c.positions, 5); err != nil {
			t.Fatal(err)
		}
		view := View{Now: now, Lag: time.Second, LeaderEnd: 5, EpochStart: 5, High: 3, Durable: c.durable, Peers: []Peer{{ID: 2, Active: true}}}
		if _, joins := isr.Propose(view); joins != c.joins {
			t.Errorf("%+v: joins is %t", c, joins)
		}
	}
}
