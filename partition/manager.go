package partition

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/system/pause"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore/diskless"
	"github.com/streambus/streambus/objstore/tier/remotelog"
	"github.com/streambus/streambus/partition/internal/cleanup"
	"github.com/streambus/streambus/partition/internal/worker"
)

// Options holds the dependencies of a Manager. Env, Dirs and Config are required.
type Options struct {
	Env    env.Env
	NodeID int32
	// Dirs lists the log directories. At least one of them is open.
	Dirs []Dir
	// Lost is set if a directory with replicas has been lost. Replicas that no directory has are then recreated, except
	// those that a clean election could choose.
	Lost bool
	// Unproven is set if the last process did not close a directory cleanly, so that it may have been restored from an
	// older snapshot (rollback.go).
	Unproven bool
	Config   *config.Config // topic defaults, and the settings of replication
	Events   Events
	// Verifier verifies transactions with their coordinators. If it is nil, the first batch of each transaction is
	// rejected with INVALID_TXN_STATE.
	Verifier Verifier
	// Quorum receives ISR proposals, and Peers sends fetches to other leaders. Both are nil on a node without a
	// cluster, which never changes an ISR or follows a leader.
	Quorum Quorum
	Peers  Peers
	// DiskBypass replaces Quorum for reports about slow disks, which must not wait for a disk of this node. It may be nil.
	DiskBypass Quorum
	// Carrier is the remote log manager, which uploads the logs of tiered topics to an object store. It is nil without
	// an object store.
	Carrier *remotelog.Carrier
	// Diskless uploads and reads the records of diskless topics. It is nil without an object store.
	Diskless *diskless.Service
	// Lease returns the time until which the controller will not replace this broker for missing heartbeats
	// (quorum.Lease). After that time, a partition accepts writes only while its followers confirm the leader
	// (replication.Authority). If Lease is nil, the lease never expires. It is called for each append, and must be
	// cheap.
	Lease func() time.Time
	// LeaseSuspended reports whether Lease is zero only because the connection to the controller has broken
	// (quorum.LeaseSuspended). It must be cheap, and may be nil.
	LeaseSuspended func() bool
	// Stopped reports whether a broker's host has recently refused a connection. It is called only without a lease, and must not block.
	// May be nil.
	Stopped func(broker int32) bool
	// QuorumStopped is like Stopped, for a majority of the metadata quorum.
	QuorumStopped func() bool
	// Diverged holds the metadata of other histories that this node has had (quorum.DivergedImages). A reassignment in one
	// of them may have left this node with the only copy of a partition, or deleted a log that it should have.
	Diverged []*controller.Image
	// CPUBusy reports whether the processors are near their limit. Followers then send fewer fetches. It must be cheap, and may be nil.
	CPUBusy func() bool
	// MayReturn reports whether `link back` can use a switched link, which then holds tombstones (link.MayReturn). If it is nil, any can.
	MayReturn func(*controller.Link) bool
}

// Events holds the callbacks for events that concern an operator. Each may be nil, and none may block.
type Events struct {
	// Quarantined reports that a log was quarantined, because the metadata does not list it or another directory has a
	// newer one.
	Quarantined func(id kafkaproto.TopicPartition)
	// Offline reports that the storage engine could not open, delete or quarantine these logs. Opening and deleting are
	// retried.
	Offline func(ids []kafkaproto.TopicPartition, err error)
	// Damaged reports that these logs are corrupt, and that the controller was requested to elect other leaders. err is
	// set if that request failed.
	Damaged func(ids []kafkaproto.TopicPartition, err error)
	// Moved reports that a replica was moved to another directory.
	Moved func(id kafkaproto.TopicPartition, to string)
	// SlowDisk reports that a directory has become an outlier, or no longer is one.
	SlowDisk func(SlowDisk)
	// BadConfig reports that some of a topic's configs are invalid, so that the broker's defaults replace them.
	BadConfig func(topic string, err error)
	// SamplingStopped reports that an invalid batch has returned a topic with sampled validation to full validation.
	SamplingStopped func(topic string, cause error)
	// LeaseChanged reports that the lease has expired or was renewed, or that a broker without one has started or
	// stopped rejecting writes.
	LeaseChanged func(expired bool, l Leaderships)
	// Retrying reports that a background operation has failed and will be retried. attrs are slog attributes.
	Retrying func(operation string, err error, attrs ...any)
}

