package node

import (
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/coordinator"
	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/coordinator/shares/deadletter"
	shareleader "github.com/streambus/streambus/coordinator/shares/leader"
	"github.com/streambus/streambus/coordinator/shares/persister"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
)

// groupParts are the group coordinators and the additional components of share groups.
type groupParts struct {
	*coordinator.Host
	shares     *coordinator.Host // the share coordinators
	state      *persister.Persister
	deliveries *shareleader.Leader
}

// newShareParts creates everything in groupParts except the group coordinators. The host starts a share coordinator
// when this node becomes the leader of its partition.
func (n *Node) newShareParts() (g groupParts) {
	c, image := n.o.Config, n.quorum.Image
	g.state = &persister.Persister{Clock: n.o.Env.Clock, NodeID: n.settings.nodeID, Image: image, Peers: n.peers, Partitions: n.manager, Retrying: n.metrics.Retrying}
	g.deliveries = &shareleader.Leader{Clock: n.o.Env.Clock, State: g.state, Logger: n.log, Options: func(group string) shareleader.Options {
		return shareleader.OptionsOf(c, image(), group)
	}}
	g.deliveries.KeyBytes = n.settings.budget.memory.KeyOrder()
	g.deliveries.Send = (&deadletter.Sender{
		Clock: n.o.Env.Clock, NodeID: n.settings.nodeID, Config: c, Image: image, Peers: n.peers, Partitions: n.manager, Submit: n.quorum.Submit, Ending: n.ctx,
		Logger: n.log, Written: n.metrics.DeadLetters,
	}).Send
	g.shares = coordinator.NewHost(coordinator.Options{
		Env: n.o.Env, NodeID: n.settings.nodeID, Topic: kafkaproto.ShareGroupsTopic, Partitions: n.manager,
		New: func(partition int32, _ kafkaproto.LeaderEpoch) coordinator.Machine {
			return shares.New(partition, persister.Metadata(c, image()))
		},
		Timer: func(key string) any { return shares.TimerFired{Key: key} }, Writes: shares.Writes, Courier: g.state,
		Codec:         kafkaproto.Codec(c.Int("share.coordinator.state.topic.compression.codec")),
		CommitTimeout: c.Duration("share.coordinator.write.timeout.ms"), LoadBytes: c.Int("share.coordinator.load.buffer.size"),
		Lease: n.quorum.Lease, Logger: n.log, Events: n.metrics.ShareEvents(),
	})
	g.state.Shares = g.shares
	return g
}

// applyToShares applies a new metadata image to the share coordinators and to the share partitions that this node
// leads.
func (g *groupParts) applyToShares(config *config.Config, next *controller.Image, c controller.Changes) {
	if c.All || len(c.Topics) > 0 || c.ConfigsOf(controller.BrokerConfig) {
		g.shares.Publish(persister.Metadata(config, next))
	}
	g.shares.Apply(next, c)
	if c.All || len(c.Topics) > 0 {
		g.deliveries.Apply()
	}
}

// close stops the group coordinators, share partitions and share coordinators.
func (g *groupParts) close() {
	if g.Host != nil {
		g.Host.Close()
		g.deliveries.Close()
		g.shares.Close()
	}
}
