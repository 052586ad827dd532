package partition

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/tier/carrier"
)

// Options are the parts of a Manager. Env, Dirs and Config are required.
type Options struct {
	Env    env.Env
	NodeID int32
	// Dirs are the data directories, at least one of which is open.
	Dirs []Dir
	// Lost is set if a directory with replicas is lost. Replicas that no directory has are then created again, except those that may have
	// been the only ones with all acknowledged records.
	Lost bool
	// Unproven is set if a directory may be an older copy: the last process did not close it cleanly (rollback.go).
	Unproven bool
	Config   *config.Config // defaults of topics, and the flush policy the engines were opened with
	Events   Events
	// Verifier asks transaction coordinators. Without one, the first batch of each transaction is refused with INVALID_TXN_STATE.
	Verifier Verifier
	// Quorum receives proposed ISRs, Peers fetches from other leaders. Both are nil on a node without a cluster: it never changes an ISR,
	// and follows no leader.
	Quorum Quorum
	Peers  Peers
	// DiskBypass replaces Quorum for reports about slow disks, which must not wait for a disk of this node. It may be nil.
	DiskBypass Quorum
	// Carrier takes the logs of tiered topics to an object store; nil without one.
	Carrier *carrier.Carrier
	// Lease returns until when the controller does not replace this broker for being silent (quorum.Lease). After that, a partition accepts
	// writes only while its followers confirm the leader (replication.Authority). nil: there is no limit. It is called for each append
	// and must be cheap.
	Lease func() time.Time
	// Stopped reports whether a broker's host has recently refused a connection. It is called only without a lease, and must not block.
	// May be nil.
	Stopped func(broker int32) bool
	// QuorumStopped is Stopped for a majority of the metadata quorum.
	QuorumStopped func() bool
}

// Events are called when something happens that an operator may want to know. Each may be nil; none may block.
type Events struct {
	// Quarantined: this log was put aside, because the metadata doesn't know it, or because another directory has a newer one.
	Quarantined func(id kafkaproto.TopicPartition)
	// Offline: the engine could not open, delete or quarantine these logs. Opening and deleting are tried again.
	Offline func(ids []kafkaproto.TopicPartition, err error)
	// Damaged: records of these logs are damaged, and the controller was asked to elect other leaders. err is set if that failed.
	Damaged func(ids []kafkaproto.TopicPartition, err error)
	// Moved: the replica was moved to another directory.
	Moved func(id kafkaproto.TopicPartition, to string)
	// SlowDisk: a directory has become an outlier, or is none any more.
	SlowDisk func(SlowDisk)
	// BadConfig: a topic's configs are invalid, so the broker's defaults apply to it.
	BadConfig func(topic string, err error)
	// LeaseChanged: the lease has expired or was renewed, or a broker without one has begun or ceased to reject writes.
	LeaseChanged func(expired bool, l Leaderships)
	// Retrying: a background operation failed and will be retried. attrs are slog attributes.
	Retrying func(operation string, err error, attrs ...any)
}

// Manager holds the partitions of this node.
type Manager struct {
	env       env.Env
	nodeID    int32
	dirs      []*Dir
	lost      bool
	config    *config.Config
	events    Events
	verifier  Verifier
	started   time.Time
	deadlines deadlines
	quorum    Quorum
	peers     Peers
	lease     func() time.Time
	authority authorityChecker
	carrier   *carrier.Carrier
	replica   replicaSettings
	proposals proposals
	fetchers  fetchers
	suspects  suspects
	movers    movers
	throttles replicationThrottles
	moving    throttle        // limits what is copied between directories
	ctx       context.Context // until Close
	end       context.CancelFunc

	applying sync.Mutex // one Apply at a time; locked before all other locks
	closed   bool       // guarded by applying, as are the next six
	applied  bool       // Apply has finished once
	undone   undone
	lostLogs map[kafkaproto.TopicPartition]bool // replicas that can't be served
	wanted   map[wanted]*Dir                    // directories that clients have chosen for replicas that don't exist yet
	shadows  map[kafkaproto.TopicPartition]*Dir // directories with a second log of a partition that is not the replica: an unfinished copy, or the old log after a move
	isrTimer env.Timer                          // nil without a quorum

	mu     sync.RWMutex // guards image and topics; nothing is called while it is held
	image  *controller.Image
	topics map[kafkaproto.TopicID]*hosted
}

// hosted are the replicas of one topic on this node.
type hosted struct {
	settings   *topic
	partitions []*Partition // by partition id; nil where this node has no replica, or could not open it
}

