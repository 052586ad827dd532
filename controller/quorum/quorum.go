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

// Voter is a node that votes, named as in controller.quorum.voters.
type Voter struct {
	NodeID  int32
	Address string
}

// Options of Open.
type Options struct {
	Env         env.Env
	Dir         string // DIR/raft; made if it is missing
	NodeID      int32
	DirectoryID [16]byte     // of meta.properties; with NodeID it names the voter
	Listener    net.Listener // cluster listener, owned by the quorum from here on
	// Channel encrypts what nodes say, and keeps out whoever lacks the cluster's secret. nil: neither.
	Channel *nodes.Channel
	// Policy adds certificates, and limits what each peer may do. nil: Channel alone decides.
	Policy    nodes.Policy
	Advertise string  // host:port at which other nodes reach Listener; its own address if empty
	Voters    []Voter // if empty, only this node
	// Join names members of a cluster, host:port of their cluster listeners, that this node asks to add it. A directory
	// that is in a quorum already stays in it.
	Join []string
	// Servers are all addresses in controller.quorum.bootstrap.servers. If this node's own is among them, its directory is new and
	// so are those of all others, they found a cluster together.
	Servers  []string
	Observer bool // don't vote, only follow
	// MayFollow: this node registers a broker with its Site, so it need not be a member of a large cluster's quorum (tree.go).
	MayFollow bool
	// ClusterID is the id that this node was given for its cluster, or that its data directory knows. Empty: any, and a random one
	// for a new cluster. A cluster with another id is refused.
	ClusterID string
	// Users can log in to a cluster that this node creates. They have no effect on one that exists.
	Users []controller.ScramSet
	// Restored is what a cluster begins with that this node creates; nil: it is a new one. All that found it must have the same.
	Restored *controller.Image
	// Imported is set if Restored is this node's copy of the metadata of Apache Kafka. Those of the founders may differ (imported.go).
	Imported *KafkaEnd
	// MustExist makes Open fail with ErrNoState if the directory is empty, because there must have been metadata.
	MustExist bool
	Defaults  controller.Defaults
	// DefaultSession says that Defaults.SessionTimeout was not configured, so voters of older releases use their own default.
	DefaultSession bool
	Timeouts       Timeouts
	// ServeClient gets the connections that other nodes make by CallBroker, and closes them. It doesn't block. nil: there is no broker.
	ServeClient func(c net.Conn, client string)
	Events      Events
	Logger      *slog.Logger // nil: none
	// OnFatal is called once, when the state on disk can't be trusted any more (a failed write or sync, a batch that this
	// version can't read). The process must end; the quorum does nothing more.
	OnFatal func(error)
	// FixedAddress says that Listener has a configured port, so an existing cluster may know this node by it (claims.go).
	FixedAddress bool
	// OnFenced is called once if this node must stop because its metadata is not the cluster's (fence.go). It may be nil.
	OnFenced func(error)
	// OnBootstrapWait is called periodically while Open waits for the other initial voters. It may be nil.
	OnBootstrapWait func()

	process       uint64             // nodeStatus.Process, which Open chooses
	configureRaft func(*raft.Config) // lets a test disable a timer of raft, to show that nothing waits for it
}

// Events tell telemetry what happens. Each may be nil; none may block.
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
	options        Options
	id             raft.ServerID
	fatal          *fatal
	fs             *fullFS
	store          *store
	snapshots      *snapshots
	stream         *stream
	transport      *transport
	fsm            *fsm
	feed           *feed
	raft           atomic.Pointer[raft.Raft]
	driver         *driver
	commandLinks   *links // connections to the active controller, for commands
	heartbeatLinks *links // the same, for heartbeats
	progress       progress
	changes        changeQueue
	founding       founding
	follower       follower

	closing chan struct{}
	once    sync.Once
	running sync.WaitGroup

	mu          sync.Mutex // lock order: Quorum.mu before served.mu, feed.mu and links.mu
	leader      leadership
	changed     chan struct{} // closed and replaced whenever leader, ready or joinRefused changes
	ready       bool
	served      map[*served]bool // connections of other members
	stopping    bool             // Close has begun: no goroutine or connection may be added
	joinRefused error            // why the cluster refuses this node
	lease       time.Time
	leaderSince time.Time // when this node became the leader
}

// leadership says which node leads, as far as this node knows.
type leadership struct {
	id      int32
	term    uint64
	known   bool
	leading bool // this node leads and accepts commands
	server  string
	address string // of its cluster listener
}

