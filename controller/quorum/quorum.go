package quorum

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/disk/diskspace"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/security/nodes"
)

// Voter is an entry of controller.quorum.voters.
type Voter struct {
	NodeID  int32
	Address string
}

// Options configures [Open].
type Options struct {
	// Space owns the disk space of Dir. It may be nil.
	Space *diskspace.Dir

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
	// ImportDigest identifies imported metadata that has no log end to compare, in hex. All initial voters must have the same.
	ImportDigest string
	// MustExist makes Open fail with ErrNoState if the directory is empty. It is set when the node is known to have had
	// metadata.
	MustExist bool
	Defaults  controller.Defaults
	Timeouts  Timeouts
	// NoFastFencing makes this node wait for the timeouts even if a broker or the controller refuses connections.
	NoFastFencing bool
	// InterBrokerListener is the name of the listener on which followers reach their leaders (broker_probe.go).
	InterBrokerListener string
	// ServeClient receives the connections that other nodes open with CallBroker, and must close them. It must not
	// block. It is nil if the node has no broker.
	ServeClient func(c net.Conn, client string)
	Events      Events
	Logger      *slog.Logger // nil discards the log
	// OnFatal is called once when the state on disk can no longer be trusted: after a failed write or sync, or a batch
	// that this release cannot read. The quorum stops working, and the process must exit.
	OnFatal func(error)
	// FixedAddress means that Listener has a configured port, so an existing cluster may know this node by it
	// (split_guard.go).
	FixedAddress bool
	// OnFenced is called if this node must stop because its metadata is not the cluster's (voter_fence.go). If the error
	// wraps controller.ErrDiverged, the node has to start again (reload.go). It may be nil.
	OnFenced func(error)
	// OnBootstrapWait is called periodically while Open waits for the other initial voters. It may be nil.
	OnBootstrapWait func()

	process       uint64                          // nodeStatus.Process, which Open chooses
	configureRaft func(*raft.Config)              // lets a test disable a Raft timer, to show that nothing waits for it
	wrapStore     func(raftStore) raftStore       // lets a test delay Raft's disk operations
	wrapTransport func(*transport) raft.Transport // and pause its goroutines
}

