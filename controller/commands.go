package controller

import (
	"slices"
	"time"

	"github.com/streambus/streambus/internal/minisr"
	"github.com/streambus/streambus/kafkaproto"
)

// Command is a request to the controller. The comment on each command specifies the type of its result. If the whole
// command fails, the error has a Kafka error code. If only a part fails, such as one topic of several, that part's
// error is in the result.
type Command interface{ command() }

// CreateCluster sets the cluster ID and finalizes the initial features. The first active controller submits it. It does
// nothing if the cluster already has an ID. The result is the cluster ID (string).
type CreateCluster struct {
	ID [16]byte // random
	// Given is the cluster ID that an operator has configured, as CLUSTER_ID or in meta.properties. It may be any text,
	// and takes precedence over ID. This field and the following ones are not encoded, because the command never leaves
	// the active controller.
	Given string
	// Users are the initial SCRAM credentials, for a cluster that requires authentication from the start.
	Users []ScramSet
	// Restored is the metadata from a backup, or nil for a new cluster.
	Restored *Image
	// Imported is set if Restored comes from Apache Kafka.
	Imported bool
}

// TakeOver is the first command that a newly elected controller submits to its machine. It restarts the sessions of all
// unfenced brokers. The result is nil.
type TakeOver struct {
	// SkipEpochs is set if the voters may have lost committed metadata (lost_history.go). Otherwise there are no events.
	SkipEpochs bool
	// Silence is a time in which no controller has granted a lease, or 0. The session of the broker Predecessor, whose node was the last
	// active controller, is that much shorter (quorum/predecessor.go).
	Predecessor int32
	Silence     time.Duration
}

// RegisterBroker registers a broker as fenced, with a new broker epoch. In the same batch, every partition that it
// leads gets a new leader epoch. If the same incarnation registers again, it gets the same broker epoch. The result is
// RegisterBrokerResult.
//
// Errors: DUPLICATE_BROKER_REGISTRATION while another incarnation with different directories is alive; INVALID_REQUEST;
// UNSUPPORTED_VERSION if the broker does not support a finalized feature level.
type RegisterBroker struct {
	ID          int32
	Incarnation [16]byte // random for each start of the process
	Rack        *string
	Listeners   []Listener
	Directories [][16]byte
	// Clean is set unless the broker is known to have lost records, in which case it leaves the ELR as well as the ISR (KIP-966). It does
	// not imply a clean shutdown.
	Clean bool
	// Unflushed lists the topics in which the broker may have lost acknowledged records: its machine has crashed, and their configs allow
	// records to be acknowledged before they are flushed. It requires Previous.
	Unflushed []kafkaproto.TopicID
	// AllUnflushed is Unflushed for all topics.
	AllUnflushed bool
	// Killed is set if only the previous process has crashed, while its file systems have stayed mounted, so that it has lost no write.
	Killed bool
	// Features are the feature levels that the broker supports (Image.FeaturesToRegister). It is nil at level 0.
	Features []FeatureRange
	// Site must be empty unless Image.KnowsSites.
	Site Site
	// Previous is the evidence of whether the log directories are current (replica_marks.go). A broker always sets it.
	Previous *PreviousRun
}

// RegisterBrokerResult is the result of RegisterBroker.
type RegisterBrokerResult struct {
	Epoch int64
}

// UnfenceBroker reports that a broker is ready to serve, so that it may lead partitions. The result is nil.
//
// Errors: STALE_BROKER_EPOCH, BROKER_ID_NOT_REGISTERED.
type UnfenceBroker struct {
	ID    int32
	Epoch int64
}

// FenceBroker reports that a broker's process is dead: its connection to the controller closed, and a new connection
// was refused. Its leaderships move immediately, before its session expires. The result is nil.
//
// Errors: STALE_BROKER_EPOCH, BROKER_ID_NOT_REGISTERED.
type FenceBroker struct {
	ID    int32
	Epoch int64
}

// ReplicasCorrupted reports that a broker's replicas of these partitions have lost records to corruption. The broker
// leaves the ISR and ELR, and gives up the leadership, of each partition that another replica can lead. The other
// partitions do not change. The result is nil.
//
// Errors: STALE_BROKER_EPOCH, BROKER_ID_NOT_REGISTERED.
type ReplicasCorrupted struct {
	BrokerID    int32
	BrokerEpoch int64
	Partitions  []kafkaproto.TopicPartition
}

// BrokerHeartbeat renews a broker's session. The result is BrokerHeartbeatResult.
//
// Errors: STALE_BROKER_EPOCH, BROKER_ID_NOT_REGISTERED.
type BrokerHeartbeat struct {
	ID           int32
	Epoch        int64
	WantFenced   bool // the broker is not serving; if false, the heartbeat unfences a fenced broker
	WantShutdown bool // the broker requests a controlled shutdown, which moves its leaderships
}

