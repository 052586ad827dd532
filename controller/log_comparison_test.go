package controller

import (
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// outage drives a controller with one partition, whose replicas are brokers 1, 2 and 3 by default.
type outage struct {
	t *testing.T
	*script
	starts byte
}

var outagePartition = kafkaproto.TopicPartition{Topic: kafkaproto.TopicID{1}}

func newOutage(t *testing.T, defaults Defaults, replicas ...int32) *outage {
	o := &outage{t: t, script: newScript()}
	o.machine.defaults = defaults
	o.do(CreateCluster{ID: [16]byte{1}})
	for id := range int32(3) {
		o.start(id+1, PreviousRun{})
	}
	if replicas == nil {
		replicas = []int32{1, 2, 3}
	}
	topic := CreateTopic{Name: "t", NumPartitions: -1, ReplicationFactor: -1, Assignments: []Assignment{{Brokers: replicas}}}
	o.do(CreateTopics{Topics: []CreateTopic{topic}, IDs: []kafkaproto.TopicID{outagePartition.Topic}})
	return o
}

func (o *outage) do(c Command) { o.t.Logf("%T%+v\n%s", c, c, o.step(o.t, c)) }

func (o *outage) epoch(id int32) int64 {
	b, _ := o.image.Broker(id)
	return b.Epoch
}

func (o *outage) state() *Partition {
	p, _ := o.image.Partition(outagePartition)
	return p
}

func (o *outage) start(id int32, previous PreviousRun) {
	o.starts++
	o.do(RegisterBroker{ID: id, Incarnation: [16]byte{o.starts}, Directories: [][16]byte{{byte(id)}}, Clean: true, Previous: &previous})
	o.do(UnfenceBroker{ID: id, Epoch: o.epoch(id)})
}

func (o *outage) startUnclean(ids ...int32) {
	for _, id := range ids {
		o.start(id, PreviousRun{Epoch: o.epoch(id)})
	}
}

func (o *outage) startClean(id int32) { o.start(id, PreviousRun{o.epoch(id), true}) }

func (o *outage) fence(ids ...int32) {
	for _, id := range ids {
		o.do(FenceBroker{ID: id, Epoch: o.epoch(id)})
	}
}

func (o *outage) newController() {
	o.machine = NewMachine(o.image, o.machine.defaults)
	o.do(TakeOver{})
}

// wait lets time pass in which the unfenced brokers send heartbeats.
func (o *outage) wait(d time.Duration) {
	o.now = o.now.Add(d)
	for b := range o.image.Brokers() {
		if !b.Fenced {
			o.do(BrokerHeartbeat{ID: b.ID, Epoch: b.Epoch})
		}
	}
}

// report describes a log, or an offline one if there are no epochs.
func (o *outage) report(id int32, epochs ...EpochEnd) {
	l := LogReport{ID: outagePartition, LeaderEpoch: o.state().LeaderEpoch, Epochs: epochs, Unusable: len(epochs) == 0}
	if !l.Unusable {
		l.End = epochs[0].End
	}
	o.do(ReportLogs{BrokerID: id, BrokerEpoch: o.epoch(id), Logs: []LogReport{l}})
}

func (o *outage) wantLeader(id int32) {
	o.t.Helper()
	if p := o.state(); p.Leader != id {
		o.t.Fatalf("want leader %d: %s", id, partition(p))
	}
}

func (o *outage) wantNoMarks() {
	o.t.Helper()
	if names := slices.Collect(o.image.ConfigNames(replicaMarksConfig)); len(names) > 0 {
		o.t.Fatalf("brokers %v have marks", names)
	}
}

var (
	minISR1 = Defaults{MinInSyncReplicas: 1}
	minISR2 = Defaults{MinInSyncReplicas: 2}

	shortLog = EpochEnd{0, 100}
	longLog  = EpochEnd{0, 200}
)

func TestSingleCrashNeedsNoComparison(t *testing.T) {
	o := newOutage(t, minISR2)
	o.startUnclean(1)
	o.wantLeader(2)
	o.wantNoMarks()

	o = newOutage(t, minISR2, 1)
	o.startUnclean(1)
	o.wantLeader(1)
	o.wantNoMarks()
}

func TestUnprovenReplicaWaitsForAnotherCandidate(t *testing.T) {
	for name, end := range map[string]func(*outage){
		"clean candidate": func(o *outage) {
			o.startClean(2)
			o.wantLeader(2)
		},
		"longer log": func(o *outage) {
			o.startUnclean(2)
			o.report(2, longLog)
			o.wantLeader(2)
			p := o.state()
			o.do(AlterPartition{2, o.epoch(2), []AlterPartitionRow{{outagePartition, p.LeaderEpoch, p.PartitionEpoch, []ISRMember{{2, -1}, {1, -1}}, nil}}})
			o.wantNoMarks()
		},
		"unclean election": func(o *outage) {
			o.do(ElectLeaders{Unclean: true})
			o.wantLeader(3)
			o.wantNoMarks()
		},
		"deletion": func(o *outage) {
			o.do(DeleteTopics{Topics: []DeleteTopic{{Name: "t"}}})
			o.wantNoMarks()
		},
	} {
		t.Run(name, func(t *testing.T) {
			o := newOutage(t, minISR2)
			o.fence(3, 2, 1)
			o.startUnclean(1, 3)
			o.startClean(1) // the replica stays unproven
			o.newController()
			for range 2 {
				o.wait(time.Hour)
				o.report(1, shortLog)
				o.report(3, EpochEnd{0, 150})
			}
			o.do(ElectLeaders{})
			o.wantLeader(NoLeader)
			end(o)
			if len(o.machine.reports) > 0 {
				t.Errorf("reports are kept: %v", o.machine.reports)
			}
		})
	}
}

func TestTwoOfThreeReplicasSufficeAfterAPowerFailure(t *testing.T) {
	for _, longest := range []int32{1, 2} {
		o := newOutage(t, minISR2)
		o.newController()
		o.startUnclean(1, 2)
		o.fence(3)
		o.report(3-longest, shortLog)
		o.wantLeader(NoLeader)
		o.report(longest, longLog)
		o.wantLeader(longest)
	}
}

func TestSoleCandidateYieldsOnlyToALogThatContainsItsOwn(t *testing.T) {
	for name, c := range map[string]struct {
		own, other []EpochEnd
		leader     int32
	}{
		"equal":       {[]EpochEnd{shortLog}, []EpochEnd{shortLog}, 1},
		"longer":      {[]EpochEnd{shortLog}, []EpochEnd{longLog}, 2},
		"later epoch": {[]EpochEnd{shortLog}, []EpochEnd{{1, 200}, shortLog}, 2},
		"diverged":    {[]EpochEnd{shortLog}, []EpochEnd{{1, 200}, {0, 99}}, 1},
	} {
		for elr := range int16(2) {
			t.Run(name, func(t *testing.T) {
				o := newOutage(t, minISR1)
				o.commit(t, []Event{&FeatureChanged{Name: EligibleReplicas, Level: elr, Epoch: 100}})
				o.fence(3, 2, 1)
				o.startUnclean(1, 2)
				o.report(1, c.own...)
				o.do(ElectLeaders{})
				o.wantLeader(NoLeader)
				o.report(2, c.other...)
				o.wantLeader(c.leader)
				o.wantNoMarks()
			})
		}
	}
}

func TestSoleCandidateWaitsOnlyBriefly(t *testing.T) {
	for name, cause := range map[string]func(*outage){
		"cold start":               (*outage).newController,
		"broker of an old release": func(o *outage) { o.startClean(2) },
	} {
		t.Run(name, func(t *testing.T) {
			o := newOutage(t, minISR1)
			o.fence(3, 2, 1)
			cause(o)
			o.startUnclean(1)
			o.report(1, shortLog)
			o.wantLeader(NoLeader)
			o.wait(max(coldStartWait, defaultSessionTimeout))
			o.report(1, shortLog)
			o.wantLeader(1)
		})
	}
}

func TestStaleCandidateWaitsForAllReplicas(t *testing.T) {
	o := newOutage(t, minISR1)
	o.fence(3, 2)
	snapshot := PreviousRun{o.epoch(1), true}
	o.startClean(1)
	o.wantLeader(1)
	o.start(1, snapshot)
	o.startClean(2)
	for range 2 {
		o.wait(time.Hour)
		o.report(1, shortLog)
		o.report(2, shortLog)
	}
	o.wantLeader(NoLeader)
	o.startClean(3)
	o.report(3, longLog)
	o.wantLeader(3)
}

func TestUncleanElectionConfigComparesOnlyRunningReplicas(t *testing.T) {
	o := newOutage(t, Defaults{MinInSyncReplicas: 2, UncleanElection: true})
	o.fence(1, 2, 3)
	o.startUnclean(3, 1)
	o.report(1, shortLog)
	o.wantLeader(NoLeader)
	o.report(3, longLog)
	o.wantLeader(3)
}

// A leader that is paused for a snapshot has uncommitted records, which it truncates after the failover. No later log contains them.
func TestSnapshotWithATruncatedTailDoesNotLead(t *testing.T) {
	intact := []EpochEnd{{1, 200}, {0, 99}}
	t.Run("witness", func(t *testing.T) {
		o := newOutage(t, minISR2)
		o.newController()
		o.startUnclean(1, 2)
		o.fence(3)
		o.report(2, shortLog)
		o.report(1, intact...)
		o.wantLeader(1)
	})
	for name, c := range map[string]struct {
		restarts      int // each begins a leader epoch
		highWatermark kafkaproto.Offset
		leader        int32
	}{
		"records of the last leader": {1, 0, 2},
		"committed records":          {2, 100, 2},
		"uncommitted records":        {2, 99, 1},
	} {
		t.Run(name, func(t *testing.T) {
			o := newOutage(t, minISR1)
			o.fence(3, 2)
			for range c.restarts {
				o.startClean(1)
			}
			o.startUnclean(1, 2)
			o.report(1, shortLog)
			l := LogReport{ID: outagePartition, LeaderEpoch: o.state().LeaderEpoch, End: 200, HighWatermark: c.highWatermark, Epochs: intact}
			o.do(ReportLogs{BrokerID: 2, BrokerEpoch: o.epoch(2), Logs: []LogReport{l}})
			o.wantLeader(c.leader)
		})
	}
}

func TestTwoOfThreeReplicasSufficeAfterAnyRestarts(t *testing.T) {
	for name, start := range map[string]func(*outage){
		"second crash":   func(o *outage) { o.startUnclean(1, 1) },
		"clean shutdown": func(o *outage) { o.startClean(1) },
	} {
		t.Run(name, func(t *testing.T) {
			o := newOutage(t, minISR2)
			o.newController()
			start(o)
			for range 2 { // the second time, the leader crashes before its follower is in sync
				o.startUnclean(2)
				o.fence(3)
				o.report(1, longLog)
				o.report(2, longLog)
				o.wantLeader(2)
				o.wait(time.Second)
				o.startUnclean(1)
			}
		})
	}
}

func TestWitnessExpiresWhenRecordsCanBeCommittedWithoutIt(t *testing.T) {
	o := newOutage(t, minISR2)
	o.newController()
	o.startUnclean(1)
	o.wait(time.Second)
	o.commit(t, o.machine.Step(o.now, Input{Timer: sessionKey}).Records)
	o.wantNoMarks()
}
