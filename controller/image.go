package controller

import (
	"encoding/binary"
	"iter"
	"math"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// NoLeader is the value of Partition.Leader while the partition has no leader.
const NoLeader int32 = -1

// Image is the cluster metadata at one point in the metadata log, like Kafka's MetadataImage. It is immutable, and so
// is everything reachable from it. A change creates a new image, which shares all unchanged data with the old one. All
// methods are safe for concurrent use.
type Image struct {
	clusterID string
	lastIndex uint64
	entitySum uint64 // the part of Checksum that the builder keeps up to date

	topicsByName table[*Topic]
	topicsByID   topicTable
	unifiedNames table[string] // the topic names that contain '.' or '_', by unifiedKey
	brokers      table[*Broker]
	configs      table[map[string]string]
	partitions   int

	features      map[string]int16
	featuresEpoch int64

	lastBrokerEpoch int64
	nextProducerID  int64

	acls   table[*security.ACL] // by ID
	rules  *security.Rules      // the same ACLs, indexed for authorization
	scram  table[*security.ScramCredential]
	tokens table[*DelegationToken]
	quotas *security.Quotas

	links []*Link // sorted by name
}

// Topic is a topic with all its partitions, indexed by partition ID.
type Topic struct {
	Name       string
	ID         kafkaproto.TopicID
	Partitions []*Partition
	Internal   bool
	Origin     *Origin // nil unless a cluster link has created or converted the topic
}

// ReplicationFactor returns the lowest number of replicas of any partition, without those that a reassignment is still adding.
func (t *Topic) ReplicationFactor() int {
	factor := math.MaxInt
	for _, p := range t.Partitions {
		factor = min(factor, len(p.Replicas)-len(p.Adding))
	}
	return factor
}

// Partition is the state of one partition, like Kafka's PartitionRegistration (KIP-455, KIP-497, KIP-966). The lists
// hold broker IDs. Only the order of Replicas is significant: the first is the preferred leader. Adding and Removing
// describe a reassignment in progress.
type Partition struct {
	ID             kafkaproto.PartitionID
	Replicas       []int32
	ISR            []int32
	ELR            []int32 // eligible leader replicas: outside the ISR, but with all committed records
	LastKnownELR   []int32 // the last known leader, while the ISR is empty; at most one element
	Adding         []int32
	Removing       []int32
	Leader         int32 // NoLeader if there is none
	LeaderEpoch    kafkaproto.LeaderEpoch
	PartitionEpoch int32 // increases with every change to the partition
	// Protectors are the replicas that may count unsynced records under the flush policy "adaptive" (protectors.go).
	Protectors []int32
	// Learners are the replicas that growth or a reassignment has added, and that have never been in sync. HadFullISR is set once three
	// replicas have been. Both determine the minimum ISR (min_isr.go).
	Learners   []int32
	HadFullISR bool
}

// Listener is an address at which a broker serves clients or other brokers.
type Listener struct {
	Name     string
	Protocol string // PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL
	Host     string
	Port     int32
}

// Broker is a broker as it last registered.
type Broker struct {
	ID           int32
	Epoch        int64 // the broker epoch, which identifies this registration
	Incarnation  [16]byte
	Rack         *string
	Listeners    []Listener
	Directories  [][16]byte
	Fenced       bool
	ShuttingDown bool
	Features     []FeatureRange // the supported features; nil if it registered below level 1 of streambus.version
	Site         Site
}

// Active reports whether the broker is unfenced and not in controlled shutdown, so that it may be elected and join
// ISRs.
func (b *Broker) Active() bool { return !b.Fenced && !b.ShuttingDown }

// ConfigKind is the type of a config resource, with Kafka's numbers (ConfigResource.Type).
type ConfigKind int8

// Kinds of config resources. The broker resource with the empty name holds the cluster-wide defaults.
const (
	TopicConfig         ConfigKind = 2
	BrokerConfig        ConfigKind = 4
	ClientMetricsConfig ConfigKind = 16
	GroupConfig         ConfigKind = 32
)

// ConfigResource identifies an entity with dynamic configs: a topic, a broker, a group or a client metrics
// subscription.
type ConfigResource struct {
	Kind ConfigKind
	Name string
}

// NewImage returns the empty image from which every cluster starts.
func NewImage() *Image {
	return &Image{topicsByID: newTopicTable(), rules: &security.Rules{}, quotas: &security.Quotas{}}
}

// ClusterID returns the cluster ID, or "" before the first active controller has created the cluster. It is 22
// characters of base64url, unless an operator has configured it.
func (img *Image) ClusterID() string { return img.clusterID }

// LastIndex returns the Raft index of the last applied batch. It increases with every change.
func (img *Image) LastIndex() uint64 { return img.lastIndex }

// NextProducerID returns the first producer ID that has not been allocated to a broker.
func (img *Image) NextProducerID() int64 { return img.nextProducerID }

// Topic finds a topic by name.
func (img *Image) Topic(name string) (*Topic, bool) { return img.topicsByName.Get(name) }

// TopicByID finds a topic by ID.
func (img *Image) TopicByID(id kafkaproto.TopicID) (*Topic, bool) {
	return img.topicsByID.get(id)
}

// Partition finds a partition by topic ID and partition ID.
func (img *Image) Partition(id kafkaproto.TopicPartition) (*Partition, bool) {
	t, ok := img.TopicByID(id.Topic)
	if !ok || id.Partition < 0 || int(id.Partition) >= len(t.Partitions) {
		return nil, false
	}
	return t.Partitions[id.Partition], true
}

// Topics iterates over all topics, sorted by name.
func (img *Image) Topics() iter.Seq[*Topic] { return img.topicsByName.values() }

// TopicNames returns a pull iterator over the sorted topic names. Unlike with Topics, the caller can pause the
// iteration and resume it later.
func (img *Image) TopicNames() func() (string, bool) { return img.topicsByName.keys() }

// NumTopics counts the topics.
func (img *Image) NumTopics() int { return img.topicsByName.Len() }

// NumPartitions counts the partitions of all topics.
func (img *Image) NumPartitions() int { return img.partitions }

// Broker finds a registered broker.
func (img *Image) Broker(id int32) (*Broker, bool) { return img.brokers.Get(brokerKey(id)) }

// Brokers iterates over the registered brokers, including fenced ones, sorted by ID.
func (img *Image) Brokers() iter.Seq[*Broker] { return img.brokers.values() }

// Active reports whether the broker is registered and active (Broker.Active).
func (img *Image) Active(id int32) bool {
	b, ok := img.Broker(id)
	return ok && b.Active()
}

// Config returns the dynamic configs of a resource, without defaults, or nil if it has none. The map must not be changed.
func (img *Image) Config(kind ConfigKind, name string) map[string]string {
	m, _ := img.configs.Get(configKey(ConfigResource{kind, name}))
	return m
}

// ConfigNames iterates over the names of the resources of a kind that have dynamic configs, sorted.
func (img *Image) ConfigNames(kind ConfigKind) iter.Seq[string] {
	return func(yield func(string) bool) {
		for key := range img.configs.withPrefix(configKey(ConfigResource{Kind: kind})) {
			if !yield(key[1:]) {
				return
			}
		}
	}
}

// Features returns the finalized features and their levels. The map must not be changed.
func (img *Image) Features() map[string]int16 { return img.features }

// level returns the finalized level of streambus.version.
func (img *Image) level() int16 { return img.features[StreambusVersion] }

// FeaturesEpoch returns a number that increases whenever a finalized feature changes. It is -1 before any feature is
// finalized.
func (img *Image) FeaturesEpoch() int64 { return img.featuresEpoch - 1 }

func brokerKey(id int32) string {
	return string(binary.BigEndian.AppendUint32(make([]byte, 0, 4), uint32(id)))
}

func configKey(r ConfigResource) string { return string([]byte{byte(r.Kind)}) + r.Name }
