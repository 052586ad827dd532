package link

// How `link back` prepares the source's topics for the copied records.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/topicconfig"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/copying"
)

// configDelay is how long a broker of the source may take to enforce a config that it reports.
const configDelay = time.Second

// retentionConfigs decide whether the source keeps the copied records.
var retentionConfigs = []string{"cleanup.policy", "retention.ms", "retention.bytes"}

// sourceConfigs are the effective configs of a topic at the source.
type sourceConfigs map[string]kmsg.DescribeConfigsResponseResourceConfig

func (c sourceConfigs) text(name string) string { return textOf(c[name].Value) }

// describeConfigs sets the configs of topics.
func (b *backRun) describeConfigs(ctx context.Context, from kmsg.Requestor, p *backPlan, topics []*backTopic) (errs error) {
	for chunk := range slices.Chunk(topics, maxTopicsPerRequest) {
		req := kmsg.NewPtrDescribeConfigsRequest()
		for _, t := range chunk {
			req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: t.Name})
		}
		resp, err := req.RequestWith(ctx, from)
		if err != nil {
			return err
		}
		for _, r := range resp.Resources {
			errs = errors.Join(errs, b.sourceError(r.ErrorCode, "DescribeConfigs", "--topic "+r.ResourceName))
			if t := p.byName[r.ResourceName]; t != nil && r.ErrorCode == 0 {
				t.configs = sourceConfigs{}
				for _, c := range r.Configs {
					t.configs[c.Name] = c
				}
			}
		}
	}
	return errs
}

// planConfigs objects if the source would delete copied records that this cluster keeps.
func (b *backRun) planConfigs(ctx context.Context, p *backPlan) error {
	topics := slices.DeleteFunc(slices.Clone(p.topics), func(t *backTopic) bool { return !t.exists() || !t.isWritten() })
	err := b.describeConfigs(ctx, b.source, p, topics) // a topic without configs does not become ready
	var relaxed []string
	for _, t := range topics {
		for _, name := range retentionConfigs {
			here := b.node().TopicConfig(p.local.image, t.Name, name)
			if !t.configs.keepsLess(name, here) {
				continue
			}
			if strings.Contains(here, ",") || here == "" {
				here = "[" + here + "]"
			}
			t.keepsLess = true
			p.object(fmt.Errorf("the source would delete records of %s that this cluster keeps: run there kafka-configs --alter --topic %[1]s --add-config '%s=%s'", t.Name, name, here))
		}
		if len(b.relaxations(p, t.Name, t.configs)) > 0 {
			relaxed = append(relaxed, t.Name)
		}
	}
	if len(relaxed) > 0 {
		p.note("while the link copies, the source's timestamp and size configs are replaced for %s", listOf(relaxed))
	}
	return p.omit(err)
}

// keepsLess compares one of retentionConfigs with its value in this cluster.
func (c sourceConfigs) keepsLess(name, here string) bool {
	there := c.text("cleanup.policy")
	if name != "cleanup.policy" {
		return strings.Contains(there, "delete") && copying.Limit(c.text(name)) < copying.Limit(here)
	}
	return slices.ContainsFunc([]string{"compact", "delete"}, func(policy string) bool {
		return strings.Contains(there, policy) && !strings.Contains(here, policy)
	})
}

// relaxations returns the configs that the source's topic needs to accept the records with their timestamps.
func (b *backRun) relaxations(p *backPlan, topic string, configs sourceConfigs) map[string]string {
	maxBytes := copying.Limit(b.node().TopicConfig(p.local.image, topic, "max.message.bytes"))
	for _, part := range p.byName[topic].partitions {
		if part.mark != nil {
			maxBytes = max(maxBytes, part.mark.MaxBytes)
		}
	}
	set := map[string]string{}
	if configs.text("message.timestamp.type") == "LogAppendTime" {
		set["message.timestamp.type"] = "CreateTime"
	}
	for name, need := range map[string]int64{
		"message.timestamp.before.max.ms":     math.MaxInt64,
		"message.timestamp.difference.max.ms": math.MaxInt64, // before Kafka 4.0
		"message.timestamp.after.max.ms":      copying.Limit(b.node().TopicConfig(p.local.image, topic, "message.timestamp.after.max.ms")),
		"max.message.bytes":                   maxBytes,
	} {
		if copying.Limit(configs.text(name)) < need {
			set[name] = strconv.FormatInt(need, 10)
		}
	}
	return set
}

