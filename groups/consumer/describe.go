package consumer

import (
	"github.com/streambus/streambus/groups/assign"
)

// Describe returns the current state of the group. Kafka: ConsumerGroup.asDescribedGroup.
func (g *Group) Describe() DescribedGroup {
	out := DescribedGroup{
		State: g.State(), Epoch: g.epoch, TargetEpoch: g.targetEpoch, Assignor: g.preferredAssignor(), Members: make([]DescribedMember, len(g.order)),
	}
	for i, mb := range g.order {
		owned := mb.assigned
		for _, t := range mb.revoking {
			owned = owned.union(t)
		}
		out.Members[i] = DescribedMember{
			MemberID: mb.id, InstanceID: mb.instance, Rack: mb.rack, Epoch: mb.epoch, ClientID: mb.clientID, ClientHost: mb.clientHost, Topics: mb.topics,
			Pattern: mb.subscription.pattern, Assigned: g.describeTopics(owned.partitions()), Target: g.describeTopics(mb.target), Classic: mb.classic != nil,
		}
	}
	return out
}

func (g *Group) describeTopics(ps assign.Partitions) (out []DescribedTopic) {
	for _, t := range ps {
		if topic, ok := g.cluster.Topics.TopicByID(t.Topic); ok {
			out = append(out, DescribedTopic{topic.Name, t})
		}
	}
	return out
}
