package deadletter

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/topicconfig"
	"github.com/streambus/streambus/internal/concurrency/backoff"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/partition/interbroker"
)

// topicKey is the group config that names the dead-letter topic.
const topicKey = "errors.deadletterqueue.topic.name"

// errNotAllowed means that the topic may not be used as a dead-letter queue. It is not retriable.
var errNotAllowed = errors.New("the topic cannot be used as a dead-letter queue")

// errMetadataBehind means that the controller has created the topic, but this node has not applied that yet. It is retriable.
var errMetadataBehind = errors.New("the topic is not in this node's metadata yet")

// write writes a batch, with retries.
func (s *Sender) write(b *letterBatch) (err error) {
	for n := range maxAttempts {
		if n > 0 && !env.Sleep(s.Ending, s.Clock, backoff.Delay(initialBackoff, maxBackoff, n-1)) {
			return err
		}
		if err = s.writeOnce(b); err == nil || errors.Is(err, errNotAllowed) {
			return err
		}
	}
	return err
}

func (s *Sender) writeOnce(b *letterBatch) error {
	topic, err := s.topic(config.GroupText(s.Image().Config(controller.GroupConfig, b.key.Group), topicKey))
	if err != nil {
		return err
	}
	batch, err := b.builder.Batch()
	if err != nil {
		return err
	}
	to := topic.Partitions[int(b.key.Partition)%len(topic.Partitions)]
	switch to.Leader {
	case controller.NoLeader:
		return kafkaproto.ErrLeaderNotAvailable
	case s.NodeID:
		return s.append(kafkaproto.TopicPartition{Topic: topic.ID, Partition: to.ID}, batch)
	}
	return s.produce(to.Leader, topic, to.ID, batch)
}

// topic returns the dead-letter topic, and creates it if auto-creation is enabled.
func (s *Sender) topic(name string) (*controller.Topic, error) {
	if prefix := s.Config.String("errors.deadletterqueue.topic.name.prefix"); name == "" || !strings.HasPrefix(name, prefix) {
		return nil, fmt.Errorf("%w: the name %q does not begin with %q", errNotAllowed, name, prefix)
	}
	topic, ok := s.Image().Topic(name)
	if !ok {
		if !s.Config.Bool("errors.deadletterqueue.auto.create.topics.enable") || topicconfig.Reserved(name, s.Config) {
			return nil, fmt.Errorf("%w: there is no topic %q", errNotAllowed, name)
		}
		yes, created := "true", "CreateTime"
		result, err := s.Submit(s.Ending, controller.CreateTopics{Topics: []controller.CreateTopic{{
			Name: name, NumPartitions: -1, ReplicationFactor: -1,
			Configs: map[string]*string{"errors.deadletterqueue.group.enable": &yes, "message.timestamp.type": &created},
		}}})
		if results, isList := result.([]controller.CreateTopicResult); err == nil && isList && len(results) == 1 {
			err = results[0].Err
		}
		if topic, ok = s.Image().Topic(name); !ok {
			return nil, fmt.Errorf("creating topic %q: %w", name, cmp.Or(err, errMetadataBehind))
		}
	}
	if c, err := s.Config.StoredTopic(s.Image().Config(controller.TopicConfig, name)); err != nil || !c.DeadLetterQueueGroup {
		return nil, fmt.Errorf("%w: %q does not have errors.deadletterqueue.group.enable", errNotAllowed, name)
	}
	return topic, nil
}

// append writes to a partition that this node leads, and waits for the result.
func (s *Sender) append(id kafkaproto.TopicPartition, batch kafkaproto.Batch) error {
	p, err := s.Partitions.Partition(id)
	if err != nil {
		return err
	}
	result := make(chan error, 1)
	p.Append(partition.AppendRequest{
		Records: batch, Acks: -1, Timeout: s.timeout(), CurrentLeaderEpoch: kafkaproto.NoLeaderEpoch, Client: true, Version: 9,
		Done: func(r partition.AppendResult) { result <- r.Err },
	})
	return <-result
}

func (s *Sender) timeout() time.Duration { return s.Config.Duration("request.timeout.ms") }

// produce sends a Produce request to the partition's leader on another node.
func (s *Sender) produce(node int32, topic *controller.Topic, id kafkaproto.PartitionID, batch kafkaproto.Batch) error {
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.TimeoutMillis = -1, int32(s.timeout().Milliseconds())
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: topic.Name, TopicID: topic.ID, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: int32(id), Records: batch}}}}
	ctx, cancel := context.WithCancel(s.Ending)
	defer cancel()
	defer s.Clock.AfterFunc(s.timeout(), cancel).Stop()
	raw, err := s.Peers.Do(ctx, node, interbroker.LettersLane, req)
	if err != nil {
		return err
	}
	resp := raw.(*kmsg.ProduceResponse)
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return fmt.Errorf("node %d returned no result for the dead-letter records", node)
	}
	if code := resp.Topics[0].Partitions[0].ErrorCode; code != 0 {
		return kafkaproto.ErrorForCode(code)
	}
	return nil
}
