package controller

import (
	"fmt"
	"testing"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// Run it with -benchtime=1x.
func BenchmarkDecisionsWithAThousandBrokers(b *testing.B) {
	m := NewMachine(NewImage(), Defaults{MinInSyncReplicas: 2})
	now := time.Unix(1e9, 0)
	do := func(c Command) (any, time.Duration) {
		t0 := time.Now()
		r := m.Step(now, Input{Command: c})
		d := time.Since(t0)
		if err := m.Replay(r.Records); err != nil {
			b.Fatal(err)
		}
		if len(r.Replies) == 0 {
			return nil, d
		}
		if r.Replies[0].Err != nil {
			b.Fatal(r.Replies[0].Err)
		}
		return r.Replies[0].Value, d
	}
	do(CreateCluster{ID: [16]byte{1}})
	for id := int32(1); id <= 1000; id++ {
		v, _ := do(RegisterBroker{ID: id, Incarnation: [16]byte{1}, Clean: true})
		do(UnfenceBroker{ID: id, Epoch: v.(RegisterBrokerResult).Epoch})
	}
	var rs []Reassignment
	for k := range 100 {
		topic := CreateTopic{Name: fmt.Sprint("t", k), NumPartitions: -1, ReplicationFactor: -1}
		for i := range 100 {
			a := int32((k*100+i)%997 + 1)
			topic.Assignments = append(topic.Assignments, Assignment{Partition: kafkaproto.PartitionID(i), Brokers: []int32{a, a + 1, a + 2}})
			rs = append(rs, Reassignment{topic.Name, kafkaproto.PartitionID(i), []int32{a + 1, a + 2}})
		}
		do(CreateTopics{Topics: []CreateTopic{topic}, IDs: []kafkaproto.TopicID{{1, byte(k)}}})
	}
	var total time.Duration
	for range 200 {
		tp := kafkaproto.TopicPartition{Topic: kafkaproto.TopicID{1, 99}}
		p, _ := m.Image().Partition(tp)
		to := []int32{p.Replicas[0], p.Replicas[2], p.Replicas[1]}
		_, d := do(AlterReassignments{Partitions: []Reassignment{{"t99", 0, to}}})
		total += d
	}
	b.ReportMetric(float64(total.Microseconds())/200, "µs/change")
	_, d := do(AlterReassignments{Partitions: rs})
	b.ReportMetric(d.Seconds(), "s/10000-reassignments")
}
