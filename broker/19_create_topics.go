package broker

// CreateTopics (key 19): creates topics through the active controller, and responds once this node has applied the
// change
//
// Versions: 0-7. validate_only from 1, the partition count, replication factor and effective configs in the response
// (KIP-525) from 5, topic ids (KIP-516) from 7.
//
// Behaviour:
//   - A partition count or replication factor of -1 selects the broker's default (KIP-464). Kafka's clients send this
//     from version 4 on, but every version accepts it.
//   - A duplicate topic name gets a single response entry.
//   - The controller validates each config on its own. This handler checks the constraints between configs, which
//     depend on the broker's defaults.
//   - The controller enforces topic.policy.* (controller/topic_policy.go). Policy plugins cannot be loaded.

import (
	"cmp"
	"log/slog"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/topicconfig"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/minisr"
	"github.com/streambus/streambus/kafkaproto"
)

func handleCreateTopics(s *Server, r *request) {
	req := r.req.(*kmsg.CreateTopicsRequest)
	command := controller.CreateTopics{ValidateOnly: req.Version >= 1 && req.ValidateOnly}
	image := s.quorum.Image()
	rejected := map[string]error{}
	for i := range req.Topics {
		t := newTopic(&req.Topics[i]).WithDisklessDefault(s.config)
		if r.authorizeEither(createOnCluster, createTopic, t.Name) != nil {
			rejected[t.Name] = kafkaproto.ErrTopicAuthorizationFailed.With("Authorization failed.")
			continue
		}
		if topicconfig.Reserved(t.Name, s.config) && r.authorize(alterBrokerConfigs, clusterResource) != nil {
			rejected[t.Name] = kafkaproto.ErrTopicAuthorizationFailed.With("Creating the schema registry's topic requires ALTER_CONFIGS on the cluster.")
			continue
		}
		if _, exists := image.Topic(t.Name); !exists {
			if err := s.checkConfigCombination(t.Configs); err != nil {
				rejected[t.Name] = err
				continue
			}
		}
		if !command.ValidateOnly {
			if err := r.recordMutations(s.partitionsOf(&t), 6); err != nil {
				rejected[t.Name] = err
				continue
			}
		}
		command.Topics = append(command.Topics, t)
	}
	var results []controller.CreateTopicResult
	if len(command.Topics) > 0 {
		var err error
		if results, err = submit[[]controller.CreateTopicResult](s, command, req.TimeoutMillis); err != nil {
			r.fail(err)
			return
		}
	}
	if !command.ValidateOnly {
		warnOfCreatedTopics(s.log, command.Topics, results)
	}
	r.reply(s.createTopicsResponse(r, req, results, rejected))
}

// warnOfCreatedTopics logs the configs without effect of the topics that were created.
func warnOfCreatedTopics(log *slog.Logger, topics []controller.CreateTopic, results []controller.CreateTopicResult) {
	created := make(map[string]bool, len(results))
	for i := range results {
		created[results[i].Name] = results[i].Err == nil
	}
	for i := range topics {
		if created[topics[i].Name] {
			warnOfIgnoredTopicConfigs(log, topics[i].Name, topics[i].Configs)
		}
	}
}

// partitionsOf counts the partitions of a topic that is to be created.
func (s *Server) partitionsOf(t *controller.CreateTopic) int {
	switch {
	case len(t.Assignments) > 0:
		return len(t.Assignments)
	case t.NumPartitions > 0:
		return int(t.NumPartitions)
	}
	return s.config.Int("num.partitions")
}

func newTopic(t *kmsg.CreateTopicsRequestTopic) controller.CreateTopic {
	out := controller.CreateTopic{
		Name: t.Topic, NumPartitions: t.NumPartitions, ReplicationFactor: t.ReplicationFactor,
		Configs: make(map[string]*string, len(t.Configs)),
	}
	for _, a := range t.ReplicaAssignment {
		out.Assignments = append(out.Assignments, controller.Assignment{
			Partition: kafkaproto.PartitionID(a.Partition), Brokers: slices.Clone(a.Replicas),
		})
	}
	for _, c := range t.Configs {
		out.Configs[c.Name] = c.Value
	}
	return out
}

