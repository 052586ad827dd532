package controller

import (
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/minisr"
	"github.com/streambus/streambus/kafkaproto"
)

// replicaCase is one replica of a leaderless partition. An end of 0 means that its broker is down.
type replicaCase struct {
	eligible, protector bool
	mark                replicaMark
	end                 kafkaproto.Offset
}

// threeReplicas yields all states up to the order of the replicas.
func threeReplicas() iter.Seq[[3]replicaCase] {
	var cases []replicaCase
	for _, mark := range append([]replicaMark{unmarked, markWitness}, candidateMarks...) {
		for _, end := range []kafkaproto.Offset{0, 50, 100} {
			for i := range 4 {
				c := replicaCase{i&1 > 0, i&2 > 0, mark, end}
				if c.eligible && mark != markWitness || !c.eligible && (mark == unmarked || mark == markWitness) {
					cases = append(cases, c)
				}
			}
		}
	}
	return func(yield func([3]replicaCase) bool) {
		for i := range cases {
			for j := i; j < len(cases); j++ {
				for k := j; k < len(cases); k++ {
					if !yield([3]replicaCase{cases[k], cases[i], cases[j]}) {
						return
					}
				}
			}
		}
	}
}

// siteWith returns a copy of a site with a new controller, and the partition in that state.
func siteWith(base *site, replicas [3]replicaCase) *site {
	s := *base
	s.history = nil
	s.timers, s.running, s.ends = map[string]time.Time{}, map[int32]bool{}, map[int32]kafkaproto.Offset{}
	s.machine = NewMachine(base.machine.Image(), base.machine.defaults)
	p := Partition{Replicas: []int32{1, 2, 3}, Leader: NoLeader, LeaderEpoch: 5, PartitionEpoch: 9}
	var events []Event
	for i, r := range replicas {
		id := int32(i + 1)
		s.running[id], s.ends[id] = r.end > 0, r.end
		events = append(events, &BrokerChanged{ID: id, Epoch: s.epoch(id), Fenced: r.end == 0})
		if r.eligible {
			p.ELR = append(p.ELR, id)
		}
		if r.protector {
			p.Protectors = append(p.Protectors, id)
		}
		if r.mark != unmarked {
			events = append(events, replicaMarkField.withKey(replicaKey(outagePartition.Topic, &p)).set(brokerResource(id), r.mark))
		}
	}
	s.replay(append(events, &PartitionChanged{Topic: outagePartition.Topic, Partition: p}))
	for _, id := range s.replicas {
		if s.running[id] {
			s.heartbeat(id)
		}
	}
	return &s
}

// exchange lets every running broker report, after some time without timers.
func (s *site) exchange(after time.Duration) {
	s.now = s.now.Add(after)
	for _, send := range []func(int32){s.heartbeat, s.report} {
		for _, id := range s.replicas {
			if s.running[id] {
				send(id)
			}
		}
	}
}

func (s *site) outage() Outage {
	t, _ := s.machine.Image().Topic("t")
	return s.machine.defaults.OutageOf(s.machine.Image(), t, s.state(), func(id int32) bool { return s.running[id] })
}

func (s *site) possibleLoss() LossCause {
	return UnprovenReplicas{s.machine.Image()}.PossibleLosses(outagePartition.Topic)[0].Cause
}

var returnsInTime = Defaults{MinInSyncReplicas: 2, ReturnWait: 30 * time.Second}

