package controller

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/extension/handover"
	"github.com/streambus/streambus/kafkaproto"
)

// handoverSite has broker 2 as the leader, and broker 1 as the preferred replica.
func handoverSite(t *testing.T) *site {
	s := newSite(t, Defaults{MinInSyncReplicas: 2}, true, 2, 1, 3)
	s.reassign(1, 2, 3)
	s.machine.defaults.Handovers = true
	s.replies = nil
	return s
}

func (s *site) reassign(to ...int32) {
	s.do(AlterReassignments{Partitions: []Reassignment{{Topic: "t", Replicas: to}}})
}

// takeRequest returns the only handover request since the last call.
func (s *site) takeRequest(successors ...int32) *handover.Request {
	s.t.Helper()
	if len(s.sends) != 1 {
		s.t.Fatalf("%d requests, want one", len(s.sends))
	}
	req := s.sends[0].Message.(*handover.Request)
	s.sends = nil
	if got := req.Partitions[0].Successors; req.Leader != s.state().Leader || !slices.Equal(got, successors) {
		s.t.Fatalf("broker %d is offered the successors %v, want %v", req.Leader, got, successors)
	}
	return req
}

// respond delivers a choice, and returns the replies to earlier commands that it releases.
func (s *site) respond(req *handover.Request, c handover.Choice) (released []any) {
	c.Topic = outagePartition.Topic
	s.replies = nil
	s.do(HandoverResult{handover.Result{Request: req.ID, Choices: []handover.Choice{c}, Expires: s.now.Add(time.Second)}})
	for _, r := range s.replies[1:] {
		released = append(released, r.Value)
	}
	return released
}

func TestPreferredElectionHasTheResultOfTheHandover(t *testing.T) {
	for name, c := range map[string]struct {
		choice handover.Choice
		leader int32
		err    error
	}{
		"caught up":   {handover.Choice{Successor: 1}, 1, nil},
		"behind":      {handover.Choice{Successor: handover.NoSuccessor}, 2, kafkaproto.ErrPreferredLeaderNotAvailable},
		"no response": {handover.Choice{Successor: handover.NoSuccessor, Unknown: true}, 2, kafkaproto.ErrPreferredLeaderNotAvailable},
	} {
		t.Run(name, func(t *testing.T) {
			s := handoverSite(t)
			if reply := s.do(ElectLeaders{}); reply != nil {
				t.Fatalf("the reply does not wait: %+v", reply)
			}
			s.wantLeader(2)
			released := s.respond(s.takeRequest(1), c.choice)
			s.wantLeader(c.leader)
			if err := released[0].([]ElectLeadersResult)[0].Partitions[0].Err; !errors.Is(err, c.err) {
				t.Errorf("the result is %v, want %v", err, c.err)
			}
			if s.run(time.Minute); len(s.sends) > 0 || len(s.machine.handovers) > 0 {
				t.Errorf("the request leaves %d requests and %d handovers", len(s.sends), len(s.machine.handovers))
			}
		})
	}
}

