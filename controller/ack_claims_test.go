package controller

import (
	"testing"
	"time"

	"github.com/streambus/streambus/internal/minisr"
	"github.com/streambus/streambus/kafkaproto"
)

// claimSite has brokers that open claims, and no claim yet.
func claimSite(t *testing.T, replicas ...int32) *site {
	s := newSite(t, returnsInTime, true, replicas...)
	s.listClaimsFeature()
	return s
}

func (s *site) listClaimsFeature() {
	for _, id := range s.replicas {
		b, _ := s.machine.Image().Broker(id)
		upgraded := *b
		upgraded.Features = s.machine.Image().FeaturesToRegister()
		s.replay([]Event{&BrokerRegistered{Broker: upgraded}})
	}
}

// upgrade starts a broker of this release after a clean shutdown.
func (s *site) upgrade(id int32) {
	s.startAs(id, RegisterBroker{Clean: true, Features: s.machine.Image().FeaturesToRegister(), Previous: &PreviousRun{Epoch: s.epoch(id), CleanShutdown: true}})
}

func (s *site) updateClaim(id int32, change ClaimChange, offset kafkaproto.Offset) {
	s.do(UpdateClaims{id, s.epoch(id), []ClaimUpdate{{ID: outagePartition, LeaderEpoch: s.state().LeaderEpoch, Change: change, Offset: offset}}})
}

func (s *site) wantLoss(cause LossCause, from kafkaproto.Offset) {
	s.t.Helper()
	if l := (UnprovenReplicas{s.machine.Image()}).PossibleLosses(outagePartition.Topic)[0]; l.Cause != cause || l.From != from {
		s.t.Fatalf("want the possible loss %q from %d, got %+v", cause, from, l)
	}
}

// strand elects the follower of a site with two replicas, after the wait for a leader with a claim.
func (s *site) strand(leader, follower int32) {
	s.t.Helper()
	s.shutDown(follower)
	s.updateClaim(leader, ClaimOpened, 0)
	s.shutDown(leader)
	s.upgrade(follower)
	s.run(returnsInTime.ReturnWait - time.Second)
	s.wantLeader(NoLeader)
	s.run(2 * time.Second)
	s.wantLeader(follower)
}

func TestNoElectionWaitsWithoutAClaim(t *testing.T) {
	for name, write := range map[string]func(*site){
		"only acks=all": func(*site) {},
		"closed": func(s *site) {
			s.updateClaim(1, ClaimOpened, 0)
			s.updateClaim(1, ClaimKept, 0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := claimSite(t, 1, 2)
			write(s)
			s.shutDown(2, 1)
			s.upgrade(2)
			s.wantLeader(2)
			s.wantLoss("", 0)
		})
	}
}

func TestFollowerThatKeptRunningWaitsForAClaim(t *testing.T) {
	s := claimSite(t, 1, 2)
	s.kill(2) // it is only frozen
	s.updateClaim(1, ClaimOpened, 0)
	s.ends[1] = 200
	s.shutDown(1)
	s.running[2] = true
	s.run(5 * time.Second)
	s.wantLeader(NoLeader)
	s.upgrade(1)
	s.wantLeader(1)
	s.wantLoss("", 0)
}

func TestClaimDelaysNoFailover(t *testing.T) {
	for name, killed := range map[string][]int32{"one": {1}, "two at once, which suspends the partition": {1, 2}} {
		t.Run(name, func(t *testing.T) {
			s := claimSite(t, 1, 2, 3)
			s.do(ChangeConfigs{Resources: []ChangeConfig{{Kind: TopicConfig, Name: "t", Set: map[string]*string{minisr.Key: new("1")}}}})
			s.updateClaim(1, ClaimOpened, 0)
			s.pass(siteTick)
			for _, id := range killed {
				s.running[id] = false
				s.pass(time.Millisecond)
				s.do(FenceBroker{ID: id, Epoch: s.epoch(id)})
			}
			s.run(siteTick)
			s.wantLeader(int32(len(killed) + 1))
			s.wantLoss("", 0)
			s.start(1)
			s.updateClaim(1, ClaimTruncated, 90)
			s.wantLoss(LossHandover, 90)
		})
	}
}

