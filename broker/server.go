package broker

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/gateway"
	"github.com/streambus/streambus/broker/internal/clientmetrics"
	"github.com/streambus/streambus/broker/internal/clientquota"
	"github.com/streambus/streambus/broker/internal/clients"
	"github.com/streambus/streambus/broker/internal/connlimit"
	"github.com/streambus/streambus/broker/internal/fetchsession"
	"github.com/streambus/streambus/broker/internal/taskpool"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/topicconfig"
	"github.com/streambus/streambus/coordinator/shares/leader"
	"github.com/streambus/streambus/coordinator/shares/persister"
	"github.com/streambus/streambus/coordinator/txns/markerchannel"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/system/resources"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/audit"
)

// Quorum is the broker's view of the metadata quorum. Package controller/quorum implements it.
type Quorum interface {
	// Submit sends a command to the active controller. It returns once this node has applied the result and notified
	// its metadata watchers.
	Submit(ctx context.Context, c controller.Command) (any, error)
	// Image returns an immutable snapshot of the latest committed metadata.
	Image() *controller.Image
	// Leader returns the active controller, as far as this node knows.
	Leader() (id, epoch int32, ok bool)
	// Describe returns the state of the quorum, or NOT_LEADER_OR_FOLLOWER if this node is not the active controller.
	Describe() (controller.QuorumState, error)
}

// Coordinators routes inputs to the group or transaction coordinators. Each partition of the coordinators' internal
// topic has one state machine, from package groups or txns. coordinator.Host implements the interface.
//
// Each done callback is called once, on any goroutine. It must neither block nor submit another input.
type Coordinators interface {
	// Submit passes an input to the coordinator of one partition of the internal topic.
	Submit(partition int32, input any, done func(value any, err error))
	// SubmitInTransaction is like Submit, but the resulting records become part of a producer's transaction.
	SubmitInTransaction(partition int32, txn partition.VerifyRequest, input any, done func(value any, err error))
	// Each passes an input to the coordinators of all partitions that this node leads.
	Each(input any, done func(values []any, err error))
	// Partitions returns the partition count of the internal topic. ok is false until the topic exists.
	Partitions() (n int32, ok bool)
}

// Liveness reports broker failures, so that Metadata responses do not direct clients to a dead leader.
type Liveness interface {
	// AwaitFencing waits, for a bounded time, until the metadata names no leader that this node knows to be dead.
	AwaitFencing(ctx context.Context)
	// JustDied reports whether a fenced broker failed so recently that Metadata responses still list it.
	JustDied(id int32) bool
}

