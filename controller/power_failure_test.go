package controller

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/internal/minisr"
	"github.com/streambus/streambus/kafkaproto"
)

// site drives a controller with one partition, its timers, and brokers that send heartbeats and log reports while they run.
type site struct {
	t        *testing.T
	machine  *Machine
	now      time.Time
	timers   map[string]time.Time
	replicas []int32
	running  map[int32]bool
	ends     map[int32]kafkaproto.Offset
	flushes  bool
	exempt   []kafkaproto.TopicID // RegisterBroker.Unflushed
	starts   byte
	history  []string
	sends    []machine.Send
	replies  []machine.Reply
}

const siteTick = 250 * time.Millisecond

func newSite(t *testing.T, defaults Defaults, elr bool, replicas ...int32) *site {
	s := &site{
		t: t, machine: NewMachine(NewImage(), defaults), now: time.Unix(1e9, 0), replicas: replicas, flushes: true,
		timers: map[string]time.Time{}, running: map[int32]bool{}, ends: map[int32]kafkaproto.Offset{},
	}
	s.do(CreateCluster{ID: [16]byte{1}})
	if !elr {
		s.replay([]Event{&FeatureChanged{Name: EligibleReplicas, Epoch: 100}})
	}
	for _, id := range replicas {
		s.ends[id] = 100
		s.start(id)
	}
	topic := CreateTopic{Name: "t", NumPartitions: -1, ReplicationFactor: -1, Assignments: []Assignment{{Brokers: replicas}}}
	s.do(CreateTopics{Topics: []CreateTopic{topic}, IDs: []kafkaproto.TopicID{outagePartition.Topic}})
	return s
}

func (s *site) replay(events []Event) {
	if err := s.machine.Replay(events); err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) step(in Input) (reply any) {
	r := s.machine.Step(s.now, in)
	s.replay(r.Records)
	s.sends = append(s.sends, r.Sends...)
	s.replies = append(s.replies, r.Replies...)
	for _, timer := range r.Timers {
		s.timers[timer.Key] = timer.At
	}
	if p := s.state(); p != nil && len(r.Records) > 0 {
		s.history = append(s.history, fmt.Sprintf("%s %T%.24s: %s", s.now.Format("04:05.000"), in.Command, fmt.Sprint(in.Command), partition(p)))
	}
	if len(r.Replies) > 0 {
		return r.Replies[0].Value
	}
	return nil
}

func (s *site) do(c Command) any { return s.step(Input{Command: c}) }

func (s *site) state() *Partition {
	p, _ := s.machine.Image().Partition(outagePartition)
	return p
}

func (s *site) epoch(id int32) int64 {
	if b, ok := s.machine.Image().Broker(id); ok {
		return b.Epoch
	}
	return 0
}

func (s *site) register(id int32) {
	s.starts++
	s.now = s.now.Add(time.Millisecond)
	s.do(RegisterBroker{
		ID: id, Incarnation: [16]byte{s.starts}, Directories: [][16]byte{{byte(id)}},
		Clean: s.flushes, Unflushed: s.exempt, Previous: &PreviousRun{Epoch: s.epoch(id)},
	})
}

func (s *site) start(id int32) {
	s.register(id)
	s.do(UnfenceBroker{ID: id, Epoch: s.epoch(id)})
	s.running[id] = true
}

func (s *site) heartbeat(id int32) { s.do(BrokerHeartbeat{ID: id, Epoch: s.epoch(id)}) }

func (s *site) report(id int32) {
	if p := s.state(); p.Leader == NoLeader {
		l := LogReport{ID: outagePartition, LeaderEpoch: p.LeaderEpoch, End: s.ends[id], Epochs: []EpochEnd{{0, s.ends[id]}}}
		s.do(ReportLogs{BrokerID: id, BrokerEpoch: s.epoch(id), Logs: []LogReport{l}})
	}
}

// pass lets time pass in which no message arrives.
func (s *site) pass(d time.Duration) {
	end := s.now.Add(d)
	for len(s.timers) > 0 {
		key := slices.MinFunc(slices.Sorted(maps.Keys(s.timers)), func(a, b string) int { return s.timers[a].Compare(s.timers[b]) })
		if s.timers[key].After(end) {
			break
		}
		s.now = s.timers[key]
		delete(s.timers, key)
		s.step(Input{Timer: key})
	}
	s.now = end
}

func (s *site) run(d time.Duration) {
	for range d / siteTick {
		s.pass(siteTick)
		for _, id := range s.replicas {
			if s.running[id] {
				s.heartbeat(id)
				s.report(id)
			}
		}
	}
}

func (s *site) newController() {
	s.machine = NewMachine(s.machine.Image(), s.machine.defaults)
	clear(s.timers)
	s.do(TakeOver{})
}

// cutPower stops all brokers. Their last heartbeats arrive in the given order.
func (s *site) cutPower(order ...int32) {
	for _, id := range order {
		s.pass(100 * time.Millisecond)
		s.heartbeat(id)
	}
	clear(s.running)
}

