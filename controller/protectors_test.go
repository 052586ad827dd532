package controller

import (
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// propose sends the leader's AlterPartition.
func (o *outage) propose(isr []int32, protectors ...int32) {
	p := o.state()
	row := AlterPartitionRow{ID: outagePartition, LeaderEpoch: p.LeaderEpoch, PartitionEpoch: p.PartitionEpoch, Protectors: protectors}
	for _, id := range isr {
		row.ISR = append(row.ISR, ISRMember{id, -1})
	}
	o.do(AlterPartition{BrokerID: p.Leader, BrokerEpoch: o.epoch(p.Leader), Partitions: []AlterPartitionRow{row}})
}

func newProtected(t *testing.T, defaults Defaults) *outage {
	o := newOutage(t, defaults)
	o.propose(o.state().ISR, 1, 2, 3)
	return o
}

func (o *outage) moveTo(replicas ...int32) {
	o.do(AlterReassignments{Partitions: []Reassignment{{Topic: "t", Replicas: replicas}}})
}

func (o *outage) wantBrokers(name string, got []int32, want ...int32) {
	o.t.Helper()
	if !slices.Equal(got, want) {
		o.t.Fatalf("%s %v, want %v", name, got, want)
	}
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
				o := newProtected(t, defaults)
				o.fence(failed...)
				o.newController()
				for _, id := range boot[:2] {
					o.startUnclean(id)
					o.startClean(id) // that proves nothing
				}
				o.fence(boot[2])
				for range 2 {
					o.wait(time.Hour)
					o.report(boot[0], shortLog)
					o.report(boot[1], shortLog)
				}
				o.wantLeader(NoLeader)
				o.startUnclean(boot[2])
				o.report(boot[2], longLog)
				o.wantLeader(boot[2])
				o.wantPossibleLoss(longLog.End)
			}
		}
	}
}

func TestClearedProtectorsAreNotAwaited(t *testing.T) {
	o := newProtected(t, minISR2)
	o.fence(3)
	o.propose(o.state().ISR)
	o.fence(2, 1)
	o.startUnclean(1, 2)
	o.report(1, shortLog)
	o.report(2, longLog)
	o.wantLeader(2)
	o.wantPossibleLoss(0)
}

func TestCandidateThatIsNoProtectorNeedsNone(t *testing.T) {
	o := newProtected(t, minISR2)
	o.start(4, PreviousRun{})
	o.moveTo(1, 2, 3, 4)
	o.propose([]int32{1, 4}, 1, 2, 3)
	o.fence(2, 3, 4, 1)
	o.startUnclean(1, 4)
	o.report(1, shortLog)
	o.report(4, longLog)
	o.wantLeader(4)
	o.wantPossibleLoss(0)
}

func TestWinnerOfAComparisonBecomesAProtector(t *testing.T) {
	o := newProtected(t, minISR2)
	o.start(4, PreviousRun{})
	o.moveTo(1, 2, 3, 4)
	o.fence(3, 2, 1)
	o.startUnclean(1, 2, 3)
	o.report(4, longLog)
	for id := range int32(3) {
		o.report(id+1, shortLog)
	}
	o.wantLeader(4)
	o.wantBrokers("protectors", o.state().Protectors, 1, 2, 3, 4)
}

func TestOnlyTheLeaderRemovesProtectors(t *testing.T) {
	for name, change := range map[string]func(*outage){
		"fencing":      func(o *outage) { o.fence(3) },
		"shutdown":     func(o *outage) { o.do(BrokerHeartbeat{ID: 3, Epoch: o.epoch(3), WantShutdown: true}) },
		"registration": func(o *outage) { o.startUnclean(1) },
		"offline log":  func(o *outage) { o.report(1) },
		"corruption": func(o *outage) {
			o.do(ReplicasCorrupted{BrokerID: 3, BrokerEpoch: o.epoch(3), Partitions: []kafkaproto.TopicPartition{outagePartition}})
		},
		"reassignment":             func(o *outage) { o.moveTo(1, 2) },
		"reassignment and fencing": func(o *outage) { o.moveTo(1, 2); o.fence(3) },
		"cancellation":             func(o *outage) { o.moveTo(1); o.moveTo() },
	} {
		t.Run(name, func(t *testing.T) {
			o := newProtected(t, minISR2)
			change(o)
			o.wantBrokers("protectors", o.state().Protectors, 1, 2, 3)
			o.wantBrokers("replicas", o.state().Replicas, 1, 2, 3)
			targets := o.state().Targets()
			o.propose(o.state().ISR)
			o.wantBrokers("protectors", o.state().Protectors)
			o.wantBrokers("replicas", o.state().Replicas, targets...)
		})
	}
}

func TestNewProtectorsAreTheISROfAPartitionThatIsNotMoving(t *testing.T) {
	o := newOutage(t, minISR2)
	o.start(4, PreviousRun{})
	o.propose(o.state().ISR, 1, 2, 4)
	o.moveTo(1, 2, 4)
	o.propose(o.state().ISR, 1, 2, 3)
	o.wantBrokers("protectors", o.state().Protectors)
}