// BrokerHeartbeatResult is the result of BrokerHeartbeat.
type BrokerHeartbeatResult struct {
	Fenced bool
	// ShutdownAllowed is set when no more leaderships can be moved, so the broker may stop. The reply waits for their handovers.
	ShutdownAllowed bool
}

// UnregisterBroker removes a fenced broker from the metadata. The result is nil.
//
// Errors: BROKER_ID_NOT_REGISTERED; INVALID_REQUEST if the broker is not fenced.
type UnregisterBroker struct {
	ID int32
}

// CreateTopics is Kafka's CreateTopics request. The result is []CreateTopicResult, with one element for each distinct
// name, in request order. IDs and Seed are random, and the quorum fills them in if they are missing (Randomized).
type CreateTopics struct {
	Topics       []CreateTopic
	ValidateOnly bool
	IDs          []kafkaproto.TopicID // one for each of Topics
	Seed         uint64               // for replica placement
}

// CreateTopic is one topic of CreateTopics.
type CreateTopic struct {
	Name              string
	NumPartitions     int32 // -1 for the cluster's default, or with Assignments
	ReplicationFactor int16 // -1 for the cluster's default, or with Assignments
	Assignments       []Assignment
	Configs           map[string]*string // a nil value is rejected
}

// Assignment lists the replicas of a partition.
type Assignment struct {
	Partition kafkaproto.PartitionID
	Brokers   []int32
}

// CreateTopicResult is the result for one topic of CreateTopics. Configs contains only the configs that the request
// set.
type CreateTopicResult struct {
	Name              string
	ID                kafkaproto.TopicID
	NumPartitions     int32
	ReplicationFactor int16
	Configs           map[string]string
	Err               error
}

// DeleteTopics deletes topics by name or by ID. The result is []DeleteTopicResult, in the order of Topics.
type DeleteTopics struct {
	Topics []DeleteTopic
}

// DeleteTopic identifies a topic by either Name or ID.
type DeleteTopic struct {
	Name string
	ID   kafkaproto.TopicID
}

// DeleteTopicResult is the result for one topic of DeleteTopics. It has both the name and the ID if the topic was
// deleted.
type DeleteTopicResult struct {
	Name string
	ID   kafkaproto.TopicID
	Err  error
}

// CreatePartitions is Kafka's CreatePartitions request. The result is []CreatePartitionsResult, with one element for
// each distinct name, in request order.
type CreatePartitions struct {
	Topics       []CreatePartitionsTopic
	ValidateOnly bool
	Seed         uint64
}

// CreatePartitionsTopic increases a topic's total number of partitions to Count.
type CreatePartitionsTopic struct {
	Name  string
	Count int32
	// Assignments are the replicas of the new partitions, in order. If it is nil, the controller places them.
	Assignments [][]int32
}

// CreatePartitionsResult is the result for one topic of CreatePartitions.
type CreatePartitionsResult struct {
	Name string
	Err  error
}

// AllocateProducerIDs reserves a block of producer IDs for a broker. The result is AllocateProducerIDsResult.
//
// Errors: STALE_BROKER_EPOCH, BROKER_ID_NOT_REGISTERED.
type AllocateProducerIDs struct {
	BrokerID    int32
	BrokerEpoch int64
}

// AllocateProducerIDsResult is the result of AllocateProducerIDs.
type AllocateProducerIDsResult struct {
	First kafkaproto.ProducerID
	Count int32
}

// ChangeConfigs changes dynamic configs. The result is []ChangeConfigsResult, in the order of Resources. If the change
// enables unclean elections, they are held for the leaderless partitions. The whole command fails with POLICY_VIOLATION
// if it would make more than 10,000 changes.
type ChangeConfigs struct {
	Resources    []ChangeConfig
	ValidateOnly bool
}

// ChangeConfig changes the configs of one resource. A nil value in Set removes the key. With Full, all keys that are
// not named are removed too (AlterConfigs). Without it, they are kept (IncrementalAlterConfigs). A key may occur in
// only one of the maps.
type ChangeConfig struct {
	Kind     ConfigKind
	Name     string
	Set      map[string]*string
	Append   map[string]string // comma-separated elements to add to a list
	Subtract map[string]string // comma-separated elements to remove from a list
	Full     bool
}

// ChangeConfigsResult is the result for one resource of ChangeConfigs.
type ChangeConfigsResult struct {
	Resource ConfigResource
	Err      error
}

