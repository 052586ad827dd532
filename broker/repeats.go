package broker

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// maxRepeats limits how often one response describes the same resource. Kafka has no such limit, so a few request bytes
// per repetition can produce another copy of a large group. Dropping entries is safe, because clients match these
// responses by name.
const maxRepeats = 3

// dropRepeats removes the entries beyond maxRepeats from those requests whose results can be much larger than the names
// that select them.
func dropRepeats(req kmsg.Request) {
	switch req := req.(type) {
	case *kmsg.DescribeGroupsRequest:
		limitRepeats(&req.Groups, identity)
	case *kmsg.ConsumerGroupDescribeRequest:
		limitRepeats(&req.Groups, identity)
	case *kmsg.ShareGroupDescribeRequest:
		limitRepeats(&req.GroupIDs, identity)
	case *kmsg.StreamsGroupDescribeRequest:
		limitRepeats(&req.Groups, identity)
	case *kmsg.DescribeTransactionsRequest:
		limitRepeats(&req.TransactionalIDs, identity)
	case *kmsg.DescribeShareGroupOffsetsRequest:
		limitRepeats(&req.Groups, func(g kmsg.DescribeShareGroupOffsetsRequestGroup) string { return g.GroupID })
	case *kmsg.DeleteShareGroupOffsetsRequest:
		limitRepeats(&req.Topics, func(t kmsg.DeleteShareGroupOffsetsRequestTopic) string { return t.Topic })
	case *kmsg.DescribeConfigsRequest:
		limitRepeats(&req.Resources, configResourceOf)
	case *kmsg.DescribeProducersRequest:
		seen := partitionCounts{}
		for i, t := range req.Topics {
			seen.limit(partitionKey{name: t.Topic}, &req.Topics[i].Partitions)
		}
	case *kmsg.OffsetFetchRequest:
		seen := partitionCounts{}
		for i, t := range req.Topics {
			seen.limit(partitionKey{name: t.Topic}, &req.Topics[i].Partitions)
		}
		limitRepeats(&req.Groups, func(g kmsg.OffsetFetchRequestGroup) string { return g.Group })
		for _, g := range req.Groups {
			seen := partitionCounts{}
			for i, t := range g.Topics {
				seen.limit(partitionKey{id: t.TopicID, name: t.Topic}, &g.Topics[i].Partitions)
			}
		}
	}
}

func identity(name string) string { return name }

type describedResource struct {
	kind   kmsg.ConfigResourceType
	name   string
	broker int32
}

func configResourceOf(r kmsg.DescribeConfigsRequestResource) describedResource {
	if r.ResourceType == kmsg.ConfigResourceTypeBroker {
		if id, err := brokerNamed(r.ResourceName); err == nil { // 1, 01 and +1 are the same broker
			return describedResource{kind: r.ResourceType, broker: id}
		}
	}
	return describedResource{kind: r.ResourceType, name: r.ResourceName}
}

func limitRepeats[E any, K comparable](list *[]E, keyOf func(E) K) {
	counts := map[K]int{}
	*list = slices.DeleteFunc(*list, func(e E) bool {
		key := keyOf(e)
		counts[key]++
		return counts[key] > maxRepeats
	})
}

// partitionCounts counts partitions across the entries of a request, which may name a topic once for each of its partitions.
type partitionCounts map[partitionKey]int

func (counts partitionCounts) limit(key partitionKey, partitions *[]int32) {
	*partitions = slices.DeleteFunc(*partitions, func(p int32) bool {
		key.partition = p
		counts[key]++
		return counts[key] > maxRepeats
	})
}