// Manager owns the replicas of this node. It corresponds to Kafka's ReplicaManager.
type Manager struct {
	env                 env.Env
	nodeID              int32
	dirs                []*Dir
	dirLost             bool
	diverged            []*controller.Image
	config              *config.Config
	events              Events
	verifier            Verifier
	started             time.Time
	deadlines           deadlines
	quorum              Quorum
	peers               Peers
	lease               func() time.Time
	authority           authorityChecker
	carrier             *remotelog.Carrier
	diskless            *diskless.Service
	replica             replicaSettings
	proposals           proposalSender
	claims              claimSender
	logReports          logReporter
	offlineReports      offlineReporter
	disks               diskMonitor
	fetchers            fetcherManager
	corruption          corruptionChecker
	moves               map[*Dir]*moveQueue
	isrChecker, retrier worker.Worker
	workers             []*worker.Worker
	throttles           replicationThrottles
	moveThrottle        throttle        // limits the copying between directories
	ctx                 context.Context // cancelled by Close
	cancel              context.CancelFunc

	samplingFailures atomic.Uint64 // Summary.SamplingFailures
	syncWait         syncWaitMeter

	// applyMu serializes Apply and all other changes to the set of replicas. README.md has the order of the locks.
	applyMu       sync.Mutex
	closed        bool     // guarded by applyMu, as are the next six fields
	applied       bool     // the first Apply has finished
	inherited     []string // inheritedSettings at the last Apply
	retries       pendingRetries
	lostLogs      map[kafkaproto.TopicPartition]bool // replicas that cannot be served
	preferredDirs map[futureReplica]*Dir             // directories that clients have chosen for future replicas
	// shadows has the directories with a second log of a partition, which is not the replica: the unfinished copy of a
	// move, or the old log after one.
	shadows map[kafkaproto.TopicPartition]*Dir

	referencing referencingTopics
	holds       cleanup.Node

	// Produce and fetch requests read image and lookup without a lock. The other readers of topics hold mu or applyMu.
	mu     sync.RWMutex // held, with applyMu, to change the next three fields; no callback runs under it
	image  atomic.Pointer[controller.Image]
	topics map[kafkaproto.TopicID]*hostedTopic
	lookup sync.Map // a copy of topics
}

// hostedTopic holds the replicas of one topic on this node.
type hostedTopic struct {
	settings   *topicSettings
	partitions []*Partition // indexed by partition ID; nil if this node has no replica, or could not open it
}

// NewManager returns a Manager without partitions. Apply adds them.
func NewManager(o Options) *Manager {
	m := &Manager{
		env: o.Env, nodeID: o.NodeID, dirLost: o.Lost, config: o.Config,
		events: o.Events, verifier: o.Verifier, started: pause.RunningTime(o.Env.Clock),
		topics:        make(map[kafkaproto.TopicID]*hostedTopic),
		preferredDirs: make(map[futureReplica]*Dir), lostLogs: make(map[kafkaproto.TopicPartition]bool), shadows: make(map[kafkaproto.TopicPartition]*Dir),
	}
	m.image.Store(controller.NewImage())
	for _, d := range o.Dirs {
		m.dirs = append(m.dirs, &d)
	}
	m.deadlines.clock, m.deadlines.elapsed = o.Env.Clock, m.elapsed
	m.diverged = o.Diverged
	m.holds.Clock = o.Env.Clock
	m.holds.MayReturn = o.MayReturn
	if o.Config.Bool("backup.enable") {
		m.holds.BackupInterval = o.Config.Duration("backup.interval.ms")
	}
	m.carrier = o.Carrier
	m.diskless = o.Diskless
	m.quorum, m.peers, m.lease, m.replica = o.Quorum, o.Peers, o.Lease, readReplicaSettings(o.Config, o.CPUBusy)
	m.ctx, m.cancel = context.WithCancel(context.Background())
	m.proposals.m, m.logReports.m, m.offlineReports.m, m.corruption.m, m.claims.m, m.fetchers.m = m, m, m, m, m, m
	m.claims.note.open(m)
	m.corruption.uncleanStart = o.Unproven
	m.initWorker(&m.retrier, m.retry)
	m.moves = make(map[*Dir]*moveQueue)
	for _, d := range m.dirs {
		q := &moveQueue{m: m}
		m.moves[d] = q
		m.initWorker(&q.worker, q.run)
	}
	if m.quorum != nil {
		m.initWorker(&m.proposals.worker, m.proposals.run)
		m.initWorker(&m.logReports.worker, m.logReports.run)
		m.initWorker(&m.offlineReports.worker, m.offlineReports.run)
		m.initWorker(&m.corruption.worker, m.corruption.run)
		m.initWorker(&m.claims.sender, m.claims.sendRound)
		m.initWorker(&m.claims.sweeper, m.claims.sweep)
		m.initWorker(&m.claims.noter, m.claims.noteOverdue)
		m.initWorker(&m.isrChecker, m.checkISRs)
	}
	m.setThrottles()
	m.fetchers.resize()
	m.authority = authorityChecker{m: m, suspended: o.LeaseSuspended, stopped: o.Stopped, quorumStopped: o.QuorumStopped, contactTimeout: contactTimeout(o.Config)}
	if m.lease != nil {
		m.initWorker(&m.authority.worker, m.authority.check)
		m.authority.worker.WakeAfter(authorityCheckInterval)
	}
	m.disks.open(m, o.DiskBypass)
	m.scheduleISRCheck()
	return m
}

