package container

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	topicsVariable = "KAFKA_CREATE_TOPICS"
	policyKey      = "cleanup.policy"
	retryInterval  = 250 * time.Millisecond
)

// Topics are the topics of KAFKA_CREATE_TOPICS.
type Topics struct {
	list    []controller.CreateTopic
	timeout time.Duration
}

func (t *translation) parseTopics() error {
	for _, entry := range split(t.env[topicsVariable], cmp.Or(t.env[topicsVariable+"_SEPARATOR"], ",")) {
		entry = strings.Trim(entry, `"'`) // Compose's list syntax keeps quotes
		if entry == "" {
			continue
		}
		topic, err := parseTopic(entry)
		if err == nil && topic.ReplicationFactor > 1 && t.standalone() {
			err = errors.New("this broker is a cluster of one: use 1 replica, or set KAFKA_CONTROLLER_QUORUM_VOTERS (" + votersKey + ") on all brokers")
		}
		if n := len(t.Topics.list); n > 0 && t.Topics.list[n-1].Configs != nil && (entry == "delete" || entry == "compact") {
			err = errors.New("a cleanup policy with a comma needs another " + topicsVariable + "_SEPARATOR")
		}
		if err != nil {
			return fmt.Errorf("%s: %q: %w", topicsVariable, entry, err)
		}
		t.Topics.list = append(t.Topics.list, topic)
	}
	seconds, err := strconv.ParseInt(cmp.Or(t.env["START_TIMEOUT"], "600"), 10, 32)
	if len(t.Topics.list) > 0 && (err != nil || seconds < 1) {
		return errors.New("START_TIMEOUT must be a positive number of seconds")
	}
	t.Topics.timeout = time.Duration(seconds) * time.Second
	return nil
}

func parseTopic(entry string) (controller.CreateTopic, error) {
	var fields [4]string
	given := strings.Split(entry, ":")
	copy(fields[:], given)
	partitions, partitionsErr := strconv.ParseInt(cmp.Or(fields[1], "1"), 10, 32)
	replicas, replicasErr := strconv.ParseInt(cmp.Or(fields[2], "-1"), 10, 16)
	valid := func(n int64) bool { return n > 0 || n == -1 } // -1 selects the broker's default
	if len(given) > len(fields) || partitionsErr != nil || replicasErr != nil || !valid(partitions) || !valid(replicas) {
		return controller.CreateTopic{}, errors.New("expected NAME[:PARTITIONS[:REPLICAS[:CLEANUP_POLICY]]]")
	}
	topic := controller.CreateTopic{Name: fields[0], NumPartitions: int32(partitions), ReplicationFactor: int16(replicas)}
	if policy := fields[3]; policy != "" {
		if err := config.ValidateTopic(policyKey, policy); err != nil {
			return topic, err
		}
		topic.Configs = map[string]*string{policyKey: &policy}
	}
	if strings.HasPrefix(topic.Name, "--") {
		return topic, errors.New("options of kafka-topics are not supported: create this topic with kafka-topics")
	}
	return topic, controller.ValidateTopicName(topic.Name)
}

// Quorum is the metadata quorum of a running node.
type Quorum interface {
	Submit(context.Context, controller.Command) (any, error)
	Image() *controller.Image
}

// Create creates the missing topics, waiting up to START_TIMEOUT for enough brokers. It submits directly to the controller, so it needs no
// credentials on a secured cluster. Existing topics are not changed.
func (t Topics) Create(ctx context.Context, quorum Quorum, logger *slog.Logger) error {
	ctx, cancel := context.WithTimeout(ctx, t.timeout)
	defer cancel()
	for _, topic := range t.list {
		if err := createTopic(ctx, quorum, topic, logger); err != nil {
			return fmt.Errorf("%s: topic %s: %w", topicsVariable, topic.Name, err)
		}
	}
	return nil
}

func createTopic(ctx context.Context, quorum Quorum, topic controller.CreateTopic, logger *slog.Logger) error {
	for attempt := 0; ; attempt++ {
		image := quorum.Image()
		if _, exists := image.Topic(topic.Name); exists {
			if want := topic.Configs[policyKey]; want != nil && image.Config(controller.TopicConfig, topic.Name)[policyKey] != *want {
				logger.Warn("existing topic lacks the cleanup policy of "+topicsVariable, "topic", topic.Name, "policy", *want)
			}
			return nil
		}
		result, err := quorum.Submit(ctx, controller.CreateTopics{Topics: []controller.CreateTopic{topic}})
		if err == nil {
			err = result.([]controller.CreateTopicResult)[0].Err
		}
		switch kafkaproto.Code(err) {
		case kafkaproto.Code(kafkaproto.ErrInvalidReplicationFactor):
			if attempt == 0 {
				logger.Info("waiting for more brokers to create a topic", "topic", topic.Name, "replicas", topic.ReplicationFactor)
			}
		case kafkaproto.Code(kafkaproto.ErrTopicAlreadyExists), kafkaproto.Code(kafkaproto.ErrNotController), kafkaproto.Code(kafkaproto.ErrRequestTimedOut):
		default:
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(retryInterval):
		}
	}
}