// In every state, the outage that health is given predicts the election, and each of its remedies works.
func TestOutagePredictsTheElectionInAllStatesOfThreeReplicas(t *testing.T) {
	t.Parallel()
	base := newSite(t, returnsInTime, true, 1, 2, 3)
	count := 0
	for replicas := range threeReplicas() {
		if count++; testing.Short() && count%7 != 0 {
			continue
		}
		s := siteWith(base, replicas)
		o, best := s.outage(), standingLost
		for _, id := range s.replicas {
			if s.running[id] {
				best = max(best, s.machine.Image().standingOf(outagePartition.Topic, s.state(), id))
			}
		}
		fail := func(format string, args ...any) {
			t.Helper()
			t.Fatalf("%+v: %+v: %s: %s", replicas, o, partition(s.state()), fmt.Sprintf(format, args...))
		}
		s.exchange(0)
		if elected := s.state().Leader != NoLeader; elected != (o.Reason == Electing) {
			fail("elected: %v", elected)
		}
		if o.Reason == Electing {
			longest := max(replicas[0].end, replicas[1].end, replicas[2].end)
			if best != standingProven && s.ends[s.state().Leader] < longest {
				fail("a longer log is truncated")
			}
			if loss := s.possibleLoss(); best >= standingCrashed && loss != "" || best == standingStale && loss != LossUnclean {
				fail("the best standing is %d, and the recorded loss %q", best, loss)
			}
			continue
		}
		for name, remedy := range map[string]struct {
			works bool
			do    func()
		}{
			"waiting": {o.Temporary, func() { s.exchange(returnsInTime.ReturnWait) }},
			"trust":   {o.Reason == AwaitsSecondLog, func() { s.machine.defaults.TrustCrashedReplicas = true }},
			"starting the awaited brokers": {len(o.Awaited) > 0, func() {
				for i := 0; i < 3 && s.state().Leader == NoLeader; i++ { // each may need another
					for _, id := range s.outage().Awaited {
						s.running[id], s.ends[id] = true, 100
					}
					s.exchange(0)
				}
			}},
			"an unclean election": {slices.ContainsFunc(replicas[:], func(r replicaCase) bool { return r.end > 0 }), func() {
				s.do(ElectLeaders{Unclean: true})
				if s.state().Leader != NoLeader && best < standingCrashed && s.possibleLoss() != LossUnclean {
					fail("the unclean election is not recorded")
				}
			}},
		} {
			s = siteWith(base, replicas)
			s.exchange(0)
			remedy.do()
			s.exchange(0)
			if elected := s.state().Leader != NoLeader; elected != remedy.works {
				fail("after %s, elected: %v", name, elected)
			}
		}
	}
}

// restart starts a broker after a clean shutdown.
func (s *site) restart(id int32) {
	s.startAs(id, RegisterBroker{Clean: true, Previous: &PreviousRun{Epoch: s.epoch(id), CleanShutdown: true}})
}

func (s *site) startAs(id int32, c RegisterBroker) {
	s.starts++
	c.ID, c.Incarnation, c.Directories = id, [16]byte{s.starts}, [][16]byte{{byte(id)}}
	s.do(c)
	s.do(UnfenceBroker{ID: id, Epoch: s.epoch(id)})
	s.running[id] = true
}

func shuffledIDs(r *rand.Rand, n int) (ids []int32) {
	for _, i := range r.Perm(n) {
		ids = append(ids, int32(i+1))
	}
	return ids
}

// returnInTurn starts a new controller and then the brokers, within ReturnWait. Some hosts are up early, and refuse connections.
func (s *site) returnInTurn(r *rand.Rand, start func(id int32)) {
	s.newController()
	for _, id := range shuffledIDs(r, len(s.replicas))[:r.IntN(len(s.replicas)+1)] {
		s.pass(time.Millisecond)
		s.do(FenceBroker{ID: id, Epoch: s.epoch(id)})
	}
	for _, id := range shuffledIDs(r, len(s.replicas)) {
		start(id)
		s.run([]time.Duration{0, siteTick, 2 * time.Second, 7 * time.Second}[r.IntN(4)])
	}
	s.run(2 * defaultSessionTimeout)
}

// The first brokers stop through the controller, and the others after the quorum is gone. The leader appends until it stops.
func TestRestartOfTheWholeClusterElectsTheLastLeadersLog(t *testing.T) {
	t.Parallel()
	for seed := range uint64(1000) {
		r := rand.New(rand.NewPCG(seed, 0))
		defaults := returnsInTime
		defaults.MinInSyncReplicas = minisr.Setting(1 + r.IntN(3))
		factor := []int{2, 3, 3, 4}[r.IntN(4)]
		s := newSite(t, defaults, r.IntN(4) > 0, shuffledIDs(r, factor)...)
		s.history = append(s.history, fmt.Sprintf("seed %d: %+v", seed, defaults))
		controlled := r.IntN(factor + 1)
		var last int32
		for i, id := range shuffledIDs(r, factor) {
			if leader := s.state().Leader; s.running[leader] {
				last = leader
			}
			if i < controlled {
				s.do(BrokerHeartbeat{ID: id, Epoch: s.epoch(id), WantShutdown: true})
				s.do(FenceBroker{ID: id, Epoch: s.epoch(id)})
			}
			s.running[id] = false
			if i < controlled {
				s.run(time.Second)
			}
		}
		s.ends[last] = 110
		s.returnInTurn(r, s.restart)
		s.wantLeader(last)
		if loss := s.possibleLoss(); loss != "" {
			t.Fatalf("seed %d: a loss is recorded: %s", seed, loss)
		}
	}
}

