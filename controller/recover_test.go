package controller

import (
	"slices"
	"testing"
	"time"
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
	after, losses, err := before.Recovered(RecoverOptions{ID: "r", Survivor: 1, LostVoters: map[int32]string{2: "2.b", 3: "3.c"}})
	if err != nil || !slices.Equal(losses, []PartitionLoss{{"t", 2, 1}, {"t", 3, NoLeader}}) {
		t.Fatalf("%v, %v", losses, err)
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
