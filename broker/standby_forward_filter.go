package broker

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

// filter removes from the source's response what the link's user may see, but the client may not.
func (f *forwarding) filter(resp kmsg.Response) {
	r := f.r
	switch resp := resp.(type) {
	case *kmsg.OffsetFetchResponse:
		f.filterOffsets(r.req.(*kmsg.OffsetFetchRequest), resp)
	case *kmsg.ListGroupsResponse: // clients merge the lists of all brokers
		t, ok := f.image.Topic(kafkaproto.OffsetsTopic)
		all := r.may(describeCluster, clusterResource)
		resp.Groups = slices.DeleteFunc(resp.Groups, func(g kmsg.ListGroupsResponseGroup) bool {
			own := ok && t.Partitions[kafkaproto.CoordinatorPartition(g.Group, int32(len(t.Partitions)))].Leader == r.conn.s.nodeID
			return !own || !all && !r.may(describeGroup, g.Group)
		})
	case *kmsg.DescribeGroupsResponse:
		for i := range resp.Groups {
			f.setOperations(resp.Groups[i].Group, &resp.Groups[i].AuthorizedOperations)
		}
	case *kmsg.ConsumerGroupDescribeResponse:
		for i := range resp.Groups {
			f.filterConsumerGroup(&resp.Groups[i])
		}
	case *kmsg.CreateTopicsResponse:
		for i := range resp.Topics {
			if t := &resp.Topics[i]; t.ErrorCode == 0 && !r.may(describeTopicConfigs, t.Topic) {
				t.NumPartitions, t.ReplicationFactor, t.Configs = -1, -1, nil
				t.ConfigErrorCode = kafkaproto.ErrTopicAuthorizationFailed.Num
			}
		}
	}
}

func (f *forwarding) setOperations(group string, operations *int32) {
	if *operations != operationsNotRequested {
		*operations = f.r.operations(kmsg.ACLResourceTypeGroup, group, groupOperations)
	}
}

func (f *forwarding) filterConsumerGroup(g *kmsg.ConsumerGroupDescribeResponseGroup) {
	f.setOperations(g.Group, &g.AuthorizedOperations)
	for _, m := range g.Members {
		for _, t := range slices.Concat(m.Assignment.TopicPartitions, m.TargetAssignment.TopicPartitions) {
			if err := f.r.authorize(describeTopic, t.Topic); err != nil {
				*g = kmsg.ConsumerGroupDescribeResponseGroup{Group: g.Group, ErrorCode: kafkaproto.Code(err), AuthorizedOperations: operationsNotRequested}
				return
			}
		}
	}
}

// filterOffsets fails the unauthorized topics that the request names, and omits the other unauthorized ones.
func (f *forwarding) filterOffsets(req *kmsg.OffsetFetchRequest, resp *kmsg.OffsetFetchResponse) {
	denied := kafkaproto.ErrTopicAuthorizationFailed.Num
	resp.Topics = slices.DeleteFunc(resp.Topics, func(t kmsg.OffsetFetchResponseTopic) bool {
		if f.r.may(describeTopic, t.Topic) {
			return false
		}
		for i, p := range t.Partitions {
			t.Partitions[i] = kmsg.OffsetFetchResponseTopicPartition{Partition: p.Partition, Offset: -1, LeaderEpoch: -1, ErrorCode: denied}
		}
		return len(req.Topics) == 0
	})
	allTopics := map[string]bool{}
	for _, g := range req.Groups {
		allTopics[g.Group] = allTopics[g.Group] || len(g.Topics) == 0
	}
	for n, g := range resp.Groups {
		resp.Groups[n].Topics = slices.DeleteFunc(g.Topics, func(t kmsg.OffsetFetchResponseGroupTopic) bool {
			if f.r.may(describeTopic, t.Topic) {
				return false
			}
			for i, p := range t.Partitions {
				t.Partitions[i] = kmsg.OffsetFetchResponseGroupTopicPartition{Partition: p.Partition, Offset: -1, LeaderEpoch: -1, ErrorCode: denied}
			}
			return allTopics[g.Group]
		})
	}
}
