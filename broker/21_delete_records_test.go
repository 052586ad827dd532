package broker

import (
	"encoding/binary"
	"log/slog"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/fetchsession"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
)

// deleteUpTo deletes one partition's records below an offset.
func (c *client) deleteUpTo(version int16, topic string, partition int32, offset int64) kmsg.DeleteRecordsResponseTopicPartition {
	c.t.Helper()
	req := kmsg.NewPtrDeleteRecordsRequest()
	req.Version, req.TimeoutMillis = version, 5000
	t := kmsg.NewDeleteRecordsRequestTopic()
	t.Topic = topic
	t.Partitions = []kmsg.DeleteRecordsRequestTopicPartition{{Partition: partition, Offset: offset}}
	req.Topics = append(req.Topics, t)
	return roundTrip[*kmsg.DeleteRecordsResponse](c, req).Topics[0].Partitions[0]
}

func TestDeleteRecordsMovesTheLogStart(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.createTopic("topic", 1)
		c := b.dial()
		for range 9 {
			c.mustProduce("topic", 0, "value")
		}
		for version, step := range []struct{ offset, low int64 }{{2, 2}, {1, 2}, {-1, 9}} {
			got := c.deleteUpTo(int16(version), "topic", 0, step.offset)
			if got.ErrorCode != 0 || got.LowWatermark != step.low {
				t.Errorf("v%d: %+v, want %d", version, got, step.low)
			}
			if start := c.listed(7, "topic", -2).Offset; start != step.low {
				t.Errorf("the log starts at %d, want %d", start, step.low)
			}
		}
	})
}

func TestDeleteRecordsErrors(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.createTopic("topic", 1)
		b.createTopic("compacted", 1, "cleanup.policy=compact")
		b.createTopic("both", 1, "cleanup.policy=compact,delete")
		b.createTopic("__consumer_offsets", 1)
		c := b.dial()
		c.mustProduce("topic", 0, "value")
		for _, r := range []struct {
			topic     string
			partition int32
			offset    int64
			want      *kafkaproto.Error
		}{
			{"topic", 0, 2, kafkaproto.ErrOffsetOutOfRange}, {"topic", 0, -2, kafkaproto.ErrOffsetOutOfRange},
			{"topic", 1, 0, kafkaproto.ErrUnknownTopicOrPartition}, {"absent", 0, 0, kafkaproto.ErrUnknownTopicOrPartition},
			{"compacted", 0, 0, kafkaproto.ErrPolicyViolation}, {"both", 0, 0, nil},
			{"__consumer_offsets", 0, 0, kafkaproto.ErrInvalidTopicException},
		} {
			got := c.deleteUpTo(2, r.topic, r.partition, r.offset)
			mustBeCode(t, r.topic, got.ErrorCode, r.want)
			if r.want != nil && got.LowWatermark != -1 {
				t.Errorf("%s: low watermark %d", r.topic, got.LowWatermark)
			}
		}
	})
}

// followerFetch is what broker 2 sends to follow a partition: it has everything below end, flushed, and its log begins at start.
func followerFetch(topic *controller.Topic, end, start int64) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.ReplicaState.ID, req.SessionEpoch = 17, 2, fetchsession.FinalEpoch
	req.MaxBytes = 1 << 20
	t := kmsg.NewFetchRequestTopic()
	t.TopicID = topic.ID
	p := kmsg.NewFetchRequestTopicPartition()
	p.CurrentLeaderEpoch, p.FetchOffset, p.LogStartOffset, p.PartitionMaxBytes = -1, end, start, 1<<20
	p.UnknownTags.Set(kafkaproto.TagFlushedEnd, binary.BigEndian.AppendUint64(nil, uint64(end)))
	t.Partitions = append(t.Partitions, p)
	req.Topics = append(req.Topics, t)
	return req
}

func TestDeleteRecordsWaitsForTheFollowersThatAreAlive(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.addBroker(2, false, plaintext("other", 9092))
		result, err := b.quorum.Submit(t.Context(), controller.CreateTopics{Topics: []controller.CreateTopic{{
			Name: "t", NumPartitions: -1, ReplicationFactor: -1, Assignments: []controller.Assignment{{Brokers: []int32{1, 2}}},
		}}})
		must(t, err)
		must(t, result.([]controller.CreateTopicResult)[0].Err)
		topic, _ := b.quorum.Image().Topic("t")
		c, follower := b.dial(), b.dial()
		produce := produceRequest("t", 0, batchOf("a"))
		produce.Acks = 1
		for range 3 {
			roundTrip[*kmsg.ProduceResponse](c, produce)
		}
		follow := func(start int64) {
			t.Helper()
			if p := roundTrip[*kmsg.FetchResponse](follower, followerFetch(topic, 3, start)).Topics[0].Partitions[0]; p.ErrorCode != 0 || p.HighWatermark != 3 {
				t.Fatalf("the follower got %+v", p)
			}
		}
		deletion := func(upTo int64, timeout int32) *kmsg.DeleteRecordsRequest {
			req := kmsg.NewPtrDeleteRecordsRequest()
			req.Version, req.TimeoutMillis = 2, timeout
			req.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: upTo}}}}
			return req
		}
		follow(0)

		for _, timeout := range []int32{0, 30} {
			got := roundTrip[*kmsg.DeleteRecordsResponse](c, deletion(1, timeout)).Topics[0].Partitions[0]
			mustBeCode(t, "while the follower has the record", got.ErrorCode, kafkaproto.ErrRequestTimedOut)
		}

		req := deletion(2, 60_000)
		sent := c.send(req)
		c.mustBeWaiting()
		follow(1)
		c.mustBeWaiting()
		follow(2)
		if got := c.receive(sent, req).(*kmsg.DeleteRecordsResponse).Topics[0].Partitions[0]; got.ErrorCode != 0 || got.LowWatermark != 2 {
			t.Errorf("once the follower has deleted: %+v", got)
		}

		req = deletion(-1, 60_000)
		sent = c.send(req)
		c.mustBeWaiting()
		other, _ := b.quorum.Image().Broker(2)
		_, err = b.quorum.Submit(t.Context(), controller.FenceBroker{ID: 2, Epoch: other.Epoch})
		must(t, err)
		if got := c.receive(sent, req).(*kmsg.DeleteRecordsResponse).Topics[0].Partitions[0]; got.ErrorCode != 0 || got.LowWatermark != 3 {
			t.Errorf("once the follower is dead: %+v", got)
		}
	})
}

func TestDeletedRecordsAreLoggedWithTheClient(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t, func(s *brokerSetup) { s.logLevel = slog.LevelInfo })
		b.createTopic("topic", 1)
		c := b.dial()
		c.mustProduce("topic", 0, "value")
		c.deleteUpTo(2, "topic", 0, 5) // out of range
		c.deleteUpTo(2, "topic", 0, -1)
		text := strings.Join(b.logged.lines(), "\n")
		if strings.Count(text, "records deleted") != 1 || !strings.Contains(text, `resource=topic detail="partition 0 before offset 1" principal=User:ANONYMOUS`) {
			t.Errorf("logged %s", text)
		}
	})
}
