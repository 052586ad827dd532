package broker

import (
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/registry/topicconfig"
	"github.com/streambus/streambus/security/audit"
)

// autoCreateMillis is how long a request waits for a topic that it creates.
const autoCreateMillis = 5000

// createOnDemand creates topics for a request that blocks its connection meanwhile. Without a controller it fails at once: the client
// repeats the request, and its writes to other topics would otherwise wait behind each attempt.
func (s *Server) createOnDemand(topics []controller.CreateTopic) ([]controller.CreateTopicAnswer, error) {
	if s.partitions.LeaseExpired() {
		return nil, kafkaproto.ErrNotController.With("this broker reaches no active controller")
	}
	return submit[[]controller.CreateTopicAnswer](s, controller.CreateTopics{Topics: topics}, autoCreateMillis)
}

// createMissing creates the topics that a Metadata request names and that don't exist, if the configuration and the client's rights allow
// it. It returns the errors for the client by topic. Clients may retry after most of them, but not after those of invalid names and missing
// rights.
func (s *Server) createMissing(r *request, req *kmsg.MetadataRequest) map[string]error {
	if asksForAll(req) || !s.config.Bool("auto.create.topics.enable") || req.Version >= 4 && !req.AllowAutoTopicCreation || s.quorum.Image().Standby() != nil {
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
	answers, err := s.createOnDemand(topics)
	if err != nil {
		s.log.Warn("cannot auto-create topics", "topics", len(topics), "first", topics[0].Name, "error", err)
		for _, t := range topics {
			failed[t.Name] = kafkaproto.ErrLeaderNotAvailable
		}
		return failed
	}
	s.noteAutoCreated(r.event(audit.Changed), answers)
	for _, a := range answers {
		switch {
		case a.Err == nil:
		case errors.Is(a.Err, kafkaproto.ErrTopicAlreadyExists): // another request has created it
		case errors.Is(a.Err, kafkaproto.ErrInvalidTopicException):
			failed[a.Name] = a.Err
		default:
			s.log.Warn("cannot auto-create topic", "topic", a.Name, "error", a.Err)
			failed[a.Name] = kafkaproto.ErrLeaderNotAvailable
		}
	}
	return failed
}

// missingTopics returns the topics that the request names and that don't exist. It leaves out invalid and reserved names, and topics that
// the client has no right to see.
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

// topicOnDemand returns the settings of a topic that is created because a request names it: the broker's defaults, or for a coordinator's
// topic what the coordinator needs.
func (s *Server) topicOnDemand(name string, image *controller.Image) controller.CreateTopic {
	t := controller.CreateTopic{Name: name, NumPartitions: -1, ReplicationFactor: -1}
	keys, internal := internalTopicKeys[name]
	if !internal {
		return t
	}
	bytes := s.config.String(keys.segmentBytes)
	t.NumPartitions = int32(s.config.Int(keys.partitions))
	t.ReplicationFactor = s.internalReplicas(keys.replication, image)
	t.Configs = map[string]*string{"segment.bytes": &bytes}
	for name, value := range keys.fixed {
		t.Configs[name] = &value
	}
	if keys.minISR != "" {
		isr := s.config.String(keys.minISR)
		if int(t.ReplicationFactor) < s.config.Int(keys.minISR) {
			isr = "1"
		}
		t.Configs["min.insync.replicas"] = &isr
	}
	return t
}

// internalTopicKeys has what Kafka sets for each coordinator's topic: configs that are always the same, and the broker properties with the
// others.
var internalTopicKeys = map[string]struct {
	fixed                                         map[string]string
	partitions, replication, segmentBytes, minISR string
}{
	kafkaproto.OffsetsTopic: {
		map[string]string{"cleanup.policy": "compact", "compression.type": "producer"},
		"offsets.topic.num.partitions", "offsets.topic.replication.factor", "offsets.topic.segment.bytes", "",
	},
	kafkaproto.TransactionsTopic: {
		map[string]string{"cleanup.policy": "compact", "compression.type": "uncompressed", "unclean.leader.election.enable": "false"},
		"transaction.state.log.num.partitions", "transaction.state.log.replication.factor", "transaction.state.log.segment.bytes",
		"transaction.state.log.min.isr",
	},
	kafkaproto.ShareGroupsTopic: {
		map[string]string{"cleanup.policy": "delete", "compression.type": "producer", "retention.ms": "-1"},
		"share.coordinator.state.topic.num.partitions", "share.coordinator.state.topic.replication.factor",
		"share.coordinator.state.topic.segment.bytes", "share.coordinator.state.topic.min.isr",
	},
}

// internalReplicas returns the replication factor of a coordinator's topic: what key is set to, or else Kafka's default of 3, reduced to
// the number of active brokers.
func (s *Server) internalReplicas(key string, image *controller.Image) int16 {
	factor := s.config.Int(key)
	if s.config.Origin(key) != 0 {
		return int16(factor)
	}
	brokers := 0
	for b := range image.Brokers() {
		if b.Active() {
			brokers++
		}
	}
	return int16(max(1, min(factor, brokers)))
}
