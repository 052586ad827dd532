package forwarding

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/gateway"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// Source is the source of a forwarding link. Package link implements it.
type Source interface {
	gateway.Upstream
	// Sync updates Routes, Lacks and the mirrors' partition counts, unless they are recent. It waits only briefly.
	Sync()
	// Lacks reports whether the source is known to have deleted the topic of a mirror. It does not block.
	Lacks(kafkaproto.TopicID) bool
	// KnownVersions is like Versions, but waits only briefly, and returns nil after an error.
	KnownVersions() *gateway.Versions
	// OwnsConfig and OwnsACL report whether the link would undo a change of a mirror's config, or the deletion of an ACL.
	OwnsConfig(name string) bool
	OwnsACL(*security.ACL) bool
	// NoteTransaction is NoteBatch for a producer with an open transaction.
	NoteTransaction(kafkaproto.ProducerID, kafkaproto.ProducerEpoch)
	// NoteAcknowledged records the end of a forwarded write, so that a promotion can report it as missing.
	NoteAcknowledged(id kafkaproto.TopicPartition, end kafkaproto.Offset)
}

// Client has the rights of a request's sender. Its errors are Kafka's, and it audits them.
type Client interface {
	Authorize(op kmsg.ACLOperation, on kmsg.ACLResourceType, name string) error
	// May is Authorize without auditing, for filtering.
	May(op kmsg.ACLOperation, on kmsg.ACLResourceType, name string) bool
	// IsSuperUser is also true without an authorizer.
	IsSuperUser() bool
	// GroupOperations returns the authorized operations on a group (KIP-430).
	GroupOperations(group string) int32
	// AuthorizeProducer checks the transactional id of a request, and that its batches agree with it.
	AuthorizeProducer(*kmsg.ProduceRequest) error
	// AuthorizeTopology checks the names of a topology's topics, and Describe on them.
	AuthorizeTopology(*kmsg.StreamsGroupHeartbeatRequestTopology) error
}

// Request is a client's request to a standby. Forwarding may change Body.
type Request struct {
	Header kafkaproto.RequestHeader
	Body   kmsg.Request
	Client Client
	Image  *controller.Image
	Config *config.Config
}

// call is a request on its way to the other cluster.
type call struct {
	Request

	accepted           []target // the partitions that the client may use
	rejectedPartitions map[partitionName]error
	rejectedIDs        map[string]error // groups, transactional ids, or topics to create

	batchLengths map[partitionName]kafkaproto.Offset // of a produce request, whose records are released before its response
}

type partitionName struct {
	topic     string
	partition int32
}

// target is a mirror partition that a request names.
type target struct {
	partitionName
	mirror *controller.Topic
}

func (c *call) rejectPartition(at partitionName, err error) {
	if c.rejectedPartitions == nil {
		c.rejectedPartitions = map[partitionName]error{}
	}
	c.rejectedPartitions[at] = err
}

// rejectID does nothing if err is nil.
func (c *call) rejectID(id string, err error) {
	if err == nil {
		return
	}
	if c.rejectedIDs == nil {
		c.rejectedIDs = map[string]error{}
	}
	c.rejectedIDs[id] = err
}

func (c *call) hasRejections() bool { return len(c.rejectedPartitions)+len(c.rejectedIDs) > 0 }

// rejection implements gateway.Request.Reject.
func (c *call) rejection(id, topic string, partition int32) error {
	if err := c.rejectedIDs[id]; err != nil {
		return err
	}
	return c.rejectedPartitions[partitionName{topic, partition}]
}

func textOf(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}