// Submit sends a command to the active controller, on this node or another, and returns its answer (package controller says which). It
// returns after the command's events are applied here and all watchers of this node have seen them. If the leadership changes before the
// command is carried out, Submit tries again until ctx ends. If it may have been carried out, Submit tries again only a command that may
// be carried out twice (controller.Repeatable).
//
// Errors besides the command's own: REQUEST_TIMED_OUT (it may still be carried out), NOT_CONTROLLER (it may have been carried out),
// KAFKA_STORAGE_ERROR (disk full or failed), POLICY_VIOLATION (too large to be passed on).
func (q *Quorum) Submit(ctx context.Context, c controller.Command) (any, error) {
	if r, ok := c.(controller.Randomized); ok {
		c = r.Randomize(q.options.Env.Rand.Read)
	}
	for try := 0; ; try++ {
		leader, err := q.awaitLeader(ctx)
		if err != nil {
			return nil, err
		}
		sent := q.options.Env.Clock.Now()
		value, err := q.submit(ctx, leader, c)
		if err == nil {
			q.renewLease(c, value, sent)
		}
		if err != errRetry && !(err == errUnknown && controller.Repeatable(c)) {
			return value, err
		}
		if err := q.backOff(ctx, leader, try); err != nil {
			return nil, err
		}
	}
}

func (q *Quorum) submit(ctx context.Context, leader leadership, c controller.Command) (any, error) {
	if !leader.leading {
		return q.forward(ctx, leader, c)
	}
	o := q.decideHere(ctx, newCall(c))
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
			return leader, errFailed
		case leader.leading, leader.known && leader.id != q.options.NodeID:
			return leader, nil
		}
		if err := q.awaitChange(ctx, changed); err != nil {
			return leader, err
		}
	}
}

// leads returns true if this node is the leader and accepts commands.
func (q *Quorum) leads() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.leader.leading
}

// decideHere carries a command out on this node: it changes the members itself, and lets the machine decide all else.
func (q *Quorum) decideHere(ctx context.Context, c *call) outcome {
	switch command := c.command.(type) {
	case controller.AlterQuorum:
		return outcome{err: q.alterMembership(ctx, command)}
	case controller.RegisterBroker:
		if err := q.checkRegistration(command); err != nil {
			return outcome{err: err}
		}
	case controller.UpdateFeatures:
		c.command = q.askFeatures(command)
	}
	o := q.askMachine(ctx, c)
	if u, ok := c.command.(controller.UnregisterBroker); ok && o.err == nil {
		o.err = q.forgetBroker(ctx, u.ID)
	}
	return o
}

// askMachine lets this node's own machine decide a command.
func (q *Quorum) askMachine(ctx context.Context, c *call) outcome {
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
		return outcome{err: errFailed}
	}
	select {
	case o := <-c.done:
		return o
	case <-ctx.Done():
		if q.fs.full() {
			return outcome{err: errFull}
		}
		return outcome{err: errTimeout(ctx.Err())}
	case <-q.fatal.done:
		return outcome{err: errFailed}
	case <-q.closing:
		return outcome{err: errClosed}
	}
}

// Image is the newest image that all watchers of this node have seen.
func (q *Quorum) Image() *controller.Image { return q.feed.image() }

// LatestImage returns the newest committed image on this node. It is ahead of Image while watchers are still applying a change.
func (q *Quorum) LatestImage() *controller.Image { return q.fsm.image.Load() }

// Watch calls f with the current image and Changes.All as soon as the quorum is ready, and then with every later image, in
// order, from one goroutine. Submit answers only when f has returned, so f must not call Submit.
func (q *Quorum) Watch(f func(next *controller.Image, c controller.Changes)) { q.feed.watch(f) }

// Leader is the active controller's node id and epoch, as far as this node knows.
func (q *Quorum) Leader() (id, epoch int32, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.leader.id, int32(q.leader.term), q.leader.known
}

// WaitReady waits until a leader is known, everything that was committed before is applied here, and every watcher has got its first
// image. It fails if the cluster refuses to add this node.
func (q *Quorum) WaitReady(ctx context.Context) error {
	for {
		q.mu.Lock()
		ready, changed, refused := q.ready, q.changed, q.joinRefused
		q.mu.Unlock()
		if refused != nil {
			return refused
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
	told := next.known && (next.id != q.leader.id || next.term != q.leader.term)
	if leading && !q.leader.leading {
		q.leaderSince = q.options.Env.Clock.Now()
	}
	q.leader, q.ready = next, q.ready || ready
	close(q.changed)
	q.changed = make(chan struct{})
	if f := q.options.Events.LeaderChanged; f != nil && told {
		f(next.id, int32(next.term))
	}
}

// caughtUp returns true if this follower's image has everything that the node knows to be committed. raft's own AppliedIndex can be higher
// than what the FSM has applied, so caughtUp looks up the newest committed command in the log.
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

// committed is called after each round that was applied.
func (q *Quorum) committed(r *round) {
	if f := q.options.Events.BatchCommitted; f != nil {
		f(len(r.events), r.bytes, q.options.Env.Clock.Now().Sub(r.started))
	}
}

// hasDiskSpace returns true if there is room for another batch. It is checked before each round, because raft's writes block on a full
// disk, and the leader would then lose its leadership.
func (q *Quorum) hasDiskSpace() bool {
	if q.fs.full() {
		return false
	}
	free, _, err := q.options.Env.FS.Usage(q.options.Dir)
	return err != nil || free >= minFree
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
		return errFailed
	}
}
