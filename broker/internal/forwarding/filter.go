package forwarding

import (
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// filter removes from the source's response what the link's user may see, but the client may not.
func (c *call) filter(resp kmsg.Response, node int32) {
	switch resp := resp.(type) {
	case *kmsg.OffsetFetchResponse:
		c.filterOffsets(c.Body.(*kmsg.OffsetFetchRequest), resp)
	case *kmsg.ListGroupsResponse:
		all := c.Client.May(describe, onCluster, security.TheCluster)
		resp.Groups = slices.DeleteFunc(resp.Groups, func(g kmsg.ListGroupsResponseGroup) bool {
			return c.coordinator(kafkaproto.OffsetsTopic, g.Group) != node || !all && !c.Client.May(describe, onGroup, g.Group)
		})
	case *kmsg.ListTransactionsResponse:
		resp.TransactionStates = slices.DeleteFunc(resp.TransactionStates, func(t kmsg.ListTransactionsResponseTransactionState) bool {
			return c.coordinator(kafkaproto.TransactionsTopic, t.TransactionalID) != node || !c.Client.May(describe, onTransactionalID, t.TransactionalID)
		})
	case *kmsg.DescribeTransactionsResponse:
		for i, state := range resp.TransactionStates {
			resp.TransactionStates[i].Topics = slices.DeleteFunc(state.Topics, func(t kmsg.DescribeTransactionsResponseTransactionStateTopic) bool {
				return !c.Client.May(describe, onTopic, t.Topic)
			})
		}
	case *kmsg.DescribeGroupsResponse:
		for i := range resp.Groups {
			c.setOperations(resp.Groups[i].Group, &resp.Groups[i].AuthorizedOperations)
		}
	case *kmsg.ConsumerGroupDescribeResponse:
		for i := range resp.Groups {
			c.filterConsumerGroup(&resp.Groups[i])
		}
	case *kmsg.CreateTopicsResponse:
		for i := range resp.Topics {
			if t := &resp.Topics[i]; t.ErrorCode == 0 && !c.Client.May(kmsg.ACLOperationDescribeConfigs, onTopic, t.Topic) {
				t.NumPartitions, t.ReplicationFactor, t.Configs = -1, -1, nil
				t.ConfigErrorCode = kafkaproto.ErrTopicAuthorizationFailed.Num
			}
		}
	}
}

// coordinator returns the node that lists a group or transactional id. Clients merge the lists of all nodes.
func (c *call) coordinator(topic, id string) int32 {
	t, ok := c.Image.Topic(topic)
	if !ok {
		return controller.NoLeader
	}
	return t.Partitions[kafkaproto.CoordinatorPartition(id, int32(len(t.Partitions)))].Leader
}

const operationsNotRequested int32 = math.MinInt32

func (c *call) setOperations(group string, operations *int32) {
	if *operations != operationsNotRequested {
		*operations = c.Client.GroupOperations(group)
	}
}

func (c *call) filterConsumerGroup(g *kmsg.ConsumerGroupDescribeResponseGroup) {
	c.setOperations(g.Group, &g.AuthorizedOperations)
	for _, m := range g.Members {
		for _, t := range slices.Concat(m.Assignment.TopicPartitions, m.TargetAssignment.TopicPartitions) {
			if err := c.Client.Authorize(describe, onTopic, t.Topic); err != nil {
				*g = kmsg.ConsumerGroupDescribeResponseGroup{Group: g.Group, ErrorCode: kafkaproto.Code(err), AuthorizedOperations: operationsNotRequested}
				return
			}
		}
	}
}

// filterOffsets fails the unauthorized topics that the request names, and omits the other unauthorized ones.
func (c *call) filterOffsets(req *kmsg.OffsetFetchRequest, resp *kmsg.OffsetFetchResponse) {
	denied := kafkaproto.ErrTopicAuthorizationFailed.Num
	resp.Topics = slices.DeleteFunc(resp.Topics, func(t kmsg.OffsetFetchResponseTopic) bool {
		if c.Client.May(describe, onTopic, t.Topic) {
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
			if c.Client.May(describe, onTopic, t.Topic) {
				return false
			}
			for i, p := range t.Partitions {
				t.Partitions[i] = kmsg.OffsetFetchResponseGroupTopicPartition{Partition: p.Partition, Offset: -1, LeaderEpoch: -1, ErrorCode: denied}
			}
			return allTopics[g.Group]
		})
	}
}