func TestFormerProtectorLeavesTheELR(t *testing.T) {
	o := newProtected(t, minISR2)
	o.fence(3, 2)
	o.propose(o.state().ISR, 1, 2, 3)
	o.wantBrokers("ELR", o.state().ELR, 2)
	o.propose(o.state().ISR)
	o.wantBrokers("ELR", o.state().ELR)
}

func TestOperatorEndsTheWaitForALostBroker(t *testing.T) {
	for _, command := range []Command{ElectLeaders{Unclean: true}, UnregisterBroker{ID: 3}} {
		o := newProtected(t, minISR2)
		o.fence(3, 2, 1)
		o.startUnclean(1)
		o.startUnclean(2)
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
		"after a kill": {LogReport{Start: 100, End: 100}, LogReport{End: 200, HighWatermark: 99, Epochs: []EpochEnd{longLog}}, 3},
	} {
		t.Run(name, func(t *testing.T) {
			o := newProtected(t, minISR2)
			o.fence(3, 2, 1)
			o.startUnclean(1)
			o.startUnclean(2)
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

func TestStoredFormOfAPossibleLoss(t *testing.T) {
	pin(t, possibleLossField.withKey("4"), PossibleLoss{At: time.UnixMilli(5).UTC(), From: 6, Cause: LossHandover}, "127 4=5 6 handover")
	if got := possibleLossField.decode("5 6"); got != (PossibleLoss{At: time.UnixMilli(5).UTC(), From: 6, Cause: LossUnsynced}) {
		t.Errorf("a record of release 0.7.0 is read as %+v", got)
	}
}

func TestUnreadableProtectorIsAwaited(t *testing.T) {
	for name, c := range map[string]struct {
		directory byte
		log       LogReport
		leader    int32
	}{
		"not mounted":           {9, LogReport{}, NoLeader},
		"corrupt and longer":    {3, LogReport{Unusable: true, End: 200, Epochs: []EpochEnd{longLog}}, NoLeader},
		"corrupt and no longer": {3, LogReport{Unusable: true, End: 100, Epochs: []EpochEnd{shortLog}}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			o := newProtected(t, minISR2)
			o.fence(3, 2, 1)
			o.startUnclean(1, 2)
			o.do(RegisterBroker{ID: 3, Incarnation: [16]byte{99}, Directories: [][16]byte{{c.directory}}, Clean: true, Previous: &PreviousRun{}})
			c.log.ID = outagePartition
			c.log.LeaderEpoch = o.state().LeaderEpoch
			o.do(ReportLogs{BrokerID: 3, BrokerEpoch: o.epoch(3), Logs: []LogReport{c.log}})
			o.report(1, shortLog)
			o.report(2, shortLog)
			o.wantLeader(c.leader)
			o.do(ElectLeaders{Unclean: true})
			o.wantLeader(1)
		})
	}
}

// startUnmounted registers broker 3 with another directory.
func (o *outage) startUnmounted() {
	o.starts++
	o.do(RegisterBroker{ID: 3, Incarnation: [16]byte{o.starts}, Directories: [][16]byte{{9}}, Clean: true, Previous: &PreviousRun{}})
	o.do(UnfenceBroker{ID: 3, Epoch: o.epoch(3)})
}

func (o *outage) reportLog(id int32, l LogReport) {
	l.ID, l.LeaderEpoch = outagePartition, o.state().LeaderEpoch
	o.do(ReportLogs{BrokerID: id, BrokerEpoch: o.epoch(id), Logs: []LogReport{l}})
}

func TestProtectorWhoseDiskIsAbsentBeforeTheOthersAreFencedIsAwaited(t *testing.T) {
	for _, rejoins := range []bool{false, true} {
		o := newProtected(t, minISR2)
		o.fence(3)
		o.startUnmounted()
		if rejoins {
			o.propose([]int32{1, 2, 3}, 1, 2, 3)
		}
		o.fence(3)
		o.startUnmounted()
		o.fence(2, 1)
		o.startUnclean(1, 2)
		o.reportLog(3, LogReport{})
		o.report(1, shortLog)
		o.report(2, shortLog)
		if rejoins {
			o.wantLeader(1)
			continue
		}
		o.wantLeader(NoLeader)
		o.fence(3)
		o.startUnclean(3)
		o.report(3, longLog)
		o.wantLeader(3)
	}
}

func TestForcedElectionAvoidsACorruptProtector(t *testing.T) {
	o := newProtected(t, minISR2)
	o.fence(3, 2, 1)
	o.startUnclean(1, 2, 3)
	o.reportLog(1, LogReport{Unusable: true, End: 200, Epochs: []EpochEnd{longLog}})
	o.report(2, shortLog)
	o.report(3, shortLog)
	o.wantLeader(NoLeader)
	o.do(ElectLeaders{Unclean: true})
	o.wantLeader(2)
}

func TestAnExpiredLogDoesNotHideADivergence(t *testing.T) {
	o := newProtected(t, minISR2)
	o.fence(3, 2, 1)
	o.startUnclean(1, 2)
	o.startClean(3)
	o.reportLog(1, LogReport{Start: 100, End: 100})
	o.reportLog(2, LogReport{Start: 50, End: 100, Epochs: []EpochEnd{{1, 100}}})
	o.report(3, longLog)
	if leader := o.state().Leader; leader != 1 && leader != 2 {
		t.Errorf("the leader is %d", leader)
	}
}
