package node

import (
	"time"

	"github.com/streambus/streambus/coordinator"
	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/groups/cluster"
	"github.com/streambus/streambus/kafkaproto"
)

// openGroups creates the host of the group coordinators. The host starts a coordinator when this node becomes the
// leader of its partition.
func (n *Node) openGroups() {
	c := n.o.Config
	n.groups = n.newShareParts()
	n.groups.Host = coordinator.NewHost(coordinator.Options{
		Env: n.o.Env, NodeID: n.settings.nodeID, Topic: kafkaproto.OffsetsTopic, Partitions: n.manager,
		New: func(int32, kafkaproto.LeaderEpoch) coordinator.Machine {
			return groups.New(cluster.Options(c, n.quorum.Image()))
		},
		Timer: func(key string) any { return groups.TimerFired{Key: key} }, Writes: groups.Writes, Courier: n.groups.state,
		Codec: kafkaproto.Codec(c.Int("offsets.topic.compression.codec")), CommitTimeout: c.Duration("offsets.commit.timeout.ms"), LoadBytes: c.Int("offsets.load.buffer.size"),
		Lease: n.quorum.Lease, Logger: n.log, Events: n.metrics.GroupEvents(),
	})
}

// countGroupsTimeout limits how long a metrics scrape waits for the coordinators.
const countGroupsTimeout = time.Second

// countGroups returns how many groups this node coordinates, by state. It returns nil if the coordinators fail or do
// not reply in time.
func (n *Node) countGroups() map[string]int {
	replies := make(chan []any, 1)
	n.groups.Each(groups.ListGroups{}, func(values []any, err error) {
		if err != nil {
			close(replies)
			return
		}
		replies <- values
	})
	timer := n.o.Env.Clock.NewTimer(countGroupsTimeout)
	defer timer.Stop()
	var lists []any
	select {
	case values, ok := <-replies:
		if !ok {
			return nil
		}
		lists = values
	case <-timer.C():
		return nil
	}
	counts := map[string]int{}
	for _, list := range lists {
		rows, _ := list.([]groups.ListedGroup)
		for _, g := range rows {
			counts[g.State]++
		}
	}
	return counts
}
