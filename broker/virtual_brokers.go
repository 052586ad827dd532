package broker

// The virtual brokers of a gateway listener all have its address, and any of them serves any request. A client opens a connection to each,
// so it can keep more requests in flight, and does not take one closed connection for the loss of the cluster.

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// disklessVirtualBrokers is the default for diskless topics. It is a multiple of the usual numbers of nodes, so that the
// partitions of a virtual broker tend to have one leader, and its connection needs only one upstream connection.
const disklessVirtualBrokers = 12

// virtualBrokers is how a response divides partitions among virtual brokers.
type virtualBrokers struct {
	count        int32
	onlyDiskless bool // the others have kafkaproto.GatewayID
}

// withDisklessBrokers returns the topology for a Metadata response, which alone uses the default virtual brokers.
func (t topology) withDisklessBrokers() topology {
	if t.gateway != nil && t.gateway.Brokers == 0 && t.image.UploadEpoch() > 0 &&
		t.image.Features()[controller.StreambusVersion] >= controller.DisklessGatewayLevel {
		t.virtual = virtualBrokers{disklessVirtualBrokers, true}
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