// createdConfigs returns the overrides that createTopics would give a topic.
func createdConfigs(image *controller.Image, topic string) sourceConfigs {
	configs := sourceConfigs{}
	for name, value := range image.Config(controller.TopicConfig, topic) {
		configs[name] = kmsg.DescribeConfigsResponseResourceConfig{Value: &value}
	}
	return configs
}

// relaxConfigs stores the source's configs before it replaces them. It returns the topics that accept the records at all its brokers.
func (b *backRun) relaxConfigs(ctx context.Context, p *backPlan) (ready map[*backTopic]bool, errs error) {
	ready = map[*backTopic]bool{}
	changes := map[string]map[string]*string{}
	var relaxed []*backTopic
	unstored := false
	for _, t := range p.topics {
		if t.configs == nil || !b.isUsable(t) || t.keepsLess {
			continue
		}
		for name, value := range b.relaxations(p, t.Name, t.configs) {
			var override *string
			if t.configs[name].Source == kmsg.ConfigSourceDynamicTopicConfig {
				override = t.configs[name].Value
			}
			if _, stored := b.record.Relaxed[t.Name][name]; !stored {
				setConfig(b.record.Relaxed, t.Name, name, override)
				unstored = true
			}
			setConfig(changes, t.Name, name, &value)
		}
		ready[t] = true
		if copied := b.copyOf(t); b.record.Relaxed[t.Name] != nil && (copied == nil || !copied.Ready) {
			relaxed = append(relaxed, t)
		}
	}
	if unstored {
		err := b.store(ctx)
		if err != nil {
			return nil, err
		}
	}
	if len(changes) > 0 {
		if b.isOutdated() { // a cancellation may have restored them
			return nil, kafkaproto.ErrInvalidUpdateVersion
		}
		errs = b.alterConfigs(ctx, changes)
		env.Sleep(ctx, b.Env.Clock, configDelay)
	}
	for _, broker := range p.brokers {
		err := b.describeConfigs(ctx, b.client.Broker(int(broker.NodeID)), p, relaxed)
		if err != nil {
			return nil, errors.Join(errs, err)
		}
		for _, t := range relaxed {
			if len(b.relaxations(p, t.Name, t.configs)) > 0 {
				ready[t] = false
				errs = cmp.Or(errs, fmt.Errorf("broker %d of the source lacks the new topic configs", broker.NodeID))
			}
		}
	}
	return ready, errs
}

func setConfig(configs map[string]map[string]*string, topic, name string, value *string) {
	if configs[topic] == nil {
		configs[topic] = map[string]*string{}
	}
	configs[topic][name] = value
}

func (b *backRun) restoreConfigs(ctx context.Context) error {
	return b.alterConfigs(ctx, b.record.Relaxed)
}

// alterConfigs changes the configs of the source's topics, if they exist. nil removes a config.
func (b *backRun) alterConfigs(ctx context.Context, changes map[string]map[string]*string) (errs error) {
	for chunk := range slices.Chunk(slices.Sorted(maps.Keys(changes)), maxTopicsPerRequest) {
		req := kmsg.NewPtrIncrementalAlterConfigsRequest()
		for _, topic := range chunk {
			resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}
			for name, value := range changes[topic] {
				change := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: value}
				if value == nil {
					change.Op = kmsg.IncrementalAlterConfigOpDelete
				}
				resource.Configs = append(resource.Configs, change)
			}
			req.Resources = append(req.Resources, resource)
		}
		resp, err := req.RequestWith(ctx, b.source)
		if err != nil {
			return err
		}
		for _, r := range resp.Resources {
			if r.ErrorCode != kafkaproto.ErrUnknownTopicOrPartition.Num {
				errs = errors.Join(errs, b.rejection(r.ErrorCode, r.ErrorMessage, "AlterConfigs", "--topic "+r.ResourceName))
			}
		}
	}
	return errs
}

// rejection is sourceError for a change. It marks the error as stopped unless the code is retriable.
func (s *source) rejection(code int16, message *string, operation, resource string) error {
	err := s.sourceError(code, operation, resource)
	if err == nil || copying.IsStopped(err) {
		return err
	}
	err = fmt.Errorf("%s: %w %s", strings.TrimPrefix(resource, "--"), err, textOf(message))
	if kafkaproto.ErrorForCode(code).Retriable || code == kafkaproto.ErrTopicAlreadyExists.Num || code == kafkaproto.ErrInvalidPartitions.Num {
		return err // the last two follow outdated metadata
	}
	return copying.Stopped(err)
}

