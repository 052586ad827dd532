package broker

// The virtual brokers of a gateway listener all have its address, and any of them serves any request. A client opens a connection to each,
// so it can keep more requests in flight, and does not take one closed connection for the loss of the cluster.

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/librdkafka"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
)

// disklessVirtualBrokers is the default for diskless topics. It is a multiple of the usual numbers of nodes, so that the
// partitions of a virtual broker tend to have one leader, and its connection needs only one upstream connection.
const disklessVirtualBrokers = 12

// virtualBrokers is how a response divides partitions among virtual brokers.
type virtualBrokers struct {
	count        int32
	supported    bool // see supportsVirtualBrokers
	onlyDiskless bool // the others have kafkaproto.GatewayID
}

// virtualBrokersFor returns the configured virtual brokers for a client of a gateway listener.
func virtualBrokersFor(c *conn) virtualBrokers {
	if !supportsVirtualBrokers(c.software, c.softwareVersion) {
		return virtualBrokers{count: 1}
	}
	return virtualBrokers{count: max(c.options.Gateway.Brokers, 1), supported: true}
}

// supportsVirtualBrokers reports whether a client is known to tell apart brokers that have the same address. librdkafka before 2.10 takes
// them for one broker whose id changes, and silently consumes only that broker's partitions.
func supportsVirtualBrokers(software, version string) bool {
	return software == "apache-kafka-java" || software == "kgo" || librdkafka.IdentifiesBrokersByID(software, version)
}

// maySeeDisklessBrokers limits the default virtual brokers to librdkafka's producers, which alone allow topic creation by default.
//
// librdkafka begins each connection with a Metadata request for its open topics, and fails the requests to any broker that the response
// omits. An offset query or an admin request opens no topic, so its new connection to a virtual broker would make that broker disappear.
func maySeeDisklessBrokers(c *conn, req *kmsg.MetadataRequest) bool {
	if !librdkafka.Is(c.software, c.softwareVersion) {
		return true
	}
	if len(req.Topics) == 0 { // such a request never allows creation
		return c.diskless.hasProduced
	}
	return req.AllowAutoTopicCreation
}

// tagSeveralSessions is an empty field of a forwarded ShareFetch or ShareAcknowledge. The member may have a session with each virtual
// broker, so one must not replace or close another.
const tagSeveralSessions = 10161

// tagShareSessions prepares a request for forwarding.
func tagShareSessions(c *conn, req kmsg.Request) {
	var tags *kmsg.Tags
	switch req := req.(type) {
	case *kmsg.ShareFetchRequest:
		tags = &req.UnknownTags
	case *kmsg.ShareAcknowledgeRequest:
		tags = &req.UnknownTags
	default:
		return
	}
	if c.topology(c.s.quorum.Image()).withDisklessBrokers().virtual.count > 1 {
		tags.Set(tagSeveralSessions, nil)
	}
}

func (c *conn) hasSeveralSessions(tags *kmsg.Tags) bool {
	return c.forwarded && kafkaproto.HasTag(tags, tagSeveralSessions)
}

// withDisklessBrokers returns the topology for a Metadata response, which alone uses the default virtual brokers.
func (t topology) withDisklessBrokers() topology {
	if t.virtual.supported && t.gateway.Brokers == 0 && t.image.UploadEpoch() > 0 &&
		t.image.Features()[controller.StreambusVersion] >= controller.DisklessGatewayLevel {
		t.virtual.count, t.virtual.onlyDiskless = disklessVirtualBrokers, true
	}
	return t
}

// withoutUnusedBrokers hides the default virtual brokers from a client that does not use diskless topics. It keeps listing them on a
// connection that has, because clients disconnect from the brokers that a response omits.
func (t topology) withoutUnusedBrokers(c *disklessConn, topics []kmsg.MetadataResponseTopic) topology {
	if !t.virtual.onlyDiskless {
		return t
	}
	for i := 0; i < len(topics) && !c.usesTopics; i++ {
		topic, ok := t.image.TopicByID(topics[i].TopicID)
		c.usesTopics = ok && t.image.HasReferences(topic)
	}
	if !c.usesTopics {
		t.virtual.count = 1
	}
	return t
}

// noteFetch sets usesTopics for a consumer of diskless topics.
func (c *disklessConn) noteFetch(image *controller.Image, req *kmsg.FetchRequest) {
	for i := 0; i < len(req.Topics) && !c.usesTopics && image.UploadEpoch() > 0; i++ {
		topic, err := findTopic(image, partitionKey{byID: req.Version >= 13, id: req.Topics[i].TopicID, name: req.Topics[i].Topic})
		c.usesTopics = err == nil && image.HasReferences(topic)
	}
}

// leader returns the virtual broker that leads a partition. It does not follow the real leader, because a producer's requests on
// two connections could overtake each other.
func (v virtualBrokers) leader(image *controller.Image, t *controller.Topic, p kafkaproto.PartitionID) int32 {
	if v.count == 1 || v.onlyDiskless && !image.HasReferences(t) {
		return kafkaproto.GatewayID
	}
	first := uint32(binary.BigEndian.Uint16(t.ID[len(t.ID)-2:]))
	return kafkaproto.GatewayID + int32((first+uint32(p))%uint32(v.count))
}

// isOwnID reports whether a client may know this broker under an id. Other nodes may list more virtual brokers than this one.
func (c *conn) isOwnID(id int32) bool {
	if c.options.Gateway != nil {
		return kafkaproto.GatewayID <= id && id < kafkaproto.GatewayID+config.MaxGatewayBrokers
	}
	return id == c.s.nodeID
}
