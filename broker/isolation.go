package broker

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/replication"
)

// isolation keeps one response from naming this broker as the leader of partitions in which it has probably been replaced
// (replication.Isolated). The broker does not know its successors, so the client has to ask another broker.
//
// An error alone does not achieve that, because clients ask whichever broker they are connected to. So if the client has no other use for this
// broker, the response omits it from the broker list, and the connection ends. Java's client reacts to the first, librdkafka to the second.
type isolation struct {
	partitions *partition.Manager
	self       int32
	hidden     bool // a leadership was left out
	named      bool // the response names this broker as a leader
}

// newIsolation returns nil while the broker holds a lease.
func newIsolation(partitions *partition.Manager, self int32) *isolation {
	if !partitions.LeaseExpired() {
		return nil
	}
	return &isolation{partitions: partitions, self: self}
}

// hides reports whether the response must not name the leader that the metadata has for a partition. i may be nil.
func (i *isolation) hides(id kafkaproto.TopicPartition, leader int32) bool {
	if i == nil || leader != i.self {
		return false
	}
	isolated := i.partitions.Authority(id) == replication.Isolated
	i.hidden = i.hidden || isolated
	i.named = i.named || !isolated
	return isolated
}

// redirects reports whether the client should leave this broker. The node's own admin API and console have nowhere else to go.
func (i *isolation) redirects(c *conn) bool { return i != nil && i.hidden && !i.named && !c.known }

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