// Options has the dependencies and settings of a Server. Events is optional, as are the fields that document a nil or
// zero value.
type Options struct {
	Env        env.Env
	Config     *config.Config
	NodeID     int32
	ClusterID  func() string
	Quorum     Quorum
	Partitions *partition.Manager
	Groups     Coordinators
	// Transactions are the transaction coordinators. Courier carries the requests between them and partition leaders:
	// transaction markers in one direction, and partition verifications in the other.
	Transactions Coordinators
	Courier      *markerchannel.Courier
	// ShareState is the client of the share coordinators, which store the state of share groups. Deliveries tracks the
	// records that share group members acquire from the partitions that this node leads.
	ShareState *persister.Persister
	Deliveries *leader.Leader
	Events     Events
	Logger     *slog.Logger
	// Links serves requests about cluster links. It may be nil if the metadata has no links.
	Links Links
	// Health serves health requests. It may be nil.
	Health healthMonitor
	// Diagnoses serves the diagnoses of groups. It may be nil.
	Diagnoses groupDiagnoses
	// ReplicaCheck serves the replica consistency check. It may be nil.
	ReplicaCheck replicaCheck
	// Keys serves `streambus cluster refresh-keys`. It may be nil.
	Keys keyRefresher
	// IcebergStatus serves `streambus iceberg status`. It may be nil.
	IcebergStatus icebergStatus
	// IcebergTables serves the other subcommands of `streambus iceberg`. It may be nil.
	IcebergTables icebergTables
	// Liveness is consulted before each Metadata response. It is nil if there are no other brokers. A server without
	// it also reserves no producer ids in advance.
	Liveness Liveness
	// CatchUp waits, for a bounded time, until this node has applied all metadata that was committed before the call.
	// The broker calls it before it reports to a producer that it does not lead a partition, and before Metadata
	// reports that a topic does not exist. It is nil if this node is the only controller.
	CatchUp func(ctx context.Context)
	// ImportBack serves the requests of `streambus import back`. It may be nil.
	ImportBack func(request []byte) ([]byte, error)
	// CheckFeatures may reject an UpdateFeatures request before the controller receives it. It may be nil.
	CheckFeatures func([]controller.FeatureUpdate) error
	// ForkTimeline serves `streambus cluster timeline`. It may be nil.
	ForkTimeline func(request []byte) ([]byte, error)
	// Listeners maps listener names to their options. A listener without an entry uses PLAINTEXT.
	Listeners map[string]*ListenerOptions
	// NodeLogin is the SASL mechanism with which other brokers authenticate, on every listener that is not ClientsOnly.
	// If it is nil, brokers do not authenticate.
	NodeLogin *LoginMechanism
	// CheckScram returns an error if NodeLogin depends on a SCRAM credential that a client wants to replace, or to remove if next is nil. May be nil.
	CheckScram func(user controller.ScramUser, next *security.ScramCredential) error
	// AnyoneMayBeANode makes the broker accept inter-broker requests from ordinary clients too, even though NodeLogin
	// is set.
	AnyoneMayBeANode bool
	// Audit records authentications, denied operations and changes. It may be nil.
	Audit *audit.Log
	// CheckListeners returns an error if this broker's listeners would not work with a proposed configuration. If it is
	// nil, there is no such check.
	CheckListeners func(next *config.Config) error
	// MemoryBytes is the node's memory budget, of which requests, responses and connections get shares. Zero selects 2 GiB.
	MemoryBytes int64
	// Schemas validates the schema ids of produced records. Nil if the schema registry is off.
	Schemas topicconfig.Validator
	// DeniedForUnknownGroups is told of an operation that is denied only because the client's groups are incomplete. It must not block, and
	// may be nil.
	DeniedForUnknownGroups func(who security.Principal, operation kmsg.ACLOperation, on kmsg.ACLResourceType, name string)
	// Peer returns a connection to another broker, for the list of clients. It may be nil if there are no other brokers.
	Peer func(node int32) kmsg.Requestor
	// authorizer replaces the configured authorizer in tests.
	authorizer authorizer
}

// Server serves the Kafka protocol on any number of listeners.
type Server struct {
	env        env.Env
	config     *config.Config
	nodeID     int32
	quorum     Quorum
	partitions *partition.Manager
	groups     Coordinators
	txns       Coordinators
	courier    *markerchannel.Courier
	events     Events
	log        *slog.Logger
	liveness   Liveness
	authorizer authorizer // nil if authorization is disabled
	node       nodeHooks
	links      Links // reaches the active cluster while this one is a standby

	listenerOptions map[string]*ListenerOptions
	nodeCredential  nodeCredential
	requireNodeAuth bool // inter-broker requests require the nodeCredential
	audit           *audit.Log
	checkListeners  func(next *config.Config) error
	logLimiter      logLimiter

	quotas        *clientquota.Meter
	arrivals      gateway.Arrivals
	limits        limits
	table         [maxAPIKey + 1]*api
	memory        memoryPools
	sessions      *fetchsession.Cache[*fetchSession, *fetch]
	sharing       shareServer
	producerIDs   producerIDs
	clientMetrics *clientmetrics.Manager
	clients       clientDirectory
	creations     internalCreations
	tasks         taskpool.Pool
	// rebalanceTasks writes JoinGroup and SyncGroup responses. A rebalance can complete thousands at once, and produce
	// responses must not queue behind them in tasks.
	rebalanceTasks taskpool.Pool
	requestRate    taskpool.Rate
	counters       counters

	ctx    context.Context // cancelled by Close
	cancel context.CancelFunc
	connections
}

