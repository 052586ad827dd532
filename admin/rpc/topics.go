package rpc

import (
	"context"
	"slices"
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/controller/topicconfig"
	"github.com/streambus/streambus/kafkaproto"
)

type topicService struct{ s *Server }

var topicColumns = map[string]func(*operations.TopicSummary) column{
	"name":              func(t *operations.TopicSummary) column { return text(t.Name) },
	"partitions":        func(t *operations.TopicSummary) column { return number(int64(t.Partitions)) },
	"replicationFactor": func(t *operations.TopicSummary) column { return number(int64(t.ReplicationFactor)) },
	"sizeBytes":         func(t *operations.TopicSummary) column { return optionalNumber(t.SizeBytes) },
	"retentionMs":       func(t *operations.TopicSummary) column { return retentionLimit(t, t.RetentionMs) },
	"retentionBytes":    func(t *operations.TopicSummary) column { return retentionLimit(t, t.RetentionBytes) },
	"cleanupPolicy":     func(t *operations.TopicSummary) column { return text(t.CleanupPolicy) },
}

// retentionLimit sorts a topic without the delete policy as unlimited, because its retention configs have no effect.
func retentionLimit(t *operations.TopicSummary, limit *int64) column {
	if limit != nil && !strings.Contains(t.CleanupPolicy, "delete") {
		limit = new(int64(-1))
	}
	return optionalLimit(limit)
}

// ListTopics implements v1.TopicServiceHandler.
func (topicService) ListTopics(ctx context.Context, req *v1.ListTopicsRequest) (*v1.ListTopicsResponse, error) {
	found, err := operations.ListTopics(ctx, target(ctx), operations.ListTopicsOptions{Internal: req.Internal})
	if err != nil {
		return nil, err
	}
	found = slices.DeleteFunc(found, func(t operations.TopicSummary) bool { return !hasText(t.Name, req.Filter) })
	order := req.OrderBy
	sortName := func(t *operations.TopicSummary) string { return t.Name }
	if req.UserTopicsFirst {
		found = slices.DeleteFunc(found, func(t operations.TopicSummary) bool { return t.Name == topicconfig.Topic && !req.Internal })
		sortName = internalLast
		if ordersBy(order, "name") {
			order = strings.TrimSuffix(order, "name") // pageOf then uses sortName
		}
	}
	byDetail := ordersBy(req.OrderBy, "sizeBytes", "retentionMs", "retentionBytes", "cleanupPolicy")
	if byDetail {
		if err := found.AddDetails(ctx, target(ctx)); err != nil {
			return nil, err
		}
	}
	list, next, err := pageOf(req, order, found, sortName, topicColumns)
	if err == nil && req.Details && !byDetail {
		err = operations.TopicList(list).AddDetails(ctx, target(ctx))
	}
	if err != nil {
		return nil, err
	}
	return toResponse(&v1.ListTopicsResponse{NextPageToken: next}, rows{"topics": list})
}

// internalLast returns a sort key. The tilde follows every character that a topic name may have.
func internalLast(t *operations.TopicSummary) string {
	if t.Internal || t.Name == topicconfig.Topic {
		return "~" + t.Name
	}
	return t.Name
}

// DescribeTopics implements v1.TopicServiceHandler.
func (topicService) DescribeTopics(ctx context.Context, req *v1.DescribeTopicsRequest) (*v1.DescribeTopicsResponse, error) {
	if err := checkNames("topics", req.Topics); err != nil {
		return nil, err
	}
	describe := operations.DescribeTopics
	if req.WithoutConfigs {
		describe = operations.DescribeTopicsWithoutConfigs
	}
	if req.MetadataOnly {
		describe = operations.DescribeTopicMetadata
	}
	list, err := describe(ctx, target(ctx), distinct(req.Topics))
	if len(list) == 0 && err != nil {
		return nil, err
	}
	return toResponse(&v1.DescribeTopicsResponse{Errors: errorsOf(err)}, rows{"topics": list})
}

// CreateTopic implements v1.TopicServiceHandler.
func (topicService) CreateTopic(ctx context.Context, req *v1.CreateTopicRequest) (*v1.CreateTopicResponse, error) {
	if err := checkKeys("configs", req.Configs); err != nil {
		return nil, err
	}
	if req.ReplicationFactor > 1<<15-1 {
		return nil, kafkaproto.ErrInvalidReplicationFactor.With("replicationFactor %d is too large", req.ReplicationFactor)
	}
	o := operations.CreateTopicOptions{
		Name: req.Topic, Partitions: req.Partitions, ReplicationFactor: int16(req.ReplicationFactor), Assignment: req.ReplicaAssignment,
		Configs: pairs(req.Configs), IfNotExists: req.IfNotExists, DryRun: req.DryRun,
	}
	if o.Partitions == 0 {
		o.Partitions = -1
	}
	if o.ReplicationFactor == 0 {
		o.ReplicationFactor = -1
	}
	created, err := operations.CreateTopic(ctx, target(ctx), o)
	if err != nil {
		return nil, err
	}
	return toResponse(&v1.CreateTopicResponse{}, created)
}

