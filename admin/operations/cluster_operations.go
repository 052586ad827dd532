package operations

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ClusterOperations returns the caller's authorized ACLOperations on the cluster (DescribeCluster, key 60, with KIP-430). The list is empty
// without DESCRIBE permission.
func ClusterOperations(ctx context.Context, t Target) ([]string, error) {
	client, done, err := t.open(ctx, kgo.RetryTimeout(t.timeout()))
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeClusterAuthorizedOperations = true
	resp, err := req.RequestWith(ctx, client)
	if err == nil {
		err = kafkaError(resp.ErrorCode, resp.ErrorMessage)
	}
	if err != nil {
		return nil, fmt.Errorf("describe cluster: %w", err)
	}
	return operationNames(resp.ClusterAuthorizedOperations), nil
}

// operationNames decodes Kafka's bit field of authorized operations. It is negative if they were not requested.
func operationNames(bits int32) []string {
	operations := []string{}
	for o := kmsg.ACLOperationRead; o <= twoPhaseCommit; o++ {
		if bits > 0 && bits&(1<<o) != 0 {
			operations = append(operations, operationName(o))
		}
	}
	return operations
}

// OperationsOn returns the operations on a type of resource that are allowed, in alphabetical order.
func OperationsOn(resource kmsg.ACLResourceType, allowed func(kmsg.ACLOperation) bool) []string {
	operations := []string{}
	for _, name := range aclOperations[resource.String()] {
		if allowed(operationCode(name)) {
			operations = append(operations, name)
		}
	}
	return operations
}

// TopicOperations returns the caller's authorized operations on each topic, in order (Metadata, key 3, with KIP-430). A topic that does not
// exist has none.
func TopicOperations(ctx context.Context, t Target, topics []string) ([][]string, error) {
	client, done, err := t.open(ctx, kgo.RetryTimeout(t.timeout()))
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	req := kmsg.NewPtrMetadataRequest()
	req.IncludeTopicAuthorizedOperations = true
	for _, name := range topics {
		topic := kmsg.NewMetadataRequestTopic()
		topic.Topic = &name
		req.Topics = append(req.Topics, topic)
	}
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return nil, fmt.Errorf("describe topics: %w", err)
	}
	byName := map[string][]string{}
	for _, topic := range resp.Topics {
		if topic.Topic != nil && topic.ErrorCode == 0 {
			byName[*topic.Topic] = operationNames(topic.AuthorizedOperations)
		}
	}
	all := make([][]string, len(topics))
	for i, name := range topics {
		all[i] = byName[name]
	}
	return all, nil
}
