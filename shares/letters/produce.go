package letters

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/backoff"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/peer"
	"github.com/streambus/streambus/registry/topicconfig"
)

// topicKey is the property of a group that names the topic.
const topicKey = "errors.deadletterqueue.topic.name"

// errNotAllowed is the error of a topic that must not have letters. Trying again does not help.
var errNotAllowed = errors.New("the topic cannot be used as a dead-letter queue")

// write tries to write a bundle until that works, or was tried often enough.
func (s *Sender) write(b *bundle) (err error) {
	for n := range tries {
		if n > 0 && !env.Sleep(s.Ending, s.Clock, backoff.Delay(firstPause, lastPause, n)) {
			return err
		}
		if err = s.writeOnce(b); err == nil || errors.Is(err, errNotAllowed) {
			return err
		}
	}
	return err
}

func (s *Sender) writeOnce(b *bundle) error {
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

// topic finds the topic for a group's letters, and creates it if it may.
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
		answer, err := s.Submit(s.Ending, controller.CreateTopics{Topics: []controller.CreateTopic{{
			Name: name, NumPartitions: -1, ReplicationFactor: -1,
			Configs: map[string]*string{"errors.deadletterqueue.group.enable": &yes, "message.timestamp.type": &created},
		}}})
		if answers, isList := answer.([]controller.CreateTopicAnswer); err == nil && isList && len(answers) == 1 {
			err = answers[0].Err
		}
		if topic, ok = s.Image().Topic(name); !ok {
			return nil, fmt.Errorf("creating topic %q: %w", name, err)
		}
	}
	if c, err := s.Config.Topic(s.Image().Config(controller.TopicConfig, name)); err != nil || !c.DeadLetterQueueGroup {
		return nil, fmt.Errorf("%w: %q does not have errors.deadletterqueue.group.enable", errNotAllowed, name)
	}
	return topic, nil
}

// append writes to a partition that this node leads.
func (s *Sender) append(id kafkaproto.TopicPartition, batch kafkaproto.Batch) error {
	p, err := s.Partitions.Partition(id)
	if err != nil {
		return err
	}
	answer := make(chan error, 1)
	p.Append(partition.AppendRequest{
		Records: batch, Acks: -1, Timeout: s.timeout(), CurrentLeaderEpoch: kafkaproto.NoLeaderEpoch, Client: true, Version: 9,
		Done: func(r partition.AppendResult) { answer <- r.Err },
	})
	return <-answer
}

func (s *Sender) timeout() time.Duration { return s.Config.Duration("request.timeout.ms") }

// produce has another node write.
func (s *Sender) produce(node int32, topic *controller.Topic, id kafkaproto.PartitionID, batch kafkaproto.Batch) error {
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.TimeoutMillis = -1, int32(s.timeout().Milliseconds())
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: topic.Name, TopicID: topic.ID, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: int32(id), Records: batch}}}}
	ctx, cancel := context.WithCancel(s.Ending)
	defer cancel()
	defer s.Clock.AfterFunc(s.timeout(), cancel).Stop()
	answer, err := s.Peers.Do(ctx, node, peer.LettersLane, req)
	if err != nil {
		return err
	}
	resp := answer.(*kmsg.ProduceResponse)
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return fmt.Errorf("node %d returned no result for the dead-letter records", node)
	}
	if code := resp.Topics[0].Partitions[0].ErrorCode; code != 0 {
		return kafkaproto.ErrorForCode(code)
	}
	return nil
}
