package quorum

import (
	"context"
	"log/slog"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/security/nodes"
)

// Voter is an entry of controller.quorum.voters.
type Voter struct {
	NodeID  int32
	Address string
}

// Options configures [Open].
type Options struct {
	Env         env.Env
	Dir         string // DIR/raft; created if it is missing
	NodeID      int32
	DirectoryID [16]byte     // from meta.properties; with NodeID it forms the Raft server ID
	Listener    net.Listener // the cluster listener, which the quorum takes ownership of
	// Channel encrypts the traffic between nodes, and rejects peers that lack the cluster's secret. If it is nil,
	// neither happens.
	Channel *nodes.Channel
	// Policy adds certificate authentication, and limits what each peer may do. If it is nil, only Channel applies.
	Policy    nodes.Policy
	Advertise string  // host:port at which other nodes reach Listener; defaults to its address
	Voters    []Voter // controller.quorum.voters; may be empty
	// Join lists the cluster listeners (host:port) of existing members, to which this node sends its join request. A
	// directory that already belongs to a quorum stays in that quorum.
	Join []string
	// Servers lists all addresses in controller.quorum.bootstrap.servers. If this node is among them and all of them
	// have new directories, they bootstrap a cluster together.
	Servers  []string
	Observer bool // join as a non-voter
	// MayFollow means that this node registers a broker with its Site, so in a large cluster it can be a metadata
	// follower instead of a member (tree.go).
	MayFollow bool
	// ClusterID is the configured cluster ID, or the one in the data directory. The node rejects a cluster with another
	// ID. If it is empty, the node joins any cluster, and a new cluster gets a random ID.
	ClusterID string
	// Users are the initial SCRAM credentials of a cluster that this node creates. They have no effect on an existing
	// cluster.
	Users []controller.ScramSet
	// Restored is the initial metadata of a cluster that this node creates, or nil for an empty cluster. All initial
	// voters must have the same.
	Restored *controller.Image
	// Imported is set if Restored is this node's copy of the metadata of Apache Kafka. The copies of the initial voters
	// may then differ (imported.go).
	Imported *KafkaEnd
	// MustExist makes Open fail with ErrNoState if the directory is empty. It is set when the node is known to have had
	// metadata.
	MustExist bool
	Defaults  controller.Defaults
	// DefaultSession means that Defaults.SessionTimeout was not configured, so voters of older releases use their own
	// default.
	DefaultSession bool
	Timeouts       Timeouts
	// ServeClient receives the connections that other nodes open with CallBroker, and must close them. It must not
	// block. It is nil if the node has no broker.
	ServeClient func(c net.Conn, client string)
	Events      Events
	Logger      *slog.Logger // nil discards the log
	// OnFatal is called once when the state on disk can no longer be trusted: after a failed write or sync, or a batch
	// that this release cannot read. The quorum stops working, and the process must exit.
	OnFatal func(error)
	// FixedAddress means that Listener has a configured port, so an existing cluster may know this node by it
	// (claims.go).
	FixedAddress bool
	// OnFenced is called once if this node must stop because its metadata is not the cluster's (voter_fence.go). It may
	// be nil.
	OnFenced func(error)
	// OnBootstrapWait is called periodically while Open waits for the other initial voters. It may be nil.
	OnBootstrapWait func()

	process       uint64             // nodeStatus.Process, which Open chooses
	configureRaft func(*raft.Config) // lets a test disable a Raft timer, to show that nothing waits for it
}

// Events holds the callbacks for telemetry. Each may be nil, and none may block.
type Events struct {
	LeaderChanged  func(id, epoch int32)
	BatchCommitted func(events, bytes int, took time.Duration)
	BatchFailed    func(error)
	SnapshotTaken  func(bytes int64, took time.Duration)
	DiskFull       func(full bool)
	// Retrying reports a background operation that failed and will be retried. attrs are slog attributes. If it is nil, the quorum logs the failure.
	Retrying func(operation string, err error, attrs ...any)
}

// Quorum is this node's part of the metadata quorum. All methods may be called from any goroutine.
type Quorum struct {
	options       Options
	id            raft.ServerID
	fatal         *fatal
	fs            *fullFS
	store         *store
	snapshots     *snapshots
	stream        *stream
	transport     *transport
	fsm           *fsm
	feed          *feed
	raft          atomic.Pointer[raft.Raft]
	driver        *driver
	commandLink   *leaderLink // to the active controller, for commands
	heartbeatLink *leaderLink // to the active controller, for heartbeats
	progress      progress
	changes       changeQueue
	bootstrapper  bootstrapper
	follower      follower

	closing chan struct{}
	once    sync.Once
	running sync.WaitGroup

	mu          sync.Mutex // lock order: Quorum.mu before inboundConn.mu, feed.mu and leaderLink.mu
	leader      leadership
	changed     chan struct{} // closed and replaced whenever leader, ready or joinErr changes
	ready       bool
	inbound     map[*inboundConn]bool // connections from other nodes
	stopping    bool                  // Close has begun: no goroutine or connection may be added
	joinErr     error                 // why the cluster has rejected this node
	lease       time.Time
	leaderSince time.Time // when this node became the leader
}