func TestReturnOfTheLastLeaderSettlesTheReport(t *testing.T) {
	for name, c := range map[string]struct {
		powerFailure bool
		change       ClaimChange
		offset       kafkaproto.Offset
		cause        LossCause
		from         kafkaproto.Offset
	}{
		"nothing to truncate":               {change: ClaimKept},
		"it diverges below the elected end": {change: ClaimTruncated, offset: 80, cause: LossHandover, from: 80},
		"expired, but no longer":            {change: ClaimUnverified, offset: 100},
		"expired, and longer":               {change: ClaimUnverified, offset: 101, cause: LossHandover, from: 100},
		"it may have lost them itself":      {powerFailure: true, change: ClaimKept, cause: LossHandover, from: 100},
	} {
		t.Run(name, func(t *testing.T) {
			s := claimSite(t, 1, 2)
			s.strand(1, 2)
			s.wantLoss(LossHandover, 100)
			s.startAs(1, RegisterBroker{
				Clean: true, AllUnflushed: c.powerFailure, Features: s.machine.Image().FeaturesToRegister(), Previous: &PreviousRun{Epoch: s.epoch(1)},
			})
			s.updateClaim(1, c.change, c.offset)
			s.wantLoss(c.cause, c.from)
			if (AckClaims{s.machine.Image()}).Has(outagePartition, 1) {
				t.Error("the claim stays")
			}
		})
	}
}

func TestReportIsWithdrawnIfTheLastLeaderLeadsAgain(t *testing.T) {
	s := claimSite(t, 1, 2)
	s.strand(1, 2)
	s.updateClaim(2, ClaimKept, 0)
	s.shutDown(2)
	s.upgrade(1)
	s.wantLeader(1)
	s.updateClaim(1, ClaimOpened, 0)
	s.wantLoss("", 0)
}

func TestReportKeepsTheEarliestOffsetAndTheWorstCause(t *testing.T) {
	s := claimSite(t, 1, 2)
	unclean := storedLoss{}.with(PossibleLoss{At: s.now, From: 10, Cause: LossUnclean}, nil)
	s.replay([]Event{possibleLossOf(0).set(outagePartition.Topic.String(), unclean)})
	before := s.machine.Image()
	s.strand(1, 2)
	s.wantLoss(LossUnclean, 10)
	if added := (UnprovenReplicas{s.machine.Image()}).NewLosses(before); added[outagePartition].Cause != LossHandover {
		t.Errorf("the election counts as %+v", added)
	}
	before = s.machine.Image()
	s.upgrade(1)
	s.updateClaim(1, ClaimKept, 0)
	after := UnprovenReplicas{s.machine.Image()}
	if l := after.PossibleLosses(outagePartition.Topic)[0]; l.At.UnixMilli() != unclean.final.At.UnixMilli() || len(after.NewLosses(before)) > 0 {
		t.Errorf("after the withdrawal: %+v, new: %+v", l, after.NewLosses(before))
	}
	s.wantLoss(LossUnclean, 10)
}

func TestUncleanElectionThatLostNothingIsWithdrawn(t *testing.T) {
	s := claimSite(t, 1, 2)
	s.do(ChangeConfigs{Resources: []ChangeConfig{{Kind: TopicConfig, Name: "t", Set: map[string]*string{minisr.Key: new("1")}}}})
	s.shutDown(2, 1)
	s.upgrade(2)
	s.run(time.Second)
	s.do(ElectLeaders{Unclean: true})
	s.wantLoss(LossUnclean, 100)
	s.upgrade(1)
	s.updateClaim(1, ClaimKept, 0)
	s.wantLoss("", 0)
}

// The leader has not had a controller that could store its claim.
func TestLastUpgradeStoresTheAssumedClaims(t *testing.T) {
	s := newSite(t, returnsInTime, true, 1, 2, 3)
	for _, id := range []int32{2, 3, 1} {
		s.shutDown(id)
		s.upgrade(id)
		s.run(time.Second)
	}
	if leader := s.state().Leader; !(AckClaims{s.machine.Image()}).Has(outagePartition, leader) {
		t.Errorf("the leader has no claim: %s", partition(s.state()))
	}
}

func TestDeposedLeaderOpensNoClaim(t *testing.T) {
	s := claimSite(t, 1, 2)
	s.kill(1)
	outdated := s.do(UpdateClaims{1, s.epoch(1), []ClaimUpdate{{ID: outagePartition, Change: ClaimOpened}}}).([]kafkaproto.TopicPartition)
	if len(outdated) != 1 || s.machine.Image().hasClaims() {
		t.Errorf("outdated: %v", outdated)
	}
}

func TestStoredFormOfClaims(t *testing.T) {
	pin(t, ackClaimField.withKey("t-1"), ackClaim{epoch: 3, scope: scopePart, log: logUnsynced, assumed: true, brokerEpoch: 7}, "116 t-1=3 part unsynced true 7")
	l := storedLoss{}.with(PossibleLoss{At: time.UnixMilli(5).UTC(), From: 6, Cause: LossHandover}, []claimRef{{1, 2}})
	pin(t, possibleLossOf(4), l, `127 4=5 6 handover {"provisional":"5 6 handover","awaited":[{"broker":1,"epoch":2}],"latest":"handover"}`)
}

