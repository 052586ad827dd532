package controller

import (
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// Node 1 survives, and registers after a crash. It must lead every partition of which it has the best remaining replica.
func TestRecoveredPartitionsElectTheSurvivor(t *testing.T) {
	t.Parallel()
	topic := [16]byte{1}
	events := append(firstReleaseCluster(), &TopicCreated{ID: topic, Name: "t"})
	for _, p := range []Partition{
		{ID: 0, Leader: 2, Replicas: []int32{2, 3, 1}, ISR: []int32{2, 3, 1}},
		{ID: 1, Leader: 2, Replicas: []int32{2, 3, 1}, ISR: []int32{2}, ELR: []int32{1}},
		{ID: 2, Leader: 2, Replicas: []int32{2, 3, 1}, ISR: []int32{2, 3}},
		{ID: 3, Leader: 2, Replicas: []int32{2, 3}, ISR: []int32{2, 3}},
		{ID: 4, Leader: 2, Replicas: []int32{2, 1, 4}, ISR: []int32{2, 4}}, // broker 4 is no voter, and survives too
	} {
		events = append(events, &PartitionChanged{Topic: topic, Partition: p})
	}
	before, _, err := NewImage().Replay(events)
	if err != nil {
		t.Fatal(err)
	}
	after, losses, err := before.Recovered(RecoverOptions{ID: "r", At: 5, Survivor: 1, LostVoters: map[int32]string{2: "2.b", 3: "3.c"}})
	if err != nil || !slices.Equal(losses, []PartitionLoss{{"t", 2, 1}, {"t", 3, NoLeader}}) {
		t.Fatalf("%v, %v", losses, err)
	}
	if got := RewindsOf(after); got != (Rewinds{Metadata: 5}) {
		t.Errorf("the rewinds are %+v", got)
	}
	m := NewMachine(after, Defaults{})
	if err := m.Replay(m.Step(time.Unix(1, 0), Input{Command: RegisterBroker{ID: 1, Incarnation: [16]byte{1}}}).Records); err != nil {
		t.Fatal(err)
	}
	recovered, _ := m.Image().Topic("t")
	for i, want := range []int32{1, 1, 1, NoLeader, NoLeader} {
		if p := recovered.Partitions[i]; p.Leader != want || p.LeaderEpoch < restoredEpochs {
			t.Errorf("%+v, want leader %d in a much later epoch", p, want)
		}
	}
}

// Broker 2 was out of sync and has a new disk; broker 1 was out of sync and has records. Only broker 3 could lead cleanly.
func TestUncleanElectionSkipsAnEmptyReplacement(t *testing.T) {
	t.Parallel()
	topic := [16]byte{1}
	image, _, err := NewImage().Replay(append(firstReleaseCluster(), &TopicCreated{ID: topic, Name: "t"},
		&BrokerRegistered{Broker: Broker{ID: 2, Fenced: true, Directories: [][16]byte{{2}}}},
		&PartitionChanged{Topic: topic, Partition: Partition{Leader: NoLeader, Replicas: []int32{2, 1, 3}, ISR: []int32{3}}}))
	if err != nil {
		t.Fatal(err)
	}
	m := NewMachine(image, Defaults{})
	for i, step := range []struct {
		directory byte
		want      int32
	}{{9, 1}, {9, 1}, {2, 2}} { // replaced, restarted, and back with its old disk
		register := RegisterBroker{ID: 2, Incarnation: [16]byte{byte(i + 1)}, Directories: [][16]byte{{step.directory}}}
		if err := m.Replay(m.Step(time.Unix(int64(i+1)*3600, 0), Input{Command: register}).Records); err != nil {
			t.Fatal(err)
		}
		now, _ := m.Image().Topic("t")
		p := now.Partitions[0]
		e := election{img: m.Image(), uncleanChoices: map[kafkaproto.TopicPartition]uncleanChoice{}, successor: NoLeader, leaving: NoLeader, registering: NoLeader, unfenced: NoLeader, activeBrokers: map[int32]bool{1: true, 2: true}}
		if got := e.chooseLeader(p, topicRules{topic: topic, unclean: true}); got != step.want || !slices.Equal(p.ISR, []int32{3}) {
			t.Errorf("step %d: leader %d for %+v, want %d", i, got, p, step.want)
		}
	}
}