// nodeHooks are the callbacks into the node, taken from Options.
type nodeHooks struct {
	clusterID    func() string
	catchUp      func(context.Context)
	importBack   func([]byte) ([]byte, error)
	forkTimeline func([]byte) ([]byte, error)
	health       healthMonitor
	schemas      topicconfig.Validator

	diagnoses     groupDiagnoses
	replicaCheck  replicaCheck
	icebergStatus icebergStatus
	icebergTables icebergTables
	keys          keyRefresher
	eviction      *gatewayEviction
	checkFeatures func([]controller.FeatureUpdate) error
}

// counters are totals since the server started.
type counters struct{ requests, bytesIn, bytesOut atomic.Int64 }

// connections tracks a server's open listeners and connections.
type connections struct {
	mu          sync.Mutex
	listeners   map[net.Listener]struct{}
	conns       map[*conn]struct{}
	connLimiter *connlimit.Limiter
	emptied     chan struct{} // closed when the last connection ends during a drain
	draining    bool
	closed      bool
	sweeper     env.Timer
	running     sync.WaitGroup // accept loops and connections
}

// limits are the static limits from the configuration. Connection limits are dynamic, and are read for each new
// connection (package connlimit).
type limits struct {
	frameBytes         int32         // socket.request.max.bytes
	queuedRequestBytes int64         // queued.max.request.bytes, over all connections
	idle               time.Duration // connections.max.idle.ms
	fetchBytes         int           // fetch.max.bytes
	maxParkTime        time.Duration // a fraction of replica.lag.time.max.ms; see fetch_parking.go
	readsByRack        bool          // replica.selector.class
	fetchSessions      int           // max.incremental.fetch.session.cache.slots
	telemetryBytes     int           // telemetry.max.bytes
	traceThreshold     uint64        // trace.sample.ratio, scaled for isSampled
}

func readLimits(c *config.Config, budget resources.Memory) limits {
	return limits{
		frameBytes:         int32(c.Int64("socket.request.max.bytes")),
		queuedRequestBytes: budget.QueuedRequests(c.Int64("queued.max.request.bytes")),
		idle:               c.Duration("connections.max.idle.ms"),
		fetchBytes:         int(c.Int64("fetch.max.bytes")),
		maxParkTime:        min(max(c.Duration("replica.lag.time.max.ms")/8, time.Millisecond), 4*time.Second),
		readsByRack:        config.ReadsByRack(c),
		fetchSessions:      int(c.Int64("max.incremental.fetch.session.cache.slots")),
		telemetryBytes:     c.Int("telemetry.max.bytes"),
		traceThreshold:     traceThreshold(c.Float("trace.sample.ratio")),
	}
}

