package resources

import (
	"cmp"
	"context"
	"encoding/base64"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// internalTopics are created and configured by the cluster. Older Strimzi releases generated resources for them.
var internalTopics = []string{"__consumer_offsets", "__transaction_state", "__share_group_state", "__cluster_metadata"}

const (
	deletionDisabled = "operator.topics.delete is false"
	// maxOverdue ends a deletion that could not run, because the topic may be in use again by then.
	maxOverdue = 24 * time.Hour
)

type topicSpec struct {
	TopicName  string         `json:"topicName"`
	Partitions *int32         `json:"partitions"` // nil: the broker's default at creation, and any number later
	Replicas   *int16         `json:"replicas"`   // likewise
	Config     map[string]any `json:"config"`
}

// topics is the handler for KafkaTopic.
type topics struct{ *reconciler }

func specTopicName(r *resource) string {
	name, _, _ := unstructured.NestedString(r.Object, "spec", "topicName")
	return cmp.Or(name, r.GetName())
}

func (t topics) target(r *resource) string {
	if t.owns(r) {
		return r.status.TopicName
	}
	return specTopicName(r)
}

func (t topics) apply(ctx context.Context, s *session, r *resource) error {
	var spec topicSpec
	if err := r.decodeSpec(&spec); err != nil {
		return err
	}
	name := t.target(r)
	switch {
	case name != specTopicName(r):
		return notReady(reasonNotSupported, "A topic cannot be renamed. Set spec.topicName to %s again, and create another resource for %s.", name, specTopicName(r))
	case slices.Contains(internalTopics, name):
		return notReady(reasonNotSupported, "The cluster manages the internal topic %s. Delete this resource; the topic stays.", name)
	case spec.Partitions != nil && *spec.Partitions < 1, spec.Replicas != nil && *spec.Replicas < 1:
		return notReady(reasonInvalidSpec, "spec.partitions and spec.replicas must be at least 1.")
	}
	configs, err := formatConfigs(spec.Config)
	if err != nil {
		return err
	}
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &name}}
	resp, err := req.RequestWith(ctx, s)
	if err != nil {
		return err
	}
	topic := resp.Topics[0]
	if topic.ErrorCode == kerr.UnknownTopicOrPartition.Code {
		return t.create(ctx, s, r, spec, configs)
	}
	if err := kafkaError("describe the topic", topic.ErrorCode, nil); err != nil {
		return err
	}
	return t.update(ctx, s, r, spec, configs, topic)
}

