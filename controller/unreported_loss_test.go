package controller

import (
	"testing"
	"time"

	"github.com/streambus/streambus/internal/extension/handover"
)

// startEmpty starts a broker whose volume is not mounted.
func (s *site) startEmpty(id int32) {
	s.starts++
	s.do(RegisterBroker{ID: id, Incarnation: [16]byte{s.starts}, Directories: [][16]byte{{byte(id), 9}}, Clean: true, Previous: &PreviousRun{}})
	s.do(UnfenceBroker{ID: id, Epoch: s.epoch(id)})
	s.running[id] = true
	s.ends[id] = 0
}

func (s *site) shutDown(ids ...int32) {
	for _, id := range ids {
		s.do(BrokerHeartbeat{ID: id, Epoch: s.epoch(id), WantShutdown: true})
		s.do(FenceBroker{ID: id, Epoch: s.epoch(id)})
		s.running[id] = false
		s.run(time.Second)
	}
}

func TestRestoreElectsNoOutOfSyncReplicaInPlaceOfALostOne(t *testing.T) {
	s := newSite(t, Defaults{MinInSyncReplicas: 1}, true, 1, 2, 3)
	s.kill(1, 2)
	s.ends[3] = 200
	image, err := s.machine.Image().Restored(RestoreOptions{})
	if err != nil {
		t.Fatal(err)
	}
	s.machine = NewMachine(image, s.machine.defaults)
	clear(s.running)
	s.newController()
	s.restart(1)
	s.restart(2)
	s.startEmpty(3)
	s.run(time.Minute)
	s.wantLeader(NoLeader)
	s.do(ElectLeaders{Unclean: true})
	if s.state().Leader == 3 || s.possibleLoss() != LossUnclean {
		t.Errorf("the unclean election records %q: %s", s.possibleLoss(), partition(s.state()))
	}
}

func TestUnsyncedReplicaWaitsForAMissingDirectory(t *testing.T) {
	s := newSite(t, returnsInTime, true, 3, 1, 2)
	s.kill(1, 2) // they lose power
	s.shutDown(3)
	s.startEmpty(3)
	for _, id := range []int32{1, 2} {
		s.ends[id] = 10
		s.startAs(id, RegisterBroker{Clean: true, AllUnflushed: true, Previous: &PreviousRun{Epoch: s.epoch(id)}})
	}
	s.run(5 * time.Second)
	s.wantLeader(NoLeader)
	s.do(ElectLeaders{Unclean: true})
	if s.state().Leader == 3 || s.possibleLoss() != LossUnclean {
		t.Errorf("the unclean election records %q: %s", s.possibleLoss(), partition(s.state()))
	}
}

func TestElectionWithoutTheLastLeaderIsRecorded(t *testing.T) {
	for name, end := range map[string]func(*site){
		"the wait ends":    func(s *site) { s.run(time.Minute) },
		"unclean election": func(s *site) { s.do(ElectLeaders{Unclean: true}) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, returnsInTime, true, 1, 2, 3)
			s.shutDown(1, 2, 3)
			s.restart(2)
			s.run(time.Second)
			s.wantLeader(NoLeader)
			end(s)
			if s.wantLeader(2); s.possibleLoss() == "" {
				t.Error("no loss is recorded")
			}
		})
	}
}

func TestUncleanElectionOfAPossibleSnapshotIsRecorded(t *testing.T) {
	s := newSite(t, returnsInTime, true, 1, 2, 3)
	s.cutPower(1, 2, 3)
	s.run(time.Minute)
	s.ends[2] = 50
	s.start(2)
	s.run(time.Minute)
	s.wantLeader(NoLeader)
	s.do(ElectLeaders{Unclean: true})
	if s.wantLeader(2); s.possibleLoss() == "" {
		t.Error("no loss is recorded")
	}
}

// The leader responds with NoSuccessor when it sees a later leader epoch, which the cancellation causes.
func TestShutdownHandsOverAgainAfterANewLeaderEpoch(t *testing.T) {
	s := handoverSite(t)
	s.start(4)
	s.reassign(1, 2, 3, 4)
	s.do(BrokerHeartbeat{ID: 2, Epoch: s.epoch(2), WantShutdown: true})
	req := s.takeRequest(1, 3)
	s.reassign()
	if released := s.respond(req, handover.Choice{Successor: handover.NoSuccessor}); len(released) > 0 {
		t.Errorf("the broker gets %+v while it leads: %s", released, partition(s.state()))
	}
}

func TestOptionalHandoverEndsIfItsResultsAreAlwaysLate(t *testing.T) {
	s := handoverSite(t)
	s.do(ElectLeaders{})
	for attempts := 1; len(s.sends) > 0; attempts++ {
		if attempts > 100 {
			t.Fatal("the leader has held its writes for 100 handovers in a row, and the reply still waits")
		}
		req, expires := s.takeRequest(1), s.now.Add(2*time.Second)
		s.run(3 * time.Second)
		s.do(HandoverResult{handover.Result{Request: req.ID, Choices: []handover.Choice{{Topic: outagePartition.Topic, Successor: 1}}, Expires: expires}})
	}
}

// The new controller replaces broker 1 by broker 2, which has stopped too. Broker 1 is then restarted once more before broker 2 starts.
func TestLastLeaderIsAwaitedAfterASecondCleanStop(t *testing.T) {
	s := newSite(t, returnsInTime, true, 1, 2, 3)
	s.shutDown(3)
	s.ends[1] = 110
	clear(s.running)
	s.newController()
	s.do(FenceBroker{ID: 1, Epoch: s.epoch(1)})
	s.do(FenceBroker{ID: 2, Epoch: s.epoch(2)})
	s.restart(1)
	s.run(time.Second)
	s.shutDown(1)
	s.restart(2)
	s.run(time.Second)
	s.restart(1)
	s.run(time.Second)
	s.wantLeader(1)
}