// raftStore is Raft's view of the store.
type raftStore interface {
	raft.LogStore
	raft.StableStore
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

// Quorum is this node's part of the metadata quorum. All methods may be called from any goroutine. Each responsibility
// has its own type with its own state, and reaches the others through the Quorum.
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
	forwarder     forwarder
	progress      progress
	leader        leaderTracker
	confirmations confirmations
	inbound       inboundConns
	failures      failureDetector
	lease         leaseHolder
	divergence    divergence
	reloader      reloader
	identities    identities
	enrollment    enrollment
	membership    membership
	bootstrapper  bootstrapper
	follower      follower

	closing chan struct{}
	once    sync.Once
	running sync.WaitGroup

	mu       sync.Mutex // guards stopping; no other lock is acquired under it
	stopping bool       // Close has begun: no goroutine may be added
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
//   - REQUEST_TIMED_OUT: the command may have been executed, and may still be committed, but not after a command that
//     is submitted later (late_commands.go).
//   - NOT_CONTROLLER: the command may have been executed.
//   - KAFKA_STORAGE_ERROR: the metadata disk is full or has failed.
//   - POLICY_VIOLATION: the command is too large to forward.
func (q *Quorum) Submit(ctx context.Context, c controller.Command) (any, error) {
	if r, ok := c.(controller.Randomized); ok {
		c = r.Randomize(q.options.Env.Rand.Read)
	}
	heartbeat := q.forwarder.numberHeartbeat(c)
	for attempt := 0; ; attempt++ {
		leader, err := q.leader.await(ctx)
		if err != nil {
			return nil, err
		}
		renewal := q.lease.beginRenewal(leader)
		value, err := q.submit(ctx, leader, c)
		if err == nil {
			q.lease.renew(renewal, c, value)
		}
		if err != errRetry && !(err == errUnknownOutcome && controller.Repeatable(c)) {
			return value, err
		}
		if err := q.forwarder.backOff(ctx, leader, q.forwarder.retryDelay(attempt, heartbeat)); err != nil {
			return nil, err
		}
	}
}

func (q *Quorum) submit(ctx context.Context, leader leadership, c controller.Command) (any, error) {
	if !leader.leading {
		return q.forwarder.forward(ctx, leader, c)
	}
	o := q.executeLocal(ctx, newCall(c))
	return o.value, o.err
}

// executeLocal executes a command on this node, which should be the active controller. The state machine does no I/O
// and does not know the Raft configuration, so executeLocal performs membership changes and probes itself, and passes
// everything else to the machine.
func (q *Quorum) executeLocal(ctx context.Context, c *call) outcome {
	switch command := c.command.(type) {
	case controller.AlterQuorum:
		return outcome{err: q.membership.alterMembership(ctx, command)}
	case controller.RegisterBroker:
		if err := q.identities.checkRegistration(command); err != nil {
			return outcome{err: err}
		}
	case controller.UpdateFeatures:
		c.command = q.collectFeatures(command)
	}
	o := q.submitToDriver(ctx, c)
	if u, ok := c.command.(controller.UnregisterBroker); ok && o.err == nil {
		o.err = q.membership.removeUnregisteredBroker(ctx, u.ID)
	}
	return o
}

// submitToDriver queues a call for the local state machine, and waits for its outcome.
func (q *Quorum) submitToDriver(ctx context.Context, c *call) outcome {
	queue := q.driver.calls
	if _, ok := c.command.(controller.BrokerHeartbeat); ok {
		queue = q.driver.heartbeats // it shows that the broker is alive, however long it waits here
	} else {
		c.ctx = ctx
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

// Await returns nil as soon as condition accepts Image. It fails if ctx ends or the quorum closes first. condition is called again only
// when the image has changed, so it must depend on nothing else. It may miss images in between. A watcher must not call Await.
func (q *Quorum) Await(ctx context.Context, condition func(*controller.Image) bool) error {
	return q.feed.await(ctx, func(img *controller.Image, _ bool) bool { return condition(img) })
}

// LatestImage returns the newest committed image on this node. It is ahead of Image while watchers are still applying a change.
func (q *Quorum) LatestImage() *controller.Image { return q.fsm.image.Load() }

// Diverged reports whether this node ignores the active controller's batches, because their metadata differs.
func (q *Quorum) Diverged() bool { return q.fsm.frozen.Load() || q.fsm.missesBase.Load() }

// Watch calls f with the current image and Changes.All as soon as the quorum is ready, and then with every later image,
// in order, from one goroutine. Submit returns only after f has returned, so f must not call Submit.
func (q *Quorum) Watch(f func(next *controller.Image, c controller.Changes)) { q.feed.watch(f) }

// Leader returns the active controller's node ID and epoch, as far as this node knows.
func (q *Quorum) Leader() (id, epoch int32, ok bool) {
	leader, _ := q.leader.watch()
	return leader.id, int32(leader.term), leader.known
}

// WaitReady waits until a leader is known, this node has applied everything that was committed before, and every
// watcher has received its first image. It returns an error if the cluster rejects this node.
func (q *Quorum) WaitReady(ctx context.Context) error {
	if err := q.leader.awaitReady(ctx); err != nil {
		return err
	}
	if err := q.feed.wait(ctx, q.fsm.image.Load().LastIndex()); err != nil {
		return errTimeout(err)
	}
	if err := q.stream.restores.admit(); err != nil {
		return err
	}
	storeRelease(&q.options)
	return nil
}

// stop fails the node's start or, later, makes it shut down, because its metadata is not the cluster's.
func (q *Quorum) stop(reason error) {
	q.leader.failStart(reason)
	if f := q.options.OnFenced; f != nil {
		f(reason)
	}
}

// spawn runs f in a new goroutine, which Close waits for. It does nothing once Close has begun.
func (q *Quorum) spawn(f func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.stopping {
		q.running.Go(f)
	}
}
