package broker

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/replication"
)

// isolation keeps one response from naming this broker as the leader of partitions for which it has probably been
// replaced (replication.Isolated). The broker does not know the new leaders, so the client has to get its metadata from
// another broker.
//
// An error alone does not achieve that, because clients request metadata from a broker to which they are already
// connected. So if the client needs this broker for no other partition, the response omits it from the broker list, and
// the connection is closed. The Java client reacts to the omission, and librdkafka to the disconnect.
type isolation struct {
	partitions    *partition.Manager
	self          int32
	hidden        bool // the response hides this broker's leadership of some partition
	namedAsLeader bool // the response names this broker as a leader
}

// newIsolation returns nil while the broker holds a lease.
func newIsolation(partitions *partition.Manager, self int32) *isolation {
	if !partitions.LeaseExpired() {
		return nil
	}
	return &isolation{partitions: partitions, self: self}
}

// hides reports whether the response must omit a partition's leader. i may be nil.
func (i *isolation) hides(id kafkaproto.TopicPartition, leader int32) bool {
	if i == nil || leader != i.self {
		return false
	}
	isolated := i.partitions.Authority(id) == replication.Isolated
	i.hidden = i.hidden || isolated
	i.namedAsLeader = i.namedAsLeader || !isolated
	return isolated
}

// redirects reports whether the client should be moved to another broker. The node's own admin API and console are
// exempt, because they cannot use another one.
func (i *isolation) redirects(c *conn) bool {
	return i != nil && i.hidden && !i.namedAsLeader && !c.preauthenticated
}

// unlist removes this broker from a Metadata response, unless it is the only one.
func (i *isolation) unlist(resp *kmsg.MetadataResponse) {
	if len(resp.Brokers) < 2 {
		return
	}
	resp.Brokers = slices.DeleteFunc(resp.Brokers, func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == i.self })
	if resp.ControllerID == i.self {
		resp.ControllerID = resp.Brokers[0].NodeID
	}
}
