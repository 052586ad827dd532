package controller

import "github.com/streambus/streambus/kafkaproto"

// Event is a change to the metadata, like a metadata record in Kafka. Events are replicated, replayed by every node,
// and stored in snapshots. An event holds the new state, not the reason for it, so that nodes of different releases
// replay it identically.
//
// The number of a kind and the meaning of its fields never change. New fields are appended in a new version
// (event_levels.go). A node stops at an unknown kind or version, because skipping the event would make its image
// diverge from those of the other nodes.
//
// The events for ACLs, SCRAM credentials, delegation tokens, quotas and links are declared in the files for those
// features.
type Event interface {
	kind() eventKind
	code(c *coder)
}

type eventKind uint64

const (
	kindClusterCreated       eventKind = 1
	kindFeatureChanged       eventKind = 2
	kindTopicCreated         eventKind = 3
	kindPartitionChanged     eventKind = 4
	kindTopicDeleted         eventKind = 5
	kindBrokerRegistered     eventKind = 6
	kindBrokerChanged        eventKind = 7
	kindBrokerUnregistered   eventKind = 8
	kindConfigChanged        eventKind = 9
	kindProducerIDsAllocated eventKind = 10
	kindACLAdded             eventKind = 11
	kindACLRemoved           eventKind = 12
	kindScramSet             eventKind = 13
	kindScramRemoved         eventKind = 14
	kindTokenChanged         eventKind = 15
	kindTokenRemoved         eventKind = 16
	kindQuotaChanged         eventKind = 17
	kindLinkChanged          eventKind = 18
	kindOriginChanged        eventKind = 19
)

// ClusterCreated sets the cluster ID. It occurs only once.
type ClusterCreated struct{ ClusterID string }

// FeatureChanged finalizes a feature at a level. Level 0 disables the feature. Epoch determines the new FeaturesEpoch.
type FeatureChanged struct {
	Name  string
	Level int16
	Epoch int64
}

// TopicCreated creates a topic without partitions. A PartitionChanged event for each partition follows, in order.
type TopicCreated struct {
	ID   kafkaproto.TopicID
	Name string
}

// PartitionChanged holds the complete new state of a partition. The first such event creates the partition.
type PartitionChanged struct {
	Topic     kafkaproto.TopicID
	Partition Partition
}

// TopicDeleted removes a topic with its partitions and configs.
type TopicDeleted struct{ ID kafkaproto.TopicID }

// BrokerRegistered holds a complete registration, which replaces the broker's previous one.
type BrokerRegistered struct{ Broker Broker }

// BrokerChanged sets whether a registered broker is fenced or in controlled shutdown.
type BrokerChanged struct {
	ID           int32
	Epoch        int64
	Fenced       bool
	ShuttingDown bool
}

// BrokerUnregistered removes a broker's registration.
type BrokerUnregistered struct {
	ID    int32
	Epoch int64
}

// ConfigChanged sets or, if Value is nil, removes one key of a resource.
type ConfigChanged struct {
	Resource ConfigResource
	Key      string
	Value    *string
}

// ProducerIDsAllocated records that a broker has reserved a block of producer IDs. Next is the first ID that is still
// free.
type ProducerIDsAllocated struct {
	BrokerID    int32
	BrokerEpoch int64
	Next        int64
}

func (*ClusterCreated) kind() eventKind       { return kindClusterCreated }
func (*FeatureChanged) kind() eventKind       { return kindFeatureChanged }
func (*TopicCreated) kind() eventKind         { return kindTopicCreated }
func (*PartitionChanged) kind() eventKind     { return kindPartitionChanged }
func (*TopicDeleted) kind() eventKind         { return kindTopicDeleted }
func (*BrokerRegistered) kind() eventKind     { return kindBrokerRegistered }
func (*BrokerChanged) kind() eventKind        { return kindBrokerChanged }
func (*BrokerUnregistered) kind() eventKind   { return kindBrokerUnregistered }
func (*ConfigChanged) kind() eventKind        { return kindConfigChanged }
func (*ProducerIDsAllocated) kind() eventKind { return kindProducerIDsAllocated }

func (e *ClusterCreated) code(c *coder) { c.str(&e.ClusterID) }

func (e *FeatureChanged) code(c *coder) {
	c.str(&e.Name)
	c.int16(&e.Level)
	c.int64(&e.Epoch)
}

func (e *TopicCreated) code(c *coder) {
	c.uuid((*[16]byte)(&e.ID))
	c.str(&e.Name)
}

func (e *PartitionChanged) code(c *coder) {
	c.uuid((*[16]byte)(&e.Topic))
	codePartition(c, &e.Partition)
}

// isrHistoryVersion is the first version of PartitionChanged with Learners and HadFullISR.
const isrHistoryVersion = 2

func codePartition(c *coder, p *Partition) {
	c.int32((*int32)(&p.ID))
	c.int32(&p.Leader)
	c.int32((*int32)(&p.LeaderEpoch))
	c.int32(&p.PartitionEpoch)
	c.ints(&p.Replicas, nil)
	c.ints(&p.ISR, p.Replicas)
	c.ints(&p.ELR, nil)
	c.ints(&p.LastKnownELR, nil)
	c.ints(&p.Adding, nil)
	c.ints(&p.Removing, nil)
	if c.version >= 1 {
		c.ints(&p.Protectors, p.ISR)
	}
	if c.version >= isrHistoryVersion {
		c.ints(&p.Learners, nil)
		c.bool(&p.HadFullISR)
	}
}

func (e *TopicDeleted) code(c *coder) { c.uuid((*[16]byte)(&e.ID)) }

func (e *BrokerRegistered) code(c *coder) {
	b := &e.Broker
	c.int32(&b.ID)
	c.int64(&b.Epoch)
	c.uuid(&b.Incarnation)
	c.optional(&b.Rack)
	c.bool(&b.Fenced)
	c.bool(&b.ShuttingDown)
	codeListeners(c, &b.Listeners)
	sliceOf(c, &b.Directories, (*coder).uuid)
	if c.version >= 1 {
		sliceOf(c, &b.Features, codeFeatureRange)
	}
	if c.version >= 2 {
		codeSite(c, &b.Site)
	}
}

func codeFeatureRange(c *coder, f *FeatureRange) {
	c.str(&f.Name)
	c.int16(&f.Min)
	c.int16(&f.Max)
}

func (e *BrokerChanged) code(c *coder) {
	c.int32(&e.ID)
	c.int64(&e.Epoch)
	c.bool(&e.Fenced)
	c.bool(&e.ShuttingDown)
}

func (e *BrokerUnregistered) code(c *coder) {
	c.int32(&e.ID)
	c.int64(&e.Epoch)
}

func (e *ConfigChanged) code(c *coder) {
	codeResource(c, &e.Resource.Kind, &e.Resource.Name)
	c.str(&e.Key)
	c.optional(&e.Value)
}

func (e *ProducerIDsAllocated) code(c *coder) {
	c.int32(&e.BrokerID)
	c.int64(&e.BrokerEpoch)
	c.int64(&e.Next)
}