func TestRetentionPlaysNoPartInTheComparison(t *testing.T) {
	for name, shorter := range map[string]LogReport{
		"it starts later": {Start: 50, End: 100, Epochs: []EpochEnd{shortLog}},
		"it is empty":     {Start: 100, End: 100},
	} {
		t.Run(name, func(t *testing.T) {
			o := newOutage(t, Defaults{MinInSyncReplicas: 2, ReturnWait: time.Minute}, 1, 2)
			o.fence(2, 1)
			o.startClean(2)
			o.startUnclean(1)
			o.reportLog(2, shorter)
			o.reportLog(1, LogReport{End: 200, Epochs: []EpochEnd{longLog}})
			o.wantLeader(1)
		})
	}
}

func TestLateRegistrationMakesNoSuccessorStale(t *testing.T) {
	for lineage, want := range map[byte]replicaMark{7: markUnclean, 8: markStale} {
		s := newSite(t, returnsInTime, true, 1, 2)
		s.kill(2, 1)
		register := RegisterBroker{ID: 1, Incarnation: [16]byte{101, 15: 7}, Directories: [][16]byte{{1}}, Clean: true, Previous: &PreviousRun{Epoch: s.epoch(1)}}
		s.do(register)
		register.Incarnation = [16]byte{102, 15: lineage}
		s.do(register)
		if got := s.machine.Image().mark(outagePartition.Topic, s.state(), 1); got != want {
			t.Errorf("lineage %d: the mark is %q, want %q", lineage, got, want)
		}
	}
}

func TestSilentPredecessorGetsTheRestOfItsSession(t *testing.T) {
	for silence, rest := range map[time.Duration]time.Duration{0: defaultSessionTimeout, time.Second: 2 * time.Second, time.Hour: defaultSessionTimeout / 2} {
		s := newSite(t, minISR1, true, 1, 2)
		s.running[1] = false
		s.machine = NewMachine(s.machine.Image(), s.machine.defaults)
		clear(s.timers)
		s.do(TakeOver{Predecessor: 1, Silence: silence})
		s.run(rest - siteTick)
		s.wantLeader(1)
		s.run(siteTick)
		s.wantLeader(2)
	}
}

func TestOutOfSyncReplicaDoesNotBringBackDeletedRecords(t *testing.T) {
	o := newOutage(t, Defaults{MinInSyncReplicas: 2}, 1, 2, 3)
	o.fence(1)
	o.wait(10 * time.Second)
	o.fence(2, 3)
	o.startUnclean(1, 2, 3)
	o.reportLog(1, LogReport{End: 101, HighWatermark: 100, Epochs: []EpochEnd{{0, 101}}})
	o.reportLog(2, LogReport{Start: 100, End: 100})
	o.reportLog(3, LogReport{Start: 100, End: 100})
	if leader := o.state().Leader; leader != 2 && leader != 3 {
		t.Errorf("the leader is %d", leader)
	}
}

func TestStoppedMarkOfEarlierReleaseEndsWithTheWait(t *testing.T) {
	s := newSite(t, returnsInTime, true, 1, 2)
	s.shutDown(2, 1)
	s.restart(2)
	s.replay([]Event{replicaMarkField.withKey(replicaKey(outagePartition.Topic, s.state())).set(brokerResource(2), markStopped)})
	s.run(returnsInTime.ReturnWait - time.Second)
	s.wantLeader(NoLeader)
	s.run(2 * time.Second)
	s.wantLeader(2)
	if mark := s.machine.Image().storedMark(outagePartition.Topic, s.state(), 2); mark != unmarked {
		t.Errorf("the leader has the mark %q", mark)
	}
}

func TestWithdrawnReportDoesNotRenewAnEarlierLoss(t *testing.T) {
	s := claimSite(t, 1, 2)
	loss := func() PossibleLoss {
		return UnprovenReplicas{s.machine.Image()}.PossibleLosses(outagePartition.Topic)[0]
	}
	s.strand(1, 2)
	s.upgrade(1)
	s.updateClaim(1, ClaimTruncated, 100)
	confirmed := loss()
	p := *s.state()
	p.ISR, p.ELR = []int32{1, 2}, nil
	p.PartitionEpoch++
	s.replay([]Event{&PartitionChanged{Topic: outagePartition.Topic, Partition: p}})
	s.run(time.Hour)
	s.strand(2, 1)
	s.upgrade(2)
	s.updateClaim(2, ClaimKept, 0)
	if got := loss(); got != confirmed || got.Cause == "" {
		t.Errorf("the report is %+v, want %+v", got, confirmed)
	}
}