// NewManager returns a Manager without partitions. Apply adds them.
func NewManager(o Options) *Manager {
	m := &Manager{
		env: o.Env, nodeID: o.NodeID, lost: o.Lost, config: o.Config,
		events: o.Events, verifier: o.Verifier, started: o.Env.Clock.Now(),
		image: controller.NewImage(), topics: make(map[kafkaproto.TopicID]*hosted),
		wanted: make(map[wanted]*Dir), lostLogs: make(map[kafkaproto.TopicPartition]bool), shadows: make(map[kafkaproto.TopicPartition]*Dir),
	}
	for _, d := range o.Dirs {
		m.dirs = append(m.dirs, &d)
	}
	m.deadlines.clock, m.deadlines.elapsed = o.Env.Clock, m.elapsed
	m.carrier = o.Carrier
	m.quorum, m.peers, m.lease, m.replica = o.Quorum, o.Peers, o.Lease, readReplicaSettings(o.Config)
	m.ctx, m.end = context.WithCancel(context.Background())
	m.proposals.m, m.fetchers.m, m.suspects.m, m.movers.m = m, m, m, m
	m.proposals.logs.m = m
	m.suspects.unprovenStart = o.Unproven
	m.setThrottles()
	m.authority = authorityChecker{m: m, stopped: o.Stopped, quorumStopped: o.QuorumStopped, contactTimeout: contactTimeout(o.Config)}
	if m.lease != nil {
		m.authority.checkAfter(authorityCheckInterval)
	}
	m.proposals.disks.open(m, o.DiskBypass)
	if m.quorum != nil {
		m.applying.Lock()
		m.checkISRsLater()
		m.applying.Unlock()
	}
	return m
}

// Partition returns a partition of which this node has a replica. It does not check whether this node leads it: the partition's methods do.
// Errors: UNKNOWN_TOPIC_ID, UNKNOWN_TOPIC_OR_PARTITION (no such partition), NOT_LEADER_OR_FOLLOWER (on other nodes),
// KAFKA_STORAGE_ERROR (its log could not be opened, and nobody else leads).
func (m *Manager) Partition(id kafkaproto.TopicPartition) (*Partition, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if h := m.topics[id.Topic]; h != nil && id.Partition >= 0 && int(id.Partition) < len(h.partitions) {
		if p := h.partitions[id.Partition]; p != nil {
			return p, nil
		}
	}
	return nil, m.absent(id)
}

// absent returns the error for a partition of which this node has no open replica.
func (m *Manager) absent(id kafkaproto.TopicPartition) error {
	if _, ok := m.image.TopicByID(id.Topic); !ok {
		return kafkaproto.ErrUnknownTopicID
	}
	part, ok := m.image.Partition(id)
	switch {
	case !ok:
		return kafkaproto.ErrUnknownTopicOrPartition
	case hosts(part, m.nodeID) && (part.Leader == m.nodeID || part.Leader == controller.NoLeader):
		return kafkaproto.ErrKafkaStorageError
	default:
		return kafkaproto.ErrNotLeaderOrFollower
	}
}

// Partitions returns all partitions of which this node has a replica, in order. Some may be deleted while the caller uses the list.
func (m *Manager) Partitions() []*Partition {
	m.mu.RLock()
	defer m.mu.RUnlock()
	var all []*Partition
	for _, id := range slices.SortedFunc(maps.Keys(m.topics), compareTopics) {
		for _, p := range m.topics[id].partitions {
			if p != nil {
				all = append(all, p)
			}
		}
	}
	return all
}

func compareTopics(a, b kafkaproto.TopicID) int { return bytes.Compare(a[:], b[:]) }

// Close ends leading and following. Requests that wait are answered with NOT_LEADER_OR_FOLLOWER, and Apply does nothing any more. The
// engines stay open.
func (m *Manager) Close() {
	m.end()
	m.authority.close()
	m.fetchers.close()
	m.proposals.close()
	m.suspects.close()
	m.proposals.logs.close()
	m.proposals.disks.close()
	m.movers.close()
	m.applying.Lock()
	defer m.applying.Unlock()
	m.closed = true
	if t := m.undone.timer; t != nil {
		t.Stop()
	}
	if m.isrTimer != nil {
		m.isrTimer.Stop()
	}
	for _, p := range m.Partitions() {
		p.retire(notLeader, leaderHint{controller.NoLeader, p.snapshot(kafkaproto.NoLeaderEpoch).metadataLeader.epoch})
	}
	m.deadlines.close()
}

func (m *Manager) now() time.Time { return m.env.Clock.Now() }

// elapsed is the monotonic time since the Manager was made, plus 1 ns so that it is never 0.
func (m *Manager) elapsed() time.Duration { return m.now().Sub(m.started) + 1 }