// kill stops brokers one at a time, while the others keep running in between.
func (s *site) kill(ids ...int32) {
	for _, id := range ids {
		s.running[id] = false
		s.do(FenceBroker{ID: id, Epoch: s.epoch(id)})
		s.run(time.Second)
	}
}

func (s *site) wantLeader(oneOf ...int32) {
	s.t.Helper()
	if !slices.Contains(oneOf, s.state().Leader) {
		for _, line := range s.history {
			s.t.Log(line)
		}
		s.t.Fatalf("want a leader among %v, with log ends %v: %s", oneOf, s.ends, partition(s.state()))
	}
}

// A seed chooses the layout, the lost machine, the boot order with its pauses and controller changes, and crashes at each step of a start.
// In half of the seeds, one survivor's disk is a snapshot that lacks committed records.
func TestSurvivorsOfAPowerFailureElectACompleteReplica(t *testing.T) {
	t.Parallel()
	for seed := range uint64(1000) {
		r := rand.New(rand.NewPCG(seed, 0))
		pause := func() time.Duration {
			return []time.Duration{0, 0, siteTick, time.Second, 2 * time.Second, 3 * time.Second, 8 * time.Second}[r.IntN(7)]
		}
		shuffled := func(n int) (ids []int32) {
			for _, i := range r.Perm(n) {
				ids = append(ids, int32(i+1))
			}
			return ids
		}
		factor := []int{2, 3, 3, 3, 5}[r.IntN(5)]
		defaults := Defaults{MinInSyncReplicas: minisr.Setting(1 + r.IntN(2)), TrustCrashedReplicas: factor == 2}
		elr := r.IntN(4) > 0
		s := newSite(t, defaults, elr, shuffled(factor)...)
		s.history = append(s.history, fmt.Sprintf("seed %d: %+v, ELR %v", seed, defaults, elr))
		survivors := shuffled(factor)[1:]
		complete := survivors
		if factor > 2 && defaults.MinInSyncReplicas == 2 && elr && r.IntN(2) == 0 {
			rolledBack := survivors[r.IntN(len(survivors))]
			s.ends[rolledBack] = 50
			complete = without(survivors, rolledBack)
		}

		s.cutPower(shuffled(factor)...)
		if r.IntN(2) == 0 {
			s.newController()
		}
		numProbedDead := r.IntN(factor) // these hosts are up before their brokers
		if factor == 2 {
			numProbedDead = 0 // it would look like the failure of a single process
		}
		for _, id := range shuffled(factor)[:numProbedDead] {
			s.pass(time.Millisecond)
			s.do(FenceBroker{ID: id, Epoch: s.epoch(id)})
		}
		for _, id := range survivors {
			s.run(pause())
			if r.IntN(6) == 0 && len(s.running) == 0 {
				s.pass(witnessDelay)
				s.newController()
			}
			for range max(0, r.IntN(5)-2) {
				s.register(id)
				if r.IntN(2) == 0 {
					s.report(id)
				}
				s.run(pause())
			}
			s.start(id)
			if leader := s.state().Leader; s.running[leader] {
				s.wantLeader(complete...)
			}
		}
		s.run(4 * defaultSessionTimeout)
		s.wantLeader(complete...)
	}
}

func TestMessageFromSilentBrokerEndsSuspension(t *testing.T) {
	for name, speak := range map[string]func(*site){
		"log report": func(s *site) { s.report(3) },
		"heartbeats of an older release": func(s *site) {
			for range defaultSessionTimeout / siteTick {
				s.heartbeat(3)
				s.pass(siteTick)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, minISR1, true, 1, 2, 3)
			s.cutPower(1, 2, 3)
			s.pass(defaultSessionTimeout - 150*time.Millisecond)
			s.wantLeader(NoLeader)
			speak(s)
			s.wantLeader(3)
			if p := s.state(); len(p.ELR) > 0 {
				t.Errorf("the leader commits alone, but others are eligible: %s", partition(p))
			}
		})
	}
}

func TestFailoverAfterAKillSuspendsNothing(t *testing.T) {
	for i := range 4 {
		s := newSite(t, minISR1, true, []int32{1, 2, 3}[:2+i%2]...)
		if s.pass(siteTick); i >= 2 {
			s.newController()
		}
		s.do(FenceBroker{ID: 1, Epoch: s.epoch(1)})
		s.wantLeader(2)
		if (UnprovenReplicas{s.machine.Image()}).Exist() {
			t.Error("the failover writes marks")
		}
		s.do(ReportLogs{BrokerID: 2, BrokerEpoch: s.epoch(2)})
		s.pass(time.Minute)
		if (UnprovenReplicas{s.machine.Image()}).Exist() {
			t.Error("the witness outlives the leader's first message")
		}
	}
}

func TestReplicaThatFailedEarlierIsNotElected(t *testing.T) {
	s := newSite(t, Defaults{MinInSyncReplicas: 1, TrustCrashedReplicas: true}, true, 1, 2, 3)
	s.running[1] = false
	s.run(2 * defaultSessionTimeout)
	s.cutPower(2, 3)
	s.start(1)
	s.run(time.Minute)
	s.wantLeader(NoLeader)
	s.start(2)
	s.run(time.Second)
	s.wantLeader(2)
}

