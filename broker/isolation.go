package broker

import (
	"encoding/binary"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/partition/replication"
)

// isolation keeps one response from naming this broker as the leader of partitions for which it has probably been
// replaced (replication.Isolated). The broker does not know the new leaders, so the client has to get its metadata from
// another broker.
//
// An error alone does not achieve that, because clients request metadata from a broker to which they are already
// connected. So if the client needs this broker for no other partition, the response omits it from the broker list, and
// the connection is closed. The Java client reacts to the omission, and librdkafka to the disconnect.
//
// A leader that is only replication.Unconfirmed may have been replaced too, behind connections that are refused. But the
// other nodes may just as well have stopped, and then it has the only readable copy. So it sends away the clients that
// have been producing or fetching, and stays in the broker list. A client that finds no other broker returns on a new
// connection, where it is named as the leader.
type isolation struct {
	partitions *partition.Manager
	self       int32
	// hidesUnconfirmed means that the client must try other brokers for unconfirmed leaderships too.
	hidesUnconfirmed bool
	isolated         bool // some hidden leadership is replication.Isolated
	hidden           bool // the response hides this broker's leadership of some partition
	namedAsLeader    bool // the response names this broker as a leader
}

// newIsolation returns nil while the broker holds a lease.
func newIsolation(partitions *partition.Manager, self int32, hidesUnconfirmed bool) *isolation {
	if !partitions.LeaseExpired() {
		return nil
	}
	return &isolation{partitions: partitions, self: self, hidesUnconfirmed: hidesUnconfirmed}
}

// hides reports whether the response must omit a partition's leader. i may be nil.
func (i *isolation) hides(id kafkaproto.TopicPartition, leader int32) bool {
	if i == nil || leader != i.self {
		return false
	}
	authority := i.partitions.Authority(id)
	hide := authority == replication.Isolated || authority == replication.Unconfirmed && i.hidesUnconfirmed
	i.isolated = i.isolated || authority == replication.Isolated
	i.hidden = i.hidden || hide
	i.namedAsLeader = i.namedAsLeader || !hide
	return hide
}

// redirects reports whether the client should be moved to another broker. The node's own admin API and console are
// exempt, because they cannot use another one.
func (i *isolation) redirects(c *conn) bool {
	return i != nil && i.hidden && !i.namedAsLeader && !c.preauthenticated
}

// unlist removes an isolated broker from a Metadata response, unless it is the only one.
func (i *isolation) unlist(resp *kmsg.MetadataResponse) {
	if !i.isolated || len(resp.Brokers) < 2 {
		return
	}
	resp.Brokers = slices.DeleteFunc(resp.Brokers, func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == i.self })
	if resp.ControllerID == i.self {
		resp.ControllerID = resp.Brokers[0].NodeID
	}
}

// awaitResumed delays a request while the broker cannot tell a pause of its own process from isolation (partition/resume.go).
// Followers end that state, so the requests with which they connect and fetch do not wait.
func (c *conn) awaitResumed(f *frame) {
	if len(f.buf) < minHeaderBytes {
		return
	}
	switch kmsg.Key(binary.BigEndian.Uint16(f.buf)) {
	case kmsg.Fetch, kmsg.ApiVersions, kmsg.SASLHandshake, kmsg.SASLAuthenticate:
	default:
		c.s.partitions.AwaitResumed(c.ctx)
	}
}
