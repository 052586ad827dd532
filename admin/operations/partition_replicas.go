package operations

import (
	"context"
	"fmt"
)

// DescribeReplicas returns the partitions of topics with their leaders and replicas (Metadata, DescribeTopicPartitions). Unlike
// DescribePartitions it contacts no leader, so it is quick even where there is none.
func DescribeReplicas(ctx context.Context, t Target, topics []string) (PartitionList, error) {
	if len(topics) == 0 {
		return nil, nil
	}
	admin, client, done, err := t.adminClient(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	details, err := admin.ListTopicsWithInternal(ctx, topics...)
	if err != nil {
		return nil, fmt.Errorf("describe topics: %w", err)
	}
	selections := make([]PartitionSelection, len(topics))
	for i, name := range topics {
		selections[i].Topic = name
	}
	partitions, missing := selectPartitions(details, selections)
	list := make(PartitionList, 0, len(partitions))
	for _, p := range partitions {
		list = append(list, partitionInfo(p, details[p.topic].Partitions[p.partition]))
	}
	if clusterSupportsAPI(ctx, admin, describeTopicPartitionsKey) {
		list.addELR(ctx, client, topicsOf(partitions))
	}
	return list, missing
}
