package controller

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

func (o *outage) reportOffline(id int32) { o.report(id) }

func (o *outage) reportCorrupt(id int32, last EpochEnd) {
	l := LogReport{ID: outagePartition, LeaderEpoch: o.state().LeaderEpoch, Unusable: true, End: last.End, Epochs: []EpochEnd{last}}
	o.do(ReportLogs{BrokerID: id, BrokerEpoch: o.epoch(id), Logs: []LogReport{l}})
}

// startWith starts a broker on the given directories. It has shut down cleanly, but is missing records unless clean is set.
func (o *outage) startWith(id int32, clean bool, directories ...[16]byte) {
	o.starts++
	o.do(RegisterBroker{ID: id, Incarnation: [16]byte{o.starts}, Directories: directories, Clean: clean, Previous: &PreviousRun{o.epoch(id), true}})
	o.do(UnfenceBroker{ID: id, Epoch: o.epoch(id)})
}

func TestLastInSyncReplicaGoesOffline(t *testing.T) {
	followersReturn := func(o *outage) {
		o.startClean(2)
		o.startClean(3)
		o.report(2, shortLog)
		o.report(3, longLog)
		o.reportOffline(1)
	}
	for name, end := range map[string]func(*outage){
		"unclean election": func(o *outage) {
			followersReturn(o)
			o.do(ElectLeaders{})
			o.wantLeader(NoLeader)
			o.do(ElectLeaders{Unclean: true})
			o.wantLeader(3)
			o.wantNoMarks()
		},
		"unclean election by config": func(o *outage) {
			o.machine.defaults.UncleanElection = true
			o.reportOffline(1)
			o.do(ElectLeaders{Unclean: true})
			o.wantLeader(NoLeader)
			o.startClean(2)
			o.wantLeader(2)
		},
		"new controller": func(o *outage) {
			followersReturn(o)
			o.newController()
			o.wait(time.Second)
			o.do(ElectLeaders{Unclean: true})
			o.wantLeader(NoLeader)
			o.report(2, shortLog)
			o.report(3, longLog)
			o.reportOffline(1)
			o.do(ElectLeaders{Unclean: true})
			o.wantLeader(3)
		},
		"fenced and unfenced": func(o *outage) {
			o.fence(1)
			o.do(UnfenceBroker{ID: 1, Epoch: o.epoch(1)})
			o.wantLeader(NoLeader)
		},
		"directory returns after a restart without it": func(o *outage) {
			o.startWith(1, false, [16]byte{1})
			o.wait(time.Hour)
			o.reportOffline(1)
			o.wantLeader(NoLeader)
			o.startUnclean(1)
			o.report(1, longLog)
			o.wantLeader(1)
			o.wantNoMarks()
		},
		"corrupt records are discarded": func(o *outage) {
			o.start(1, PreviousRun{Epoch: -1})
			o.wait(time.Hour)
			o.report(1, EpochEnd{0, 50})
			o.wantLeader(NoLeader)
			o.startClean(2)
			o.startClean(3)
			o.report(2, shortLog)
			o.report(3, longLog)
			o.wantLeader(3)
		},
	} {
		for elr := range int16(2) {
			t.Run(fmt.Sprintf("%s, ELR level %d", name, elr), func(t *testing.T) {
				o := newOutage(t, minISR1)
				o.commit(t, []Event{&FeatureChanged{Name: EligibleReplicas, Level: elr, Epoch: 100}})
				o.fence(3)
				o.wait(time.Second)
				o.fence(2)
				o.wantLeader(1)
				o.reportOffline(1)
				o.wantLeader(NoLeader)
				o.reportOffline(1)
				end(o)
			})
		}
	}
}