func TestSurvivorsThatDoNotFlushWaitForTheLastMember(t *testing.T) {
	s := newSite(t, Defaults{MinInSyncReplicas: 1, TrustCrashedReplicas: true}, true, 1, 2, 3)
	s.flushes = false
	s.cutPower(1, 2, 3)
	s.run(time.Minute)
	s.start(1)
	s.start(2)
	s.run(time.Minute)
	s.wantLeader(NoLeader)
	if awaited := removeIf(s.state().candidates(), s.machine.Image().Active); !slices.Equal(awaited, []int32{3}) {
		t.Errorf("the partition waits for %v", awaited)
	}
}

func TestTrustElectsACrashedReplicaButNoOlderCopy(t *testing.T) {
	for missedEpochs, leader := range []int32{2, NoLeader} {
		s := newSite(t, minISR2, true, 1, 2)
		s.cutPower(1, 2)
		s.run(time.Minute)
		s.do(RegisterBroker{ID: 2, Incarnation: [16]byte{99}, Directories: [][16]byte{{2}}, Clean: true, Previous: &PreviousRun{Epoch: s.epoch(2) - int64(missedEpochs)}})
		s.running[2] = true
		s.run(time.Minute)
		s.wantLeader(NoLeader)
		s.do(ChangeConfigs{Resources: []ChangeConfig{{Kind: BrokerConfig, Set: map[string]*string{TrustCrashedReplicas: new("true")}}}})
		s.run(time.Second)
		s.wantLeader(leader)
	}
}

// outOfSyncSurvivors returns a site whose only candidate, broker 3, is lost. Broker 2 has more records than broker 1; neither has reported.
func outOfSyncSurvivors(t *testing.T) *site {
	s := newSite(t, minISR1, true, 1, 2, 3)
	s.kill(1, 2, 3)
	s.ends[2] = 200
	s.start(1)
	s.start(2)
	return s
}

func (s *site) electUnclean() error {
	s.t.Helper()
	preview := s.do(PreviewUncleanElections{[]kafkaproto.TopicPartition{outagePartition}}).([]ElectionPreview)[0]
	s.wantLeader(NoLeader)
	err := s.do(ElectLeaders{Unclean: true}).([]ElectLeadersResult)[0].Partitions[0].Err
	if want := (ElectionPreview{s.state().Leader, err == ErrElectionPending}); preview != want {
		s.t.Errorf("the preview is %+v, want %+v", preview, want)
	}
	return err
}

func TestUncleanElectionWaitsForTheLogsOfRunningReplicas(t *testing.T) {
	s := outOfSyncSurvivors(t)
	for _, id := range []int32{1, 2} {
		if err := s.electUnclean(); err != ErrElectionPending {
			t.Fatalf("before the report of broker %d: %v", id, err)
		}
		s.report(id)
	}
	if err := s.electUnclean(); err != nil {
		t.Fatal(err)
	}
	s.wantLeader(2)
}

func TestUncleanElectionByConfigComparesLogs(t *testing.T) {
	s := outOfSyncSurvivors(t)
	s.do(ChangeConfigs{Resources: []ChangeConfig{{Kind: TopicConfig, Name: "t", Set: map[string]*string{uncleanElectionKey: new("true")}}}})
	s.report(1)
	s.wantLeader(NoLeader)
	s.report(2)
	s.wantLeader(2)
}

func TestUncleanElectionDoesNotWaitForeverForOlderBrokers(t *testing.T) {
	s := outOfSyncSurvivors(t)
	s.do(ChangeConfigs{Resources: []ChangeConfig{{Kind: TopicConfig, Name: "t", Set: map[string]*string{uncleanElectionKey: new("true")}}}})
	for range 2 * defaultSessionTimeout / siteTick {
		s.heartbeat(1)
		s.heartbeat(2)
		s.pass(siteTick)
	}
	s.wantLeader(1)
}

func TestUnflushedTopicBlocksOnlyItsOwnRecovery(t *testing.T) {
	for topic, want := range map[kafkaproto.TopicID][]int32{{0xff}: {1, 2}, outagePartition.Topic: {NoLeader}} {
		s := newSite(t, Defaults{MinInSyncReplicas: 2}, true, 1, 2, 3)
		s.exempt = []kafkaproto.TopicID{topic}
		s.cutPower(1, 2, 3)
		s.newController()
		s.start(1)
		s.start(2)
		s.run(20 * time.Second)
		s.wantLeader(want...)
	}
}

func TestTrustInCrashedReplicasCannotBeSetForOneBroker(t *testing.T) {
	s := newSite(t, Defaults{}, true, 1, 2)
	results := s.do(ChangeConfigs{Resources: []ChangeConfig{{Kind: BrokerConfig, Name: "1", Set: map[string]*string{TrustCrashedReplicas: new("true")}}}})
	if err := results.([]ChangeConfigsResult)[0].Err; !errors.Is(err, kafkaproto.ErrInvalidConfig) {
		t.Errorf("no election would read it, but the result is %v", err)
	}
}