func TestLastLeaderIsAwaitedForALimitedTime(t *testing.T) {
	for first, wait := range map[int32]time.Duration{3: 0, 2: returnsInTime.ReturnWait} {
		s := newSite(t, returnsInTime, true, 1, 2, 3)
		for _, id := range []int32{1, 2} {
			s.do(BrokerHeartbeat{ID: id, Epoch: s.epoch(id), WantShutdown: true})
			s.do(FenceBroker{ID: id, Epoch: s.epoch(id)})
		}
		clear(s.running)
		s.newController()
		s.run(2 * defaultSessionTimeout)
		s.restart(first)
		if wait > 0 {
			s.run(wait - time.Second)
			s.wantLeader(NoLeader)
			s.run(2 * time.Second)
		}
		s.wantLeader(first)
	}
}

// One machine keeps its page cache, and the others lose everything that was not synced.
func TestSurvivingReplicaWinsWithoutSyncs(t *testing.T) {
	t.Parallel()
	for seed := range uint64(1000) {
		r := rand.New(rand.NewPCG(seed, 0))
		defaults := returnsInTime
		defaults.MinInSyncReplicas = minisr.Setting(1 + r.IntN(2))
		s := newSite(t, defaults, r.IntN(4) > 0, shuffledIDs(r, 3)...)
		s.history = append(s.history, fmt.Sprintf("seed %d: %+v", seed, defaults))
		survivor, knowsIt := int32(1+r.IntN(3)), r.IntN(2) == 0
		s.cutPower(shuffledIDs(r, 3)...)
		s.returnInTurn(r, func(id int32) {
			killed := id == survivor && knowsIt
			if id != survivor {
				s.ends[id] = kafkaproto.Offset(r.IntN(100))
			}
			s.startAs(id, RegisterBroker{Clean: true, Killed: killed, AllUnflushed: !killed, Previous: &PreviousRun{Epoch: s.epoch(id)}})
		})
		s.wantLeader(survivor)
		if !knowsIt && s.possibleLoss() != LossUnsynced {
			t.Fatalf("seed %d: the recorded loss is %q", seed, s.possibleLoss())
		}
	}
}

func TestLongestLogWinsAfterAMetadataRestore(t *testing.T) {
	t.Parallel()
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 0))
		s := newSite(t, Defaults{MinInSyncReplicas: minisr.Setting(1 + r.IntN(2))}, r.IntN(4) > 0, 1, 2, 3)
		s.kill(shuffledIDs(r, 3)[:r.IntN(3)]...)
		image, err := s.machine.Image().Restored(RestoreOptions{})
		if err != nil {
			t.Fatal(err)
		}
		s.machine = NewMachine(image, s.machine.defaults)
		clear(s.running)
		complete := int32(1 + r.IntN(3)) // the ISR has changed since the backup
		s.ends[complete] = 200
		s.returnInTurn(r, []func(int32){s.restart, s.start}[r.IntN(2)])
		s.wantLeader(complete)
		if loss := s.possibleLoss(); loss != "" {
			t.Fatalf("seed %d: a loss is recorded: %s", seed, loss)
		}
	}
}

func TestKilledProtectorsRecoverLikeSyncedReplicas(t *testing.T) {
	for killed, want := range map[bool][]int32{true: {1, 2}, false: {NoLeader}} {
		s := newSite(t, returnsInTime, true, 1, 2, 3)
		p := *s.state()
		p.Protectors = p.ISR
		s.replay([]Event{&PartitionChanged{Topic: outagePartition.Topic, Partition: p}})
		s.cutPower(1, 2, 3)
		s.newController()
		for _, id := range []int32{1, 2} {
			s.startAs(id, RegisterBroker{Clean: true, Killed: killed, Previous: &PreviousRun{Epoch: s.epoch(id)}})
		}
		s.run(time.Minute)
		s.wantLeader(want...)
		if loss := s.possibleLoss(); loss != "" {
			t.Errorf("a loss is recorded: %s", loss)
		}
	}
}

func TestOnlyTheNamedLossIsDismissed(t *testing.T) {
	s := outOfSyncSurvivors(t)
	s.run(time.Second)
	if err := s.electUnclean(); err != nil {
		t.Fatal(err)
	}
	recorded := UnprovenReplicas{s.machine.Image()}.PossibleLosses(outagePartition.Topic)[0]
	if recorded.From != 200 {
		t.Errorf("recorded %+v", recorded)
	}
	for _, step := range []struct {
		at   time.Time
		want LossCause
	}{{recorded.At.Add(-time.Second), LossUnclean}, {recorded.At, ""}} {
		s.do(DismissLosses{[]DismissedLoss{{outagePartition, step.at}}})
		if got := s.possibleLoss(); got != step.want {
			t.Errorf("after dismissing the loss at %v: %q", step.at, got)
		}
	}
}
