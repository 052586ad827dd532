package gateway

import (
	"net"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// Upstream is the source of a cluster link, to which a standby forwards its clients' requests. Only package link implements it, and methods
// may be added. Its connections have the rights of the link's user, so the caller must authorize each request. All waits are bounded.
type Upstream interface {
	// Routes returns the source's brokers, and its leaders of the mirrored partitions. Brokers that do not respond are fenced. It is
	// empty after a switch, and does not block.
	Routes() *controller.Image
	// Refresh reloads the routes, and waits briefly for that if wait is set.
	Refresh(wait bool)
	// Dial opens an authenticated connection to a broker of the source.
	Dial(broker int32) (net.Conn, error)
	// Versions returns what the source's brokers have in common.
	Versions() (*Versions, error)
	// Mirror creates the missing mirrors of those topics that the source has, ahead of the link's schedule.
	Mirror(topics ...string)
	// CreateTopics creates topics at the source, and their mirrors.
	CreateTopics(*kmsg.CreateTopicsRequest) (*kmsg.CreateTopicsResponse, error)
	// EndsBefore reports whether the source's log is known to end before an offset. The first call for an offset returns false.
	EndsBefore(kafkaproto.TopicPartition, kafkaproto.Offset) bool

	// NoteDenied reports that the source has denied a request that this cluster had authorized.
	NoteDenied(api kmsg.Key, err error)

	// AddPending counts the forwarded requests that a switch waits for.
	AddPending(delta int64)
	// NoteMember, NoteCommit and NoteBatch record the clients of this node, so that a switch can find those that bypass this cluster.
	NoteMember(group, id string)
	NoteCommit(group, topic string, partition int32)
	NoteBatch(topic string, partition int32, producer kafkaproto.ProducerID)
}

// Versions are the capabilities of an Upstream.
type Versions struct {
	APIs         map[int16]kmsg.ApiVersionsResponseApiKey
	Transactions int16 // the level of transaction.version
}

// A rejected item is assigned to the node rejectedNodes plus its error code, so that it is split and merged like any other.
const rejectedNodes int32 = -1 << 20

// rejectionCode returns 0 for any other node.
func rejectionCode(node int32) int16 {
	if node >= noNode {
		return 0
	}
	return int16(node - rejectedNodes)
}

func (r Request) unlessRejected(find func(item) int32) func(item) int32 {
	reject := r.Reject
	if reject == nil {
		return find
	}
	return func(it item) int32 {
		if err := reject(it.key, it.topic, it.partition); err != nil {
			return rejectedNodes + int32(kafkaproto.Code(err))
		}
		return find(it)
	}
}