// AlterTopic implements v1.TopicServiceHandler.
func (topicService) AlterTopic(ctx context.Context, req *v1.AlterTopicRequest) (*v1.AlterTopicResponse, error) {
	if err := checkKeys("configs", req.Configs); err != nil {
		return nil, err
	}
	if err := checkNames("topic", []string{req.Topic}); err != nil {
		return nil, err
	}
	altered, err := operations.AlterTopic(ctx, target(ctx), operations.AlterTopicOptions{
		Name: req.Topic, Partitions: req.Partitions, Assignment: req.ReplicaAssignment, Configs: pairs(req.Configs), DeleteConfigs: req.DeleteConfigs, DryRun: req.DryRun,
	})
	if err != nil {
		return nil, err
	}
	return toResponse(&v1.AlterTopicResponse{}, altered)
}

// DeleteTopics implements v1.TopicServiceHandler.
func (topicService) DeleteTopics(ctx context.Context, req *v1.DeleteTopicsRequest) (*v1.DeleteTopicsResponse, error) {
	if err := checkNames("topics", req.Topics); err != nil {
		return nil, err
	}
	if req.DryRun {
		return findTopics(ctx, req)
	}
	deleted, err := operations.DeleteTopics(ctx, target(ctx), operations.DeleteTopicsOptions{Names: req.Topics, IfExists: req.IfExists})
	if deleted == nil || len(deleted.Deleted) == 0 && err != nil {
		return nil, err
	}
	return toResponse(&v1.DeleteTopicsResponse{Errors: errorsOf(err)}, deleted)
}

// findTopics handles a dry run of DeleteTopics: it returns the topics that would be deleted.
func findTopics(ctx context.Context, req *v1.DeleteTopicsRequest) (*v1.DeleteTopicsResponse, error) {
	all, err := operations.ListTopics(ctx, target(ctx), operations.ListTopicsOptions{Internal: true})
	if err != nil {
		return nil, err
	}
	resp := &v1.DeleteTopicsResponse{DryRun: true}
	for _, name := range req.Topics {
		switch {
		case slices.ContainsFunc(all, func(t operations.TopicSummary) bool { return t.Name == name }):
			resp.Deleted = append(resp.Deleted, name)
		case req.IfExists:
			resp.Missing = append(resp.Missing, name)
		default:
			resp.Errors = append(resp.Errors, detailOf(kafkaproto.ErrUnknownTopicOrPartition.With("delete topic %s: not found or not authorized", name)))
		}
	}
	return resp, nil
}

// selected is some or all partitions of one topic.
func selected(topic string, partitions []int32) ([]operations.PartitionSelection, error) {
	if topic == "" {
		return nil, invalid("topic: a name is empty")
	}
	return []operations.PartitionSelection{{Topic: topic, Partitions: slices.Compact(slices.Sorted(slices.Values(partitions)))}}, nil
}

// DescribePartitions implements v1.TopicServiceHandler.
func (topicService) DescribePartitions(ctx context.Context, req *v1.DescribePartitionsRequest) (*v1.DescribePartitionsResponse, error) {
	selection, err := selected(req.Topic, req.Partitions)
	if err != nil {
		return nil, err
	}
	list, err := operations.DescribePartitions(ctx, target(ctx), selection)
	if len(list) == 0 && err != nil {
		return nil, err
	}
	return toResponse(&v1.DescribePartitionsResponse{Errors: errorsOf(err)}, rows{"partitions": list})
}

// ElectLeaders implements v1.TopicServiceHandler.
func (topicService) ElectLeaders(ctx context.Context, req *v1.ElectLeadersRequest) (*v1.ElectLeadersResponse, error) {
	selection, err := parseSelections(req.Partitions)
	if err != nil {
		return nil, err
	}
	o := operations.ElectLeadersOptions{Partitions: selection, All: req.All, Type: req.Type, DryRun: req.DryRun}
	if o.Type == "" {
		o.Type = operations.ElectionTypes[0]
	}
	list, err := operations.ElectLeaders(ctx, target(ctx), o)
	if list == nil && err != nil {
		return nil, err
	}
	return toResponse(&v1.ElectLeadersResponse{Errors: errorsOf(err)}, rows{"elections": list})
}

// ListProducers implements v1.TopicServiceHandler.
func (topicService) ListProducers(ctx context.Context, req *v1.ListProducersRequest) (*v1.ListProducersResponse, error) {
	selection, err := selected(req.Topic, req.Partitions)
	if err != nil {
		return nil, err
	}
	list, err := operations.ListProducers(ctx, target(ctx), selection)
	if len(list) == 0 && err != nil {
		return nil, err
	}
	return toResponse(&v1.ListProducersResponse{Errors: errorsOf(err)}, rows{"producers": list})
}