// initWorker prepares a worker for which Close waits.
func (m *Manager) initWorker(w *worker.Worker, run func()) {
	w.Init(m.ctx, m.env.Clock, run)
	m.workers = append(m.workers, w)
}

// Partition returns this node's replica of a partition. It does not check whether this node is the leader, which the
// partition's methods do. The errors are:
//
//   - UNKNOWN_TOPIC_ID or UNKNOWN_TOPIC_OR_PARTITION, if there is no such topic or partition.
//   - KAFKA_STORAGE_ERROR, if the log could not be opened and no other node leads.
//   - NOT_LEADER_OR_FOLLOWER otherwise.
func (m *Manager) Partition(id kafkaproto.TopicPartition) (*Partition, error) {
	if h, ok := m.lookup.Load(id.Topic); ok {
		if p := h.(*hostedTopic).partition(id.Partition); p != nil {
			return p, nil
		}
	}
	m.mu.RLock() // the error depends on the image, which must match the topics
	defer m.mu.RUnlock()
	if p := m.topics[id.Topic].partition(id.Partition); p != nil {
		return p, nil
	}
	return nil, m.noReplicaError(id)
}

// partition returns this node's open replica of a partition, or nil. h may be nil.
func (h *hostedTopic) partition(n kafkaproto.PartitionID) *Partition {
	if h == nil || n < 0 || int(n) >= len(h.partitions) {
		return nil
	}
	return h.partitions[n]
}

// noReplicaError returns the error for a partition of which this node has no open replica. m.mu is held.
func (m *Manager) noReplicaError(id kafkaproto.TopicPartition) error {
	image := m.image.Load()
	if _, ok := image.TopicByID(id.Topic); !ok {
		return kafkaproto.ErrUnknownTopicID
	}
	part, ok := image.Partition(id)
	switch {
	case !ok:
		return kafkaproto.ErrUnknownTopicOrPartition
	case hasReplica(part, m.nodeID) && (part.Leader == m.nodeID || part.Leader == controller.NoLeader):
		return kafkaproto.ErrKafkaStorageError
	default:
		return kafkaproto.ErrNotLeaderOrFollower
	}
}

// Partitions returns all replicas of this node, sorted by topic ID and partition. Some may be deleted while the caller
// uses the list.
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

// Close stops all leaders and followers. Waiting requests fail with NOT_LEADER_OR_FOLLOWER, and later calls of Apply do
// nothing. The storage engines stay open.
func (m *Manager) Close() {
	m.cancel()
	m.fetchers.close()
	for _, w := range m.workers {
		w.Close()
	}
	m.applyMu.Lock()
	defer m.applyMu.Unlock()
	m.closed = true
	for _, p := range m.Partitions() {
		p.stopServing(errNotLeader, leaderHint{controller.NoLeader, p.snapshot(kafkaproto.NoLeaderEpoch).metadataLeader.epoch})
	}
	m.deadlines.close()
}

func (m *Manager) now() time.Time { return m.env.Clock.Now() }

// runningTime excludes the pauses of this process. It is the clock of replica lag, but never of a lease or its evidence.
func (m *Manager) runningTime() time.Time { return pause.RunningTime(m.env.Clock) }

// elapsed returns the running time since the Manager was created, plus 1 ns so that it is never 0.
func (m *Manager) elapsed() time.Duration { return m.runningTime().Sub(m.started) + 1 }