// NewServer returns a server without listeners. Call Serve to add one.
func NewServer(o Options) *Server {
	budget := cmp.Or(resources.Memory(o.MemoryBytes), resources.DefaultMemory)
	s := &Server{
		env: o.Env, config: o.Config, nodeID: o.NodeID, node: nodeHooks{o.ClusterID, o.CatchUp, o.ImportBack, o.ForkTimeline, o.Health, o.Schemas, o.Diagnoses, o.ReplicaCheck, o.IcebergStatus, o.IcebergTables, o.Keys, newGatewayEviction(o.Health), o.CheckFeatures}, quorum: o.Quorum,
		partitions: o.Partitions, groups: o.Groups, txns: o.Transactions, courier: o.Courier, events: o.Events, log: o.Logger, liveness: o.Liveness, authorizer: o.authorizer,
		links:           o.Links,
		listenerOptions: o.Listeners,
		nodeCredential:  nodeCredential{o.NodeLogin, o.CheckScram},
		requireNodeAuth: o.NodeLogin != nil && !o.AnyoneMayBeANode,
		audit:           o.Audit,
		checkListeners:  o.CheckListeners,
		quotas:          clientquota.NewMeter(o.Env.Clock, o.Config.Int("quota.window.num"), time.Duration(o.Config.Int("quota.window.size.seconds"))*time.Second),
		limits:          readLimits(o.Config, budget),
		rebalanceTasks:  taskpool.Pool{Background: true},
		clientMetrics:   clientmetrics.NewManager(),
		clients:         clientDirectory{Table: clients.NewTable(budget.ClientList()), peer: o.Peer, merging: make(chan struct{}, maxClientLists)},
		connections: connections{
			listeners:   map[net.Listener]struct{}{},
			conns:       map[*conn]struct{}{},
			connLimiter: connlimit.NewLimiter(o.Config, budget.Connections()),
			emptied:     make(chan struct{}),
		},
	}
	s.sharing = shareServer{Server: s, state: o.ShareState, deliveries: o.Deliveries}
	if s.authorizer == nil {
		s.authorizer = newAuthorizer(&o)
	}
	if s.log == nil {
		s.log = slog.New(slog.DiscardHandler)
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.memory.init(s, budget)
	s.sessions = fetchsession.NewCache[*fetchSession, *fetch](s.limits.fetchSessions, s.env.Rand, func(ended *fetchSession) { ended.parking.close() })
	for i := range apis {
		s.table[apis[i].key] = &apis[i]
	}
	if s.events.ClientMetrics == nil {
		s.table[keyGetTelemetrySubscriptions], s.table[keyPushTelemetry] = nil, nil
	}
	return s
}

// Drain shuts the server down gracefully. It stops accepting connections, completes delayed fetches, sends the response
// to every request that has been read, and closes the connections. If ctx ends first, it closes the remaining
// connections and returns ctx's error.
func (s *Server) Drain(ctx context.Context) error {
	s.mu.Lock()
	if s.draining || s.closed {
		s.mu.Unlock()
		return nil
	}
	s.draining = true
	for l := range s.listeners {
		l.Close()
	}
	conns := make([]*conn, 0, len(s.conns))
	for c := range s.conns {
		conns = append(conns, c)
	}
	if len(conns) == 0 {
		close(s.emptied)
	}
	s.mu.Unlock()
	for _, c := range conns {
		c.drain(errServerClosed)
	}
	select {
	case <-s.emptied:
		s.Close()
		return nil
	case <-ctx.Done():
		s.Close()
		return ctx.Err()
	}
}

// Linger blocks, while the server keeps serving, until no request has arrived for the idle period, maxWait has passed,
// or ctx ends.
func (s *Server) Linger(ctx context.Context, idle, maxWait time.Duration) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	end := s.env.Clock.AfterFunc(maxWait, cancel)
	defer end.Stop()
	for last := int64(-1); ; {
		now := s.counters.requests.Load()
		if now == last {
			return
		}
		last = now
		t := s.env.Clock.NewTimer(idle)
		select {
		case <-t.C():
		case <-ctx.Done():
			t.Stop()
			return
		}
	}
}

// Close closes all listeners and connections immediately, and waits for their goroutines.
func (s *Server) Close() {
	s.mu.Lock()
	s.closed = true
	for l := range s.listeners {
		l.Close()
	}
	if s.sweeper != nil {
		s.sweeper.Stop()
	}
	conns := make([]*conn, 0, len(s.conns))
	for c := range s.conns {
		conns = append(conns, c)
	}
	s.mu.Unlock()
	s.cancel()
	for _, c := range conns {
		c.close(errServerClosed)
	}
	s.running.Wait()
	s.tasks.Close()
	s.rebalanceTasks.Close()
}

var errServerClosed = errors.New("the broker is shutting down")

// Stats is a snapshot of the server's resource usage and counters, for metrics and tests.
type Stats struct {
	Connections     int
	HeldBytes       int64 // request frames being read or handled
	ResponseBytes   int64 // estimated memory of unsent responses
	FetchSessions   int
	EvictedSessions uint64 // since the start
	Requests        int64
	BytesIn         int64
	BytesOut        int64
}

// Stats returns the current values.
func (s *Server) Stats() Stats {
	s.mu.Lock()
	n := len(s.conns)
	s.mu.Unlock()
	return Stats{
		Connections: n, HeldBytes: s.memory.frameBytes(),
		ResponseBytes: s.memory.responses.clients.used.Load() + s.memory.responses.replicas.used.Load(),
		FetchSessions: s.sessions.Len(), EvictedSessions: s.sessions.Evictions(),
		Requests: s.counters.requests.Load(), BytesIn: s.counters.bytesIn.Load(), BytesOut: s.counters.bytesOut.Load(),
	}
}
