package consumer

import (
	"strings"
	"time"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/epochs"
	"github.com/streambus/streambus/groups/topics"
	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Group is a consumer group. Kafka: ConsumerGroup.
type Group struct {
	membership
	cluster *Cluster

	// The remaining fields are not persisted.
	topicsVersion int64 // version of the topic metadata when hash was last checked
	search        *search
	lostMembers   bool // members were removed just before a downgrade
	departures    diagnosis.Departures
}

// membership is the persistent state of a group, and the indexes derived from it. A step applies each record as soon as
// it writes it (see write.go), because its next decision depends on it. Loading applies the records through the same
// setters.
type membership struct {
	id          string
	log         epochs.Log
	epoch       int32  // group epoch; increases when members, subscriptions or topics change
	hash        uint64 // metadata hash of the subscribed topics
	targetEpoch int32  // assignment epoch: the group epoch of the target assignment
	targetAt    int64  // when the target was computed, in Unix milliseconds; 0 if unknown
	members     map[string]*member
	order       []*member          // sorted by ID
	static      map[string]*member // by instance ID
	patterns    map[string]*pattern
	// hasPartitionMetadata is set while the log has a ConsumerGroupPartitionMetadata record, which only older Kafka
	// versions write.
	hasPartitionMetadata bool

	// subscribers counts, for each topic, the members that name it and the patterns that match it.
	subscribers topics.Counts
	// owners maps each partition to the member that has it assigned or pending revocation.
	owners map[kafkaproto.TopicID]map[int32]*member
}

// member is a member of a consumer group. Members that use the classic protocol have the same state; classic_members.go
// handles their requests. Kafka: ConsumerGroupMember.
type member struct {
	id string
	subscription
	current
	target    assign.Partitions
	hasTarget bool // the log has a record for target

	session        machine.Session
	rebalance      machine.Session    // deadline for revoking partitions
	join           machine.Session    // classic member's deadline for JoinGroup
	sync           machine.Session    // classic member's deadline for SyncGroup
	cachedResponse *HeartbeatResponse // reused for heartbeats that change nothing
}

func (mb *member) rebalanceTime() time.Duration {
	return time.Duration(mb.rebalanceTimeout) * time.Millisecond
}

// Cluster is the configuration and topic metadata that all consumer groups share. The machine may change it between
// steps.
type Cluster struct {
	Options
	Topics topics.Snapshot
}

// New returns an empty group, and writes no record.
func New(id string, c *Cluster) *Group {
	id = strings.Clone(id)
	return &Group{cluster: c, topicsVersion: -1, membership: membership{
		id: id, log: epochs.Log(id), epoch: 1, targetEpoch: epochs.None, members: map[string]*member{}, static: map[string]*member{},
		patterns: map[string]*pattern{}, subscribers: topics.Counts{}, owners: map[kafkaproto.TopicID]map[int32]*member{},
	}}
}