// isPortable reports whether a topic config has the same meaning in Kafka.
func isPortable(name string) bool {
	key, known := config.LookupTopic(name)
	return known && key.Meaning != config.Own && !isClusterLocalConfig(name) && !topicconfig.IsKey(name) && !config.DelaysDelivery(name) && name != config.DisklessKey
}

var errTopicsChanged = errors.New("the source is creating topics or partitions")

// countBrokers includes the source's brokers that are down. Metadata lists them only as replicas, and DescribeCluster only since Kafka 4.0.
func (b *backRun) countBrokers(ctx context.Context) (int, error) {
	m, err := b.metadata(ctx, nil)
	if err != nil {
		return 0, err
	}
	cluster, err := (&kmsg.DescribeClusterRequest{EndpointType: 1, IncludeFencedBrokers: true}).RequestWith(ctx, b.source)
	if err != nil {
		return 0, err
	}
	ids := map[int32]bool{}
	for _, broker := range cluster.Brokers {
		ids[broker.NodeID] = true
	}
	for _, t := range m.Topics {
		for _, part := range t.Partitions {
			for _, id := range part.Replicas {
				ids[id] = true
			}
		}
	}
	return max(len(ids), len(m.Brokers)), nil
}

// createTopics gives a new topic as many replicas as it has here, or as any other has at the source, if that has so many brokers.
func (b *backRun) createTopics(ctx context.Context, p *backPlan, dryRun bool) (errs error) {
	var missing []*backTopic
	replicas := 1
	for _, t := range p.topics {
		if t.exists() {
			replicas = max(replicas, len(t.there.Partitions[0].Replicas))
		} else {
			missing = append(missing, t)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	brokers, err := b.countBrokers(ctx)
	if err != nil {
		return err
	}
	for chunk := range slices.Chunk(missing, maxTopicsPerRequest) {
		req := kmsg.NewPtrCreateTopicsRequest()
		req.ValidateOnly = dryRun
		for _, t := range chunk {
			row := kmsg.CreateTopicsRequestTopic{
				Topic: t.Name, NumPartitions: int32(len(t.Partitions)), ReplicationFactor: int16(min(max(replicas, len(t.Partitions[0].Replicas)), brokers)),
			}
			names := slices.AppendSeq(slices.Clone(retentionConfigs), maps.Keys(p.local.image.Config(controller.TopicConfig, t.Name)))
			for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
				if isPortable(name) {
					row.Configs = append(row.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: new(b.node().TopicConfig(p.local.image, t.Name, name))})
				}
			}
			req.Topics = append(req.Topics, row)
		}
		resp, err := req.RequestWith(ctx, b.source)
		if err != nil {
			return err
		}
		for _, t := range resp.Topics {
			if t.ErrorCode == kafkaproto.ErrInvalidReplicationFactor.Num { // with ZooKeeper, only running brokers get replicas
				errs = errors.Join(errs, fmt.Errorf("topic %s waits for all brokers of the source, unless you create it there: %s", t.Topic, textOf(t.ErrorMessage)))
				continue
			}
			errs = errors.Join(errs, b.rejection(t.ErrorCode, t.ErrorMessage, "Create", "--topic "+t.Topic))
		}
	}
	if errs == nil && !dryRun {
		return errTopicsChanged
	}
	return errs
}

func (b *backRun) extendTopics(ctx context.Context, p *backPlan, dryRun bool) (errs error) {
	req := kmsg.NewPtrCreatePartitionsRequest()
	req.ValidateOnly = dryRun
	for _, t := range p.topics {
		if t.exists() && len(t.there.Partitions) < len(t.Partitions) {
			req.Topics = append(req.Topics, kmsg.CreatePartitionsRequestTopic{Topic: t.Name, Count: int32(len(t.Partitions))})
		}
	}
	if len(req.Topics) == 0 {
		return nil
	}
	resp, err := req.RequestWith(ctx, b.source)
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		errs = errors.Join(errs, b.rejection(t.ErrorCode, t.ErrorMessage, "Alter", "--topic "+t.Topic))
	}
	if errs == nil && !dryRun {
		return errTopicsChanged
	}
	return errs
}