// leadership identifies the leader, as far as this node knows.
type leadership struct {
	id      int32
	term    uint64
	known   bool
	leading bool // this node leads and accepts commands
	server  string
	address string // of its cluster listener
}

// Submit sends a command to the active controller, on this node or another, and returns its result, whose type package
// controller documents for each command. It returns after this node has applied the command's events and all its
// watchers have seen them.
//
// If the leadership changes before the command is executed, Submit retries until ctx ends. If the command may already
// have been executed, Submit retries it only if it is idempotent (controller.Repeatable).
//
// Besides the command's own errors, it returns:
//
//   - REQUEST_TIMED_OUT: the command may still be executed.
//   - NOT_CONTROLLER: the command may have been executed.
//   - KAFKA_STORAGE_ERROR: the metadata disk is full or has failed.
//   - POLICY_VIOLATION: the command is too large to forward.
func (q *Quorum) Submit(ctx context.Context, c controller.Command) (any, error) {
	if r, ok := c.(controller.Randomized); ok {
		c = r.Randomize(q.options.Env.Rand.Read)
	}
	for attempt := 0; ; attempt++ {
		leader, err := q.awaitLeader(ctx)
		if err != nil {
			return nil, err
		}
		sent := q.options.Env.Clock.Now()
		value, err := q.submit(ctx, leader, c)
		if err == nil {
			q.renewLease(c, value, sent)
		}
		if err != errRetry && !(err == errUnknownOutcome && controller.Repeatable(c)) {
			return value, err
		}
		if err := q.backOff(ctx, leader, attempt); err != nil {
			return nil, err
		}
	}
}

func (q *Quorum) submit(ctx context.Context, leader leadership, c controller.Command) (any, error) {
	if !leader.leading {
		return q.forward(ctx, leader, c)
	}
	o := q.executeLocal(ctx, newCall(c))
	return o.value, o.err
}

// awaitLeader waits until this node knows a leader that accepts commands.
func (q *Quorum) awaitLeader(ctx context.Context) (leadership, error) {
	for {
		q.mu.Lock()
		leader, changed := q.leader, q.changed
		q.mu.Unlock()
		switch {
		case q.fatal.failed():
			return leader, errStoreFailed
		case leader.leading, leader.known && leader.id != q.options.NodeID:
			return leader, nil
		}
		if err := q.awaitChange(ctx, changed); err != nil {
			return leader, err
		}
	}
}

// isActiveController reports whether this node is the leader and accepts commands.
func (q *Quorum) isActiveController() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.leader.leading
}

// executeLocal executes a command on this node, which should be the active controller. The state machine does no I/O
// and does not know the Raft configuration, so executeLocal performs membership changes and probes itself, and passes
// everything else to the machine.
func (q *Quorum) executeLocal(ctx context.Context, c *call) outcome {
	switch command := c.command.(type) {
	case controller.AlterQuorum:
		return outcome{err: q.alterMembership(ctx, command)}
	case controller.RegisterBroker:
		if err := q.checkRegistration(command); err != nil {
			return outcome{err: err}
		}
	case controller.UpdateFeatures:
		c.command = q.collectFeatures(command)
	}
	o := q.submitToDriver(ctx, c)
	if u, ok := c.command.(controller.UnregisterBroker); ok && o.err == nil {
		o.err = q.removeUnregisteredBroker(ctx, u.ID)
	}
	return o
}

// submitToDriver queues a call for the local state machine, and waits for its outcome.
func (q *Quorum) submitToDriver(ctx context.Context, c *call) outcome {
	queue := q.driver.calls
	if _, ok := c.command.(controller.BrokerHeartbeat); ok {
		queue = q.driver.heartbeats
	}
	select {
	case queue <- c:
	case <-ctx.Done():
		return outcome{err: errTimeout(ctx.Err())}
	case <-q.closing:
		return outcome{err: errClosed}
	case <-q.fatal.done:
		return outcome{err: errStoreFailed}
	}
	select {
	case o := <-c.done:
		return o
	case <-ctx.Done():
		if q.fs.full() {
			return outcome{err: errDiskFull}
		}
		return outcome{err: errTimeout(ctx.Err())}
	case <-q.fatal.done:
		return outcome{err: errStoreFailed}
	case <-q.closing:
		return outcome{err: errClosed}
	}
}

// Image returns the newest image that all watchers of this node have seen.
func (q *Quorum) Image() *controller.Image { return q.feed.image() }

// LatestImage returns the newest committed image on this node. It is ahead of Image while watchers are still applying a change.
func (q *Quorum) LatestImage() *controller.Image { return q.fsm.image.Load() }

