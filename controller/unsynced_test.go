package controller

import (
	"testing"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// startUnsynced starts a broker that has crashed while it relied on others.
func (o *outage) startUnsynced(id int32, reliedOn ...int32) {
	o.starts++
	o.do(RegisterBroker{
		ID: id, Incarnation: [16]byte{o.starts}, Directories: [][16]byte{{byte(id)}}, Clean: true, Previous: &PreviousRun{Epoch: o.epoch(id)},
		Unsynced: Unsynced{Topics: []kafkaproto.TopicID{outagePartition.Topic}, Brokers: reliedOn},
	})
	o.do(UnfenceBroker{ID: id, Epoch: o.epoch(id)})
}

// wantPossibleLoss takes 0 for none.
func (o *outage) wantPossibleLoss(from kafkaproto.Offset) {
	o.t.Helper()
	if got := (UnprovenReplicas{o.image}).PossibleLosses(outagePartition.Topic)[0]; got.From != from {
		o.t.Fatalf("possible loss %+v, want one from offset %d", got, from)
	}
}

func TestUnsyncedReplicasWaitForTheOnlyCompleteLog(t *testing.T) {
	orders := [][]int32{{1, 2, 3}, {1, 3, 2}, {2, 1, 3}, {2, 3, 1}, {3, 1, 2}, {3, 2, 1}}
	for _, defaults := range []Defaults{minISR1, minISR2, {MinInSyncReplicas: 2, TrustCrashedReplicas: true}} {
		for _, failed := range append(orders, nil) {
			for _, boot := range orders {
				o := newOutage(t, defaults)
				o.fence(failed...)
				o.newController()
				for _, id := range boot[:2] {
					o.startUnsynced(id, without(boot, id)...)
					o.startUnclean(id) // its note is gone by now
				}
				o.fence(boot[2])
				for range 2 {
					o.wait(time.Hour)
					o.report(boot[0], shortLog)
					o.report(boot[1], shortLog)
				}
				o.wantLeader(NoLeader)
				o.startUnsynced(boot[2], boot[:2]...)
				o.report(boot[2], longLog)
				o.wantLeader(boot[2])
				o.wantPossibleLoss(longLog.End)
			}
		}
	}
}

func TestUnsyncedReplicaNeedsNoAbsentBroker(t *testing.T) {
	for name, start := range map[string]func(*outage){
		"another candidate had synced": func(o *outage) { o.startUnsynced(1, 2, 3); o.startUnclean(2) },
		"none has relied on it":        func(o *outage) { o.startUnsynced(1, 2, 7); o.startUnsynced(2, 1, 7) },
	} {
		t.Run(name, func(t *testing.T) {
			o := newOutage(t, minISR2)
			o.fence(3, 2, 1)
			start(o)
			o.report(1, shortLog)
			o.report(2, longLog)
			o.wantLeader(2)
			o.wantPossibleLoss(0)
		})
	}
}

func TestOperatorEndsTheWaitForALostBroker(t *testing.T) {
	for _, command := range []Command{ElectLeaders{Unclean: true}, UnregisterBroker{ID: 3}} {
		o := newOutage(t, minISR2)
		o.fence(3, 2, 1)
		o.startUnsynced(1, 2, 3)
		o.startUnsynced(2, 1, 3)
		o.report(1, shortLog)
		o.report(2, longLog)
		o.wantLeader(NoLeader)
		o.do(command)
		o.report(1, shortLog)
		o.wantLeader(2)
	}
}

func TestRetentionDoesNotDisqualifyTheLogWithTheLastRecords(t *testing.T) {
	for name, c := range map[string]struct {
		candidates, other LogReport
		leader            int32
	}{
		"same history": {LogReport{Start: 50, End: 100, Epochs: []EpochEnd{shortLog}}, LogReport{End: 200, Epochs: []EpochEnd{longLog}}, 3},
		"diverged":     {LogReport{Start: 50, End: 100, Epochs: []EpochEnd{{1, 100}}}, LogReport{End: 200, Epochs: []EpochEnd{longLog}}, 1},
		"all expired":  {LogReport{Start: 100, End: 100}, LogReport{End: 200, HighWatermark: 100, Epochs: []EpochEnd{longLog}}, 3},
		"uncommitted":  {LogReport{Start: 100, End: 100}, LogReport{End: 200, HighWatermark: 99, Epochs: []EpochEnd{longLog}}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			o := newOutage(t, minISR2)
			o.fence(3, 2, 1)
			o.startUnsynced(1, 2, 3)
			o.startUnsynced(2, 1, 3)
			o.startClean(3)
			for id, l := range map[int32]LogReport{1: c.candidates, 2: c.candidates, 3: c.other} {
				l.ID = outagePartition
				l.LeaderEpoch = o.state().LeaderEpoch
				o.do(ReportLogs{BrokerID: id, BrokerEpoch: o.epoch(id), Logs: []LogReport{l}})
			}
			o.wantLeader(c.leader)
		})
	}
}

func TestStoredFormsOfUnsyncedReplicas(t *testing.T) {
	pin(t, replicaMarkField, Unsynced{Brokers: []int32{2, 3, 4}}.mark(&Partition{Replicas: []int32{1, 2, 3}}, markUnclean), "115 =unsynced 2 3")
	pin(t, possibleLossField.withKey("4"), PossibleLoss{At: time.UnixMilli(5).UTC(), From: 6}, "127 4=5 6")
}
