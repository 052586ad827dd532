package node

import (
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/coordinator/txns"
	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/groups/cluster"
)

// metadataWatcher returns a function that applies each new metadata image to this node. The order matters: partitions
// read the configuration, and coordinators read their partitions. The quorum completes a command only after this
// function has applied its changes.
func (n *Node) metadataWatcher() func(*controller.Image, controller.Changes) {
	var last *controller.Image
	var topics *cluster.Topics
	return func(next *controller.Image, c controller.Changes) {
		n.applyDynamicConfig(next, c)
		if (c.All || c.Features) && next.Features()[controller.StreambusVersion] >= controller.ErasureLevel {
			for e := range n.engines {
				e.EnableErasure()
			}
		}
		n.forEachChangedBroker(last, next, c, func(old, b *controller.Broker) {
			n.closeStaleConnections(old, b)
			n.liveness.BrokerChanged(old, b)
		})
		n.manager.Apply(next, c)
		if now := topics.After(next, c); now != topics || cluster.OptionsChanged(c) {
			topics = now
			n.groups.Publish(groups.Metadata{Options: cluster.Options(n.o.Config, next), Topics: now})
		}
		n.groups.Apply(next, c)
		n.groups.applyToShares(n.o.Config, next, c)
		n.txns.Apply(next, c)
		if c.All || c.Features {
			n.txns.Broadcast(n.transactionOptions(next))
		}
		if deleted := deletedTopics(last, next, c); len(deleted.Topics) > 0 {
			n.groups.Broadcast(deleted)
			n.txns.Broadcast(txns.TopicsDeleted{Names: deleted.Topics})
			n.groups.shares.Broadcast(shares.TopicsDeleted{IDs: deleted.IDs})
		}
		last = next
	}
}

// deletedTopics returns the topics that are in last but not in next. Coordinators also need the topic IDs, because a
// new topic with the same name may already have committed offsets when they learn of the deletion.
func deletedTopics(last, next *controller.Image, c controller.Changes) (deleted groups.TopicsDeleted) {
	if last == nil {
		return deleted
	}
	check := func(t *controller.Topic) {
		if _, exists := next.TopicByID(t.ID); !exists {
			deleted.Topics, deleted.IDs = append(deleted.Topics, t.Name), append(deleted.IDs, t.ID)
		}
	}
	if c.All {
		for t := range last.Topics() {
			check(t)
		}
		return deleted
	}
	for _, id := range c.Topics {
		if t, ok := last.TopicByID(id); ok {
			check(t)
		}
	}
	return deleted
}