// Diverged reports whether this node ignores the active controller's batches, because their metadata differs.
func (q *Quorum) Diverged() bool { return q.fsm.diverged.Load() }

// Watch calls f with the current image and Changes.All as soon as the quorum is ready, and then with every later image,
// in order, from one goroutine. Submit returns only after f has returned, so f must not call Submit.
func (q *Quorum) Watch(f func(next *controller.Image, c controller.Changes)) { q.feed.watch(f) }

// Leader returns the active controller's node ID and epoch, as far as this node knows.
func (q *Quorum) Leader() (id, epoch int32, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.leader.id, int32(q.leader.term), q.leader.known
}

// WaitReady waits until a leader is known, this node has applied everything that was committed before, and every
// watcher has received its first image. It returns an error if the cluster rejects this node.
func (q *Quorum) WaitReady(ctx context.Context) error {
	for {
		q.mu.Lock()
		ready, changed, joinErr := q.ready, q.changed, q.joinErr
		q.mu.Unlock()
		if joinErr != nil {
			return joinErr
		}
		if ready {
			if err := q.feed.wait(ctx, q.fsm.image.Load().LastIndex()); err != nil {
				return errTimeout(err)
			}
			return q.stream.restores.admit()
		}
		if err := q.awaitChange(ctx, changed); err != nil {
			return q.notReady(err)
		}
	}
}

func (q *Quorum) isReady() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.ready
}

// updateLeader updates leader and ready. The driver calls it after each step.
//
// A node becomes ready once it knows a leader, the cluster has been created, and its image is current. The image is
// current on the active controller, which has passed its barrier, and on a follower that has caught up. It is not yet
// current on a Raft leader that is still taking over. A node stays ready from then on, even without a leader.
func (q *Quorum) updateLeader(leading bool, term uint64) {
	next := leadership{leading: leading}
	if leading {
		next = leadership{id: q.options.NodeID, term: term, known: true, leading: true}
	} else if v := q.follower.view.Load(); v != nil {
		next = v.leader
	} else if address, id := q.raft.Load().LeaderWithID(); id != "" && !q.transport.elections.leaderLost() {
		next.id, next.known = nodeOf(id)
		next.server, next.address = string(id), string(address)
		next.term = q.raft.Load().CurrentTerm()
	}
	ready := next.known && q.fsm.image.Load().ClusterID() != "" && (leading || next.id != q.options.NodeID && !q.isReady() && q.caughtUp())
	q.mu.Lock()
	defer q.mu.Unlock()
	if next == q.leader && (q.ready || !ready) {
		return
	}
	if ready && !q.ready {
		q.feed.open()
	}
	notify := next.known && (next.id != q.leader.id || next.term != q.leader.term)
	if leading && !q.leader.leading {
		q.leaderSince = q.options.Env.Clock.Now()
	}
	q.leader, q.ready = next, q.ready || ready
	close(q.changed)
	q.changed = make(chan struct{})
	if f := q.options.Events.LeaderChanged; f != nil && notify {
		f(next.id, int32(next.term))
	}
}

// caughtUp reports whether this follower's image has every entry that the node knows to be committed. Raft's
// AppliedIndex can be ahead of the FSM, so caughtUp looks up the newest committed command in the log.
func (q *Quorum) caughtUp() bool {
	if q.follower.view.Load() != nil {
		return !q.follower.behind()
	}
	r := q.raft.Load()
	snapshot, _ := strconv.ParseUint(r.Stats()["last_snapshot_index"], 10, 64)
	commit := r.CommitIndex()
	if commit == 0 {
		return false
	}
	for i := commit; i > snapshot; i-- {
		var entry raft.Log
		if q.store.GetLog(i, &entry) != nil {
			return false // removed by a snapshot meanwhile
		}
		if entry.Type == raft.LogCommand {
			return q.fsm.seen.Load() >= i
		}
	}
	return true
}

// reportCommit reports a committed batch to Events.BatchCommitted.
func (q *Quorum) reportCommit(b *callBatch) {
	if f := q.options.Events.BatchCommitted; f != nil {
		f(len(b.events), b.bytes, q.options.Env.Clock.Now().Sub(b.started))
	}
}

// hasDiskSpace reports whether there is enough free space for another batch. The driver checks it before it accepts
// commands, because Raft's writes block on a full disk, and the leader would then lose its leadership.
func (q *Quorum) hasDiskSpace() bool {
	if q.fs.full() {
		return false
	}
	free, _, err := q.options.Env.FS.Usage(q.options.Dir)
	return err != nil || free >= minFreeBytes
}

// awaitChange waits until changed is closed. It returns an error if ctx ends, the quorum closes or the store has failed first.
func (q *Quorum) awaitChange(ctx context.Context, changed <-chan struct{}) error {
	select {
	case <-changed:
		return nil
	case <-ctx.Done():
		return errTimeout(ctx.Err())
	case <-q.closing:
		return errClosed
	case <-q.fatal.done:
		return errStoreFailed
	}
}