func TestOfflineLeaderIsReplacedCleanlyWherePossible(t *testing.T) {
	o := newOutage(t, minISR2)
	late := ReportLogs{BrokerID: 1, BrokerEpoch: o.epoch(1), Logs: []LogReport{{ID: outagePartition, Unusable: true}}}
	o.do(late)
	o.wantLeader(2)
	o.wantNoMarks()
	before := o.state().PartitionEpoch
	if o.do(late); o.state().PartitionEpoch != before {
		t.Errorf("a duplicate has changed the partition: %s", partition(o.state()))
	}

	o.fence(3)
	o.reportOffline(2)
	o.wantLeader(NoLeader)
	o.reportOffline(2)
	o.startClean(3) // from the ELR
	o.wantLeader(3)
}

func TestOfflineCandidateIsAwaitedLikeAStoppedBroker(t *testing.T) {
	o := newOutage(t, minISR2)
	o.fence(3, 2)
	o.reportOffline(1)
	o.reportOffline(1)
	o.startUnclean(2)
	o.wait(time.Hour)
	o.report(2, shortLog)
	o.do(ReplicasCorrupted{BrokerID: 1, BrokerEpoch: o.epoch(1), Partitions: []kafkaproto.TopicPartition{outagePartition}})
	o.wantLeader(NoLeader)
	if !slices.Contains(o.state().ELR, 1) {
		t.Errorf("the offline replica is no longer eligible: %s", partition(o.state()))
	}
	o.machine.defaults.TrustCrashedReplicas = true
	o.report(2, shortLog)
	o.wantLeader(2)
}

func TestOnlyReplicaGoesOffline(t *testing.T) {
	o := newOutage(t, Defaults{MinInSyncReplicas: 1, UncleanElection: true}, 1)
	o.reportOffline(1)
	o.reportOffline(1)
	o.do(ElectLeaders{Unclean: true})
	o.wantLeader(NoLeader)
	o.startUnclean(1)
	o.wantLeader(1)
	o.wantNoMarks()
}

func TestLastEligibleReplicaKeepsItsClaimWhileItsDirectoryIsMissing(t *testing.T) {
	o := newOutage(t, minISR2)
	o.fence(3, 2, 1)
	o.startWith(1, true, [16]byte{9}) // the last leader has lost its disk
	o.startWith(2, false, [16]byte{2})
	o.reportOffline(2)
	o.wantLeader(NoLeader)
	o.startUnclean(2)
	o.do(ReportLogs{BrokerID: 1, BrokerEpoch: o.epoch(1), Logs: []LogReport{{ID: outagePartition, LeaderEpoch: o.state().LeaderEpoch}}})
	o.wait(time.Hour)
	o.report(2, longLog)
	o.wantLeader(NoLeader) // the missing disk may have the records that broker 2 had not synced
	o.do(ElectLeaders{Unclean: true})
	o.wantLeader(2)
}

func TestCorruptLogLeadsOnlyIfItIsTheLongest(t *testing.T) {
	for name, c := range map[string]struct {
		other  EpochEnd
		leader int32
	}{
		"shorter": {EpochEnd{0, 50}, 1},
		"equal":   {shortLog, 2},
		"longer":  {longLog, 2},
	} {
		t.Run(name, func(t *testing.T) {
			o := newOutage(t, minISR1)
			o.fence(3, 2, 1)
			o.startUnclean(1, 2)
			o.reportCorrupt(1, shortLog)
			o.report(2, c.other)
			o.wantLeader(c.leader)
		})
	}
}

func TestUncleanElectionFindsRecordsOnAPartlyReturnedBroker(t *testing.T) {
	o := newOutage(t, minISR1)
	o.fence(3, 2)
	o.startWith(1, true, [16]byte{1}, [16]byte{11})
	o.fence(1)
	o.startWith(1, true, [16]byte{8}, [16]byte{9})
	o.startWith(1, false, [16]byte{1}, [16]byte{9})
	o.startClean(2)
	o.report(1, longLog)
	o.report(2, shortLog)
	o.wantLeader(NoLeader)
	o.do(ElectLeaders{Unclean: true})
	o.wantLeader(1)
}