func (t topics) create(ctx context.Context, s *session, r *resource, spec topicSpec, configs map[string]string) error {
	topic := kmsg.CreateTopicsRequestTopic{Topic: t.target(r), NumPartitions: -1, ReplicationFactor: -1}
	if spec.Partitions != nil {
		topic.NumPartitions = *spec.Partitions
	}
	if spec.Replicas != nil {
		topic.ReplicationFactor = *spec.Replicas
	}
	for name, value := range configs {
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{topic}
	resp, err := req.RequestWith(ctx, s)
	if err != nil {
		return err
	}
	result := resp.Topics[0]
	if err := kafkaError("create the topic", result.ErrorCode, result.ErrorMessage); err != nil {
		return err
	}
	if t.owns(r) {
		t.event(r, corev1.EventTypeWarning, "Recreated", "The topic %s no longer existed, and was created again without records.", topic.Topic)
	}
	return t.own(ctx, r, topic.Topic, formatTopicID(result.TopicID), nil)
}

// own records a topic in r. The status gets the ID only together with the list of adopted configs.
func (t topics) own(ctx context.Context, r *resource, name, id string, adopted []string) error {
	before := r.status
	r.status.TopicName = name
	r.status.TopicID = id
	err := t.mark(ctx, r, map[string]string{adoptedConfigs: strings.Join(adopted, ",")})
	if err != nil {
		r.status = before
	}
	return err
}

// update changes an existing topic. A topic that r does not own yet is changed and adopted only if the whole spec can apply: a spec that does
// not fit may have been meant for another topic, and the deletion of the failed resource must not delete this one.
func (t topics) update(ctx context.Context, s *session, r *resource, spec topicSpec, configs map[string]string, topic kmsg.MetadataResponseTopic) error {
	name, id := t.target(r), formatTopicID(topic.TopicID)
	current, err := s.describeConfigs(ctx, topicConfigs, name)
	if err != nil {
		return err
	}
	unsupported := checkLayout(ctx, s, spec, topic)
	adopting := r.status.TopicID != id
	if adopting && unsupported != nil {
		return unsupported
	}
	changes := configChanges(current, configs)
	adopted := adoptedNames(r, adopting, current, changes)
	changes = slices.DeleteFunc(changes, func(c configChange) bool { return c.Op == deleteConfig && slices.Contains(adopted, c.Name) })
	if kept := slices.DeleteFunc(slices.Clone(adopted), func(key string) bool { return spec.Config[key] != nil }); len(kept) > 0 {
		r.warnings = append(r.warnings, "The topic keeps "+strings.Join(kept, ", ")+" from before its adoption. Add each to spec.config to manage it.")
	}
	if err := s.alterConfigs(ctx, topicConfigs, name, changes...); err != nil {
		return err
	}
	if spec.Partitions != nil && int(*spec.Partitions) > len(topic.Partitions) {
		if err := addPartitions(ctx, s, name, *spec.Partitions); err != nil {
			return err
		}
	}
	if adopting {
		t.event(r, corev1.EventTypeNormal, "Adopted", "Adopted the existing topic %s with the ID %s.", name, id)
	}
	return cmp.Or(t.own(ctx, r, name, id, adopted), unsupported)
}

// checkLayout rejects fewer partitions, and another replication factor.
func checkLayout(ctx context.Context, s *session, spec topicSpec, topic kmsg.MetadataResponseTopic) error {
	if spec.Partitions != nil && int(*spec.Partitions) < len(topic.Partitions) {
		return notReady(reasonNotSupported, "Partitions cannot be removed. Set spec.partitions to %d or more.", len(topic.Partitions))
	}
	differs := func(p kmsg.MetadataResponseTopicPartition) bool { return len(p.Replicas) != int(*spec.Replicas) }
	if spec.Replicas == nil || !slices.ContainsFunc(topic.Partitions, differs) {
		return nil
	}
	// A partition that is being moved has both its old and its new replicas.
	resp, err := kmsg.NewPtrListPartitionReassignmentsRequest().RequestWith(ctx, s)
	if err != nil {
		return err
	}
	if err := kafkaError("list the reassignments", resp.ErrorCode, resp.ErrorMessage); err != nil {
		return err
	}
	targets := map[int32]int{}
	for _, moving := range resp.Topics {
		for _, p := range moving.Partitions {
			if moving.Topic == *topic.Topic {
				targets[p.Partition] = len(p.Replicas) - len(p.RemovingReplicas)
			}
		}
	}
	for _, p := range topic.Partitions {
		if replicas := cmp.Or(targets[p.Partition], len(p.Replicas)); replicas != int(*spec.Replicas) {
			return notReady(reasonNotSupported, "The operator does not change the replication factor. Set spec.replicas to %d, or reassign the partitions.", replicas)
		}
	}
	return nil
}

func addPartitions(ctx context.Context, s *session, topic string, total int32) error {
	req := kmsg.NewPtrCreatePartitionsRequest()
	req.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: topic, Count: total}}
	resp, err := req.RequestWith(ctx, s)
	if err != nil {
		return err
	}
	return kafkaError("add partitions", resp.Topics[0].ErrorCode, resp.Topics[0].ErrorMessage)
}

func (t topics) retainReason(r *resource) string {
	switch {
	case !t.DeleteTopics:
		return deletionDisabled
	case r.status.TopicName != specTopicName(r):
		return "the spec names another topic"
	}
	return ""
}

// gracePeriod grows by the time for which an outage kept r terminating. A revert had no effect then, and a GitOps tool needs time to repeat it.
func (t topics) gracePeriod(r *resource) time.Duration {
	if r.state() == reasonDeletionQueued {
		return t.TopicGracePeriod
	}
	return t.TopicGracePeriod + min(max(t.now().Sub(r.GetDeletionTimestamp().Time).Truncate(time.Minute), 0), time.Hour)
}

// remove deletes by ID, so it cannot delete a later topic of the same name.
func (t topics) remove(ctx context.Context, s *session, topicID string, d deletion) (retained string, _ error) {
	id, err := base64.RawURLEncoding.DecodeString(topicID)
	switch {
	case err != nil || len(id) != 16:
		return "status.topicId was invalid", nil
	case !t.DeleteTopics:
		return deletionDisabled, nil
	case t.now().Sub(d.Began) > t.TopicGracePeriod+maxOverdue:
		return "the deletion is more than a day overdue", nil
	}
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.Topics = []kmsg.DeleteTopicsRequestTopic{{TopicID: [16]byte(id)}}
	resp, err := req.RequestWith(ctx, s)
	if err != nil {
		return "", err
	}
	switch result := resp.Topics[0]; result.ErrorCode {
	case kerr.UnknownTopicID.Code:
		return "", nil
	case kerr.TopicDeletionDisabled.Code:
		return "delete.topic.enable is false", nil
	default:
		return "", kafkaError("delete the topic (apply its resource again to keep it)", result.ErrorCode, result.ErrorMessage)
	}
}

func (topics) detach(context.Context, *resource) error { return nil }

// handOver transfers nothing: the next resource must adopt the topic.
func (topics) handOver(context.Context, string, *resource) error { return nil }

// formatTopicID uses Kafka's text form.
func formatTopicID(id [16]byte) string { return base64.RawURLEncoding.EncodeToString(id[:]) }
