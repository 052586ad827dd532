package broker

import (
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/topicconfig"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/minisr"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security/audit"
)

// autoCreateMillis is the timeout for creating a topic automatically.
const autoCreateMillis = 5000

// createOnDemand creates topics on behalf of a request, which blocks its connection meanwhile. Without a controller it
// fails immediately. The client will retry, and its writes to other topics would otherwise be held up behind each
// attempt.
func (s *Server) createOnDemand(topics []controller.CreateTopic) ([]controller.CreateTopicResult, error) {
	if s.partitions.LeaseExpired() {
		return nil, kafkaproto.ErrNotController.With("this broker reaches no active controller")
	}
	return submit[[]controller.CreateTopicResult](s, controller.CreateTopics{Topics: topics}, autoCreateMillis)
}

// createMissing auto-creates the unknown topics of a Metadata request, if the configuration and the client's ACLs allow
// it. It returns the error for each topic that was not created. All are retriable, except those for invalid names,
// missing permissions and policy violations.
func (s *Server) createMissing(r *request, req *kmsg.MetadataRequest) map[string]error {
	if image := s.quorum.Image(); image.Standby() != nil {
		createAtSource(r, req, image)
		return nil
	}
	if requestsAllTopics(req) || !s.config.Bool("auto.create.topics.enable") || req.Version >= 4 && !req.AllowAutoTopicCreation {
		return nil
	}
	failed := map[string]error{}
	topics := slices.DeleteFunc(s.missingTopics(r, req), func(t controller.CreateTopic) bool {
		err := r.authorizeEither(createOnCluster, createTopic, t.Name)
		if err != nil {
			failed[t.Name] = err
		}
		return err != nil
	})
	if len(topics) == 0 {
		return failed
	}
	results, err := s.createOnDemand(topics)
	if err != nil {
		s.log.Warn("cannot auto-create topics", "topics", len(topics), "first", topics[0].Name, "error", err)
		for _, t := range topics {
			failed[t.Name] = kafkaproto.ErrLeaderNotAvailable
		}
		return failed
	}
	s.noteAutoCreated(r.event(audit.Changed), results)
	for _, a := range results {
		switch {
		case a.Err == nil:
		case errors.Is(a.Err, kafkaproto.ErrTopicAlreadyExists): // another request has created it
		case errors.Is(a.Err, kafkaproto.ErrInvalidTopicException), errors.Is(a.Err, kafkaproto.ErrPolicyViolation):
			failed[a.Name] = a.Err
		default:
			s.log.Warn("cannot auto-create topic", "topic", a.Name, "error", a.Err)
			failed[a.Name] = kafkaproto.ErrLeaderNotAvailable
		}
	}
	return failed
}

// missingTopics returns the requested topics that do not exist. It skips invalid and reserved names, and topics that
// the client may not describe.
func (s *Server) missingTopics(r *request, req *kmsg.MetadataRequest) []controller.CreateTopic {
	image := s.quorum.Image()
	seen := map[string]bool{}
	var topics []controller.CreateTopic
	for i := range req.Topics {
		t := &req.Topics[i]
		if t.Topic == nil || t.TopicID != [16]byte{} || seen[*t.Topic] || controller.ValidateTopicName(*t.Topic) != nil {
			continue
		}
		seen[*t.Topic] = true
		if _, ok := image.Topic(*t.Topic); !ok && !topicconfig.Reserved(*t.Topic, s.config) && r.may(describeTopic, *t.Topic) {
			topics = append(topics, s.topicOnDemand(*t.Topic, image))
		}
	}
	return topics
}

// topicOnDemand returns the settings for an auto-created topic: the broker's defaults, or the coordinator's settings
// for an internal topic.
func (s *Server) topicOnDemand(name string, image *controller.Image) controller.CreateTopic {
	t := controller.CreateTopic{Name: name, NumPartitions: -1, ReplicationFactor: -1}
	keys, internal := internalTopicKeys[name]
	if !internal {
		return t.WithDisklessDefault(s.config)
	}
	bytes := s.config.String(keys.segmentBytes)
	t.NumPartitions = int32(s.config.Int(keys.partitions))
	t.ReplicationFactor = image.ConfiguredReplicas(s.config, keys.replication)
	t.Configs = map[string]*string{"segment.bytes": &bytes}
	for name, value := range keys.fixed {
		t.Configs[name] = &value
	}
	if key := controller.InternalMinISRKeys[name]; key != "" {
		hasDefault := image.Features()[controller.StreambusVersion] >= controller.MinISRLevel
		if !hasDefault && int(t.ReplicationFactor) < s.config.Int(key) { // without learners, a further broker would stop the writes
			t.Configs[minisr.Key] = new("1")
		} else if !hasDefault || s.config.Origin(key) != config.OriginDefault {
			t.Configs[minisr.Key] = new(s.config.String(key))
		}
	}
	return t
}

// internalTopicKeys has Kafka's settings for each internal topic: its fixed configs, and the names of the broker
// properties that supply the others.
var internalTopicKeys = map[string]struct {
	fixed                                 map[string]string
	partitions, replication, segmentBytes string
}{
	kafkaproto.OffsetsTopic: {
		map[string]string{"cleanup.policy": "compact", "compression.type": "producer"},
		"offsets.topic.num.partitions", "offsets.topic.replication.factor", "offsets.topic.segment.bytes",
	},
	kafkaproto.TransactionsTopic: {
		map[string]string{"cleanup.policy": "compact", "compression.type": "uncompressed", "unclean.leader.election.enable": "false"},
		"transaction.state.log.num.partitions", "transaction.state.log.replication.factor", "transaction.state.log.segment.bytes",
	},
	kafkaproto.ShareGroupsTopic: {
		map[string]string{"cleanup.policy": "delete", "compression.type": "producer", "retention.ms": "-1"},
		"share.coordinator.state.topic.num.partitions", "share.coordinator.state.topic.replication.factor",
		"share.coordinator.state.topic.segment.bytes",
	},
}