// checkConfigCombination checks the constraints between a topic's configs. It returns nil if a single value is invalid,
// because the controller reports that.
func (s *Server) checkConfigCombination(configs map[string]*string) error {
	set := make(map[string]string, len(configs))
	for name, value := range configs {
		if value == nil || config.ValidateTopic(name, *value) != nil {
			return nil
		}
		set[name] = *value
	}
	if s.node.schemas == nil && s.partitions != nil && topicconfig.ValidationOf(set).Enabled() {
		return kafkaproto.ErrInvalidConfig.With("Schema validation needs schema.registry.listener on every broker.")
	}
	effective, err := s.config.Topic(set)
	if config.IsDiskless(set) { // these errors are more specific than those about tiered storage
		err = cmp.Or(config.CheckDiskless(set), s.config.CheckDisklessStore(), err)
	}
	if err == nil {
		err = config.CheckDeliveryDelay(config.DeliveryDelay(set), &effective)
	}
	if _, own := set[config.MessageValidationKey]; own && err == nil { // the broker's default yields to the topic's other configs
		err = config.CheckSampledValidation(set, &effective)
	}
	if err == nil && s.partitions != nil {
		err = config.IcebergModeOf(set).Check(s.config)
	}
	if err != nil {
		return kafkaproto.ErrInvalidConfig.With("%w", err)
	}
	return nil
}

// createTopicsResponse merges the controller's results and the local rejections in request order, with one entry per
// name.
func (s *Server) createTopicsResponse(r *request, req *kmsg.CreateTopicsRequest, results []controller.CreateTopicResult, rejected map[string]error) *kmsg.CreateTopicsResponse {
	byName := make(map[string]*controller.CreateTopicResult, len(results))
	for i := range results {
		byName[results[i].Name] = &results[i]
	}
	resp := kmsg.NewPtrCreateTopicsResponse()
	resp.Topics = []kmsg.CreateTopicsResponseTopic{}
	seen := map[string]bool{}
	for i := range req.Topics {
		name := req.Topics[i].Topic
		if seen[name] {
			continue
		}
		seen[name] = true
		out := kmsg.NewCreateTopicsResponseTopic()
		out.Topic, out.NumPartitions, out.ReplicationFactor = name, -1, -1
		out.Configs = []kmsg.CreateTopicsResponseTopicConfig{}
		err := rejected[name]
		if a := byName[name]; a != nil {
			err = a.Err
			if err == nil {
				out.TopicID = a.ID
				if denied := r.authorize(describeTopicConfigs, name); denied != nil {
					out.ConfigErrorCode = kafkaproto.Code(denied)
				} else {
					out.NumPartitions, out.ReplicationFactor, out.Configs = a.NumPartitions, a.ReplicationFactor, s.topicConfigs(name, a.Configs)
				}
			}
		}
		out.ErrorCode, out.ErrorMessage = kafkaproto.Code(err), kafkaproto.Message(err)
		resp.Topics = append(resp.Topics, out)
	}
	return resp
}

// topicConfigs returns the effective configs of a topic with the given overrides.
func (s *Server) topicConfigs(topic string, set map[string]string) []kmsg.CreateTopicsResponseTopicConfig {
	entries := s.config.TopicEntries(set)
	configs := make([]kmsg.CreateTopicsResponseTopicConfig, len(entries))
	for i, e := range entries {
		c := &configs[i]
		c.Default()
		c.Name, c.Value, c.IsSensitive = e.Key.Name, kmsg.StringPtr(e.Value), e.Key.Sensitive
		switch e.Source {
		case config.FromTopic:
			c.Source = int8(config.SourceTopic)
		case config.FromRunningBroker:
			c.Source = int8(config.SourceBroker)
		case config.FromCluster:
			c.Source = int8(config.SourceCluster)
		case config.FromBroker:
			c.Source = int8(config.SourceStatic)
		default:
			c.Source = int8(config.SourceDefault)
		}
		if c.Name == minisr.Key {
			if value, applies := s.defaultMinISR(s.quorum.Image(), topic); applies {
				c.Value = &value
				c.Source = int8(config.SourceDefault)
			}
		}
		if c.IsSensitive {
			c.Value = nil
		}
	}
	return configs
}
