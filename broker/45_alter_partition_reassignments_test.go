package broker

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
)

func reassigned(c *client, version int16, topic string, partition int32, replicas []int32, mayChangeFactor bool) kmsg.AlterPartitionAssignmentsResponseTopicPartition {
	req := at(version, kmsg.NewPtrAlterPartitionAssignmentsRequest())
	req.AllowReplicationFactorChange = mayChangeFactor
	req.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: topic, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{
		{Partition: partition, Replicas: replicas},
	}}}
	return roundTrip[*kmsg.AlterPartitionAssignmentsResponse](c, req).Topics[0].Partitions[0]
}

func TestReassignmentsHaveResultPerPartition(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.createTopic("t", 1)
		c := b.dial()
		for _, test := range []struct {
			topic     string
			partition int32
			replicas  []int32
			want      *kafkaproto.Error
			text      string
		}{
			{"t", 0, []int32{1}, nil, ""},
			{"t", 0, []int32{2}, kafkaproto.ErrInvalidReplicaAssignment, "no such broker is registered"},
			{"t", 0, []int32{}, kafkaproto.ErrInvalidReplicaAssignment, "empty replica list"},
			{"t", 0, nil, kafkaproto.ErrNoReassignmentInProgress, ""},
			{"t", 1, []int32{1}, kafkaproto.ErrUnknownTopicOrPartition, "t:1"},
			{"t", -1, []int32{1}, kafkaproto.ErrUnknownTopicOrPartition, "t:-1"},
			{"none", 0, []int32{1}, kafkaproto.ErrUnknownTopicOrPartition, "none"},
		} {
			for version := range int16(2) {
				p := reassigned(c, version, test.topic, test.partition, test.replicas, true)
				want := int16(0)
				if test.want != nil {
					want = test.want.Num
				}
				if p.Partition != test.partition || p.ErrorCode != want || !strings.Contains(textOf(p.ErrorMessage), test.text) {
					t.Errorf("v%d, %s-%d to %v: %d %q, want %d", version, test.topic, test.partition, test.replicas, p.ErrorCode, textOf(p.ErrorMessage), want)
				}
			}
		}
	})
}

func TestAMoveIsListedUntilItIsCancelled(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.createTopic("t", 2)
		b.createTopic("still", 1)
		b.addBroker(2, true) // fenced, so that the reassignment stays in progress
		c := b.dial()
		if p := reassigned(c, 1, "t", 1, []int32{2, 1}, false); p.ErrorCode != kafkaproto.ErrInvalidReplicationFactor.Num {
			t.Errorf("another number of replicas, which the request forbids: %d", p.ErrorCode)
		}
		if p := reassigned(c, 1, "t", 1, []int32{2}, false); p.ErrorCode != 0 {
			t.Fatalf("%d %s", p.ErrorCode, textOf(p.ErrorMessage))
		}
		req := kmsg.NewPtrListPartitionReassignmentsRequest()
		for _, test := range []struct {
			topics []kmsg.ListPartitionReassignmentsRequestTopic
			moving bool
		}{
			{nil, true},
			{[]kmsg.ListPartitionReassignmentsRequestTopic{{Topic: "t", Partitions: []int32{0, 1}}, {Topic: "none", Partitions: []int32{0}}}, true},
			{[]kmsg.ListPartitionReassignmentsRequestTopic{{Topic: "t", Partitions: []int32{0}}, {Topic: "still", Partitions: []int32{0}}}, false},
			{[]kmsg.ListPartitionReassignmentsRequestTopic{}, false},
		} {
			req.Topics = test.topics
			resp := roundTrip[*kmsg.ListPartitionReassignmentsResponse](c, req)
			if !test.moving {
				if len(resp.Topics) != 0 {
					t.Errorf("%+v: %+v", test.topics, resp)
				}
				continue
			}
			if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
				t.Fatalf("%+v: %+v", test.topics, resp)
			}
			p := resp.Topics[0].Partitions[0]
			if resp.Topics[0].Topic != "t" || p.Partition != 1 || !slices.Equal(p.Replicas, []int32{2, 1}) || !slices.Equal(p.AddingReplicas, []int32{2}) || !slices.Equal(p.RemovingReplicas, []int32{1}) {
				t.Errorf("%+v: %+v", test.topics, resp)
			}
		}
		if p := reassigned(c, 0, "t", 1, nil, true); p.ErrorCode != 0 {
			t.Errorf("cancel: %d %s", p.ErrorCode, textOf(p.ErrorMessage))
		}
		req.Topics = nil
		if resp := roundTrip[*kmsg.ListPartitionReassignmentsResponse](c, req); len(resp.Topics) != 0 {
			t.Errorf("after it was cancelled: %+v", resp)
		}
	})
}