// AlterPartition is a leader's proposal of new ISRs (KIP-497, KIP-903). The result is []AlterPartitionResult, in the
// order of Partitions.
//
// Errors of the whole command: STALE_BROKER_EPOCH, BROKER_ID_NOT_REGISTERED.
type AlterPartition struct {
	BrokerID    int32
	BrokerEpoch int64
	Partitions  []AlterPartitionRow
}

// AlterPartitionRow proposes the ISR of one partition.
type AlterPartitionRow struct {
	ID             kafkaproto.TopicPartition
	LeaderEpoch    kafkaproto.LeaderEpoch
	PartitionEpoch int32
	ISR            []ISRMember
	// Protectors replaces Partition.Protectors. It is the current ISR, or a subset of the current value.
	Protectors []int32
}

// ISRMember is a member of a proposed ISR. Epoch is the broker epoch in its fetch requests, or -1 if the leader does
// not know it.
type ISRMember struct {
	ID    int32
	Epoch int64
}

// AlterPartitionResult is the result for one partition: its current state, or an error.
//
// These errors mean that the partition did not change: UNKNOWN_TOPIC_ID, UNKNOWN_TOPIC_OR_PARTITION,
// FENCED_LEADER_EPOCH, NOT_CONTROLLER (the leader has newer metadata than this controller), INVALID_REQUEST,
// INVALID_UPDATE_VERSION, INELIGIBLE_REPLICA. NEW_LEADER_ELECTED means that the change was applied, completed a
// reassignment, and started a new leader epoch.
type AlterPartitionResult struct {
	ID        kafkaproto.TopicPartition
	Partition *Partition
	Err       error
}

func (CreateCluster) command()       {}
func (TakeOver) command()            {}
func (RegisterBroker) command()      {}
func (UnfenceBroker) command()       {}
func (FenceBroker) command()         {}
func (ReplicasCorrupted) command()   {}
func (BrokerHeartbeat) command()     {}
func (UnregisterBroker) command()    {}
func (CreateTopics) command()        {}
func (DeleteTopics) command()        {}
func (CreatePartitions) command()    {}
func (AllocateProducerIDs) command() {}
func (ChangeConfigs) command()       {}
func (AlterPartition) command()      {}

// Randomized is a Command that needs random values. Randomize fills in those that the caller has not set, using read to
// fill a slice with random bytes.
type Randomized interface {
	Command
	Randomize(read func([]byte)) Command
}

// Changes lists what differs between two images, like Kafka's MetadataDelta. A driver that has fallen behind may merge
// the changes of several batches.
type Changes struct {
	All      bool // everything may differ: a watcher's first image, or a snapshot from another node
	Topics   []kafkaproto.TopicID
	Brokers  []int32
	Configs  []ConfigResource
	Features bool
}

// ConfigsOf reports whether the dynamic configs of any resource of the given kind may differ.
func (c Changes) ConfigsOf(kind ConfigKind) bool {
	return c.All || slices.ContainsFunc(c.Configs, func(r ConfigResource) bool { return r.Kind == kind })
}

// Defaults are the cluster's defaults and limits, from the static configuration.
type Defaults struct {
	NumPartitions     int32          // num.partitions
	ReplicationFactor int16          // default.replication.factor; 0 if it is not set (default_replicas.go)
	MinInSyncReplicas minisr.Setting // min.insync.replicas
	UncleanElection   bool           // unclean.leader.election.enable
	SessionTimeout    time.Duration  // broker.session.timeout.ms
	// TrustCrashedReplicas is leader.election.trust.crashed.replicas.
	TrustCrashedReplicas bool
	// ReturnWait is leader.election.return.wait.ms.
	ReturnWait time.Duration
	// Handovers makes a running leader hand over before it is replaced (handover.go). The driver must then deliver Result.Sends, and accept
	// a reply from a later Step. Otherwise leaders change at once, as in Kafka.
	Handovers bool
	// RebalanceInterval is the interval between preferred leader elections (leader.imbalance.check.interval.seconds).
	// It is 0 if auto.leader.rebalance.enable is false.
	RebalanceInterval time.Duration
	// TokenCheckInterval is the interval at which expired delegation tokens are removed
	// (delegation.token.expiry.check.interval.ms). 0 disables the removal.
	TokenCheckInterval time.Duration
	// InternalReplicas is the target replication factor of each internal topic, by name, once there are enough brokers.
	// A topic that is not in the map keeps its replicas, because the operator has configured its replication factor.
	InternalReplicas map[string]int16
	// InternalMinISR has the properties of InternalMinISRKeys, by topic name.
	InternalMinISR map[string]minisr.Setting
	// TopicPolicy is the result of config.Config.TopicPolicy. Dynamic configs override it (topic_policy.go).
	TopicPolicy map[string]string
}