func TestOwedChangeIsPostponedUntilItSucceeds(t *testing.T) {
	for name, begin := range map[string]func(*site){
		"reassignment": func(s *site) { s.reassign(1, 3) },
		"drain": func(s *site) {
			s.do(ChangeConfigs{Resources: []ChangeConfig{{Kind: BrokerConfig, Set: map[string]*string{drainLeadersKey: new("2")}}}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := handoverSite(t)
			begin(s)
			if released := s.respond(s.takeRequest(1, 3), handover.Choice{Successor: handover.NoSuccessor}); len(released) != 1 {
				t.Errorf("%d replies after the refusal", len(released))
			}
			if s.run(postponement - time.Second); len(s.sends) > 0 {
				t.Fatal("the writes are held again too early")
			}
			s.run(2 * time.Second)
			s.takeRequest(1, 3)
			s.newController()
			s.run(time.Second)
			s.wantLeader(2)
			s.respond(s.takeRequest(1, 3), handover.Choice{Successor: 3})
			if s.wantLeader(3); s.state().Moving() {
				t.Errorf("the reassignment continues: %s", partition(s.state()))
			}
		})
	}
}

func TestShutdownElectsTheChosenFollower(t *testing.T) {
	for name, c := range map[string]struct {
		choice handover.Choice
		leader int32
		loss   LossCause
	}{
		"complete":    {handover.Choice{Successor: 3}, 3, ""},
		"behind":      {handover.Choice{Successor: 3, End: 7, LosesRecords: true}, 3, LossHandover},
		"no response": {handover.Choice{Successor: handover.NoSuccessor, Unknown: true}, 1, ""},
	} {
		t.Run(name, func(t *testing.T) {
			s := handoverSite(t)
			s.do(ElectLeaders{})
			preferred := s.takeRequest(1)
			s.do(BrokerHeartbeat{ID: 2, Epoch: s.epoch(2), WantShutdown: true})
			req := s.takeRequest(1, 3)
			s.respond(preferred, handover.Choice{Successor: 1}) // the shutdown has taken over
			s.wantLeader(2)
			released := s.respond(req, c.choice)
			if s.wantLeader(c.leader); len(released) != 2 || slices.Contains(s.state().ISR, 2) || s.possibleLoss() != c.loss {
				t.Errorf("replies %+v, loss %q: %s", released, s.possibleLoss(), partition(s.state()))
			}
		})
	}
}

func TestInvalidChoiceIsRequestedAgain(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile  func(*site, *handover.Request)
		successors []int32
	}{
		"the successor is fenced": {func(s *site, req *handover.Request) {
			s.do(FenceBroker{ID: 1, Epoch: s.epoch(1)})
			s.respond(req, handover.Choice{Successor: 1})
		}, []int32{3}},
		"the successor has restarted and rejoined": {func(s *site, req *handover.Request) {
			s.start(1)
			p := *s.state()
			p.ISR = p.Replicas
			s.replay([]Event{&PartitionChanged{Topic: outagePartition.Topic, Partition: p}})
			s.respond(req, handover.Choice{Successor: 1})
		}, []int32{1, 3}},
		"the leader may accept writes again": {func(s *site, req *handover.Request) {
			s.do(HandoverResult{handover.Result{Request: req.ID, Choices: []handover.Choice{{Topic: outagePartition.Topic, Successor: 1}}, Expires: s.now}})
		}, []int32{1, 3}},
	} {
		t.Run(name, func(t *testing.T) {
			s := handoverSite(t)
			s.do(BrokerHeartbeat{ID: 2, Epoch: s.epoch(2), WantShutdown: true})
			c.meanwhile(s, s.takeRequest(1, 3))
			s.wantLeader(2)
			released := s.respond(s.takeRequest(c.successors...), handover.Choice{Successor: 3})
			if s.wantLeader(3); len(released) != 1 {
				t.Errorf("%d replies", len(released))
			}
		})
	}
}

func TestCancellationWaitsForTheOriginalReplicas(t *testing.T) {
	for successor, want := range map[int32]error{1: nil, handover.NoSuccessor: kafkaproto.ErrInvalidReplicaAssignment} {
		s := handoverSite(t)
		p := *s.state()
		p.ISR, p.Adding = []int32{1, 2}, []int32{2, 3}
		s.replay([]Event{&PartitionChanged{Topic: outagePartition.Topic, Partition: p}})
		s.reassign()
		released := s.respond(s.takeRequest(1), handover.Choice{Successor: successor})
		if err := released[0].([]ReassignmentResult)[0].Err; !errors.Is(err, want) || s.state().Moving() != (want != nil) {
			t.Errorf("the result is %v, want %v: %s", err, want, partition(s.state()))
		}
	}
}

func TestDeletionOfTheTopicEndsItsHandover(t *testing.T) {
	s := handoverSite(t)
	s.do(ElectLeaders{})
	req := s.takeRequest(1)
	s.do(DeleteTopics{Topics: []DeleteTopic{{Name: "t"}}})
	released := s.respond(req, handover.Choice{Successor: 1})
	if err := released[0].([]ElectLeadersResult)[0].Partitions[0].Err; !errors.Is(err, kafkaproto.ErrUnknownTopicOrPartition) {
		t.Errorf("the result is %v", err)
	}
}
