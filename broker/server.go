// Package broker is the Kafka protocol server of a node. It accepts connections, reads frames, dispatches requests through the API table, and
// writes responses in request order. Records belong to package partition, and metadata to the quorum.
//
// Package node drives it (NewServer, Serve, Drain, Close). Read the API table in apis.go first, then conn.go for a connection's life cycle.
// Each API key has a file NN_name.go.
//
// Subpackages:
//   - gateway splits a gateway listener's requests among leaders and coordinators, and merges the responses.
//   - internal/changes describes a request's changes for the audit log.
//   - internal/clientmetrics keeps the subscriptions to client metrics (KIP-714).
//   - internal/fairshare divides the memory for requests, sessions and coordinator state among principals.
//   - internal/gather reads neighbouring spans of a fetch response with one system call.
//   - internal/standby decides whether a standby cluster serves, delays, proxies or rejects a request.
//   - internal/taskpool runs small tasks inline or on workers.
//   - internal/vectored sends a fetch response from memory with writev.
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

	"github.com/streambus/streambus/broker/internal/clientmetrics"
	"github.com/streambus/streambus/broker/internal/taskpool"
	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/internal/resources"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/registry/topicconfig"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/audit"
	"github.com/streambus/streambus/shares/leader"
	"github.com/streambus/streambus/shares/persister"
	"github.com/streambus/streambus/txns/courier"
)

// Quorum is what the broker needs of the metadata quorum; controller/quorum has it.
type Quorum interface {
	// Submit returns when the command's result is applied and every watcher on this node has seen it.
	Submit(ctx context.Context, c controller.Command) (any, error)
	// Image is the newest committed metadata; never changed after it was handed out.
	Image() *controller.Image
	// Leader is the active controller as far as this node knows.
	Leader() (id, epoch int32, ok bool)
	// Describe tells how the quorum stands; NOT_LEADER_OR_FOLLOWER where this node is not the active controller.
	Describe() (controller.QuorumState, error)
}

// Coordinators takes inputs to the machines of a coordinators' topic: those of package groups, or of package txns. shard.Host is one.
// done is called once, from any goroutine, and must neither block nor ask again.
type Coordinators interface {
	// Submit asks the machine of one partition of the topic.
	Submit(partition int32, input any, done func(value any, err error))
	// SubmitInTransaction is Submit for records that are to be part of a producer's transaction.
	SubmitInTransaction(partition int32, txn partition.VerifyRequest, input any, done func(value any, err error))
	// Each asks the machines of all partitions that this node leads.
	Each(input any, done func(values []any, err error))
	// Partitions is how many partitions the topic has; not ok while it does not exist.
	Partitions() (n int32, ok bool)
}

// Liveness knows of brokers that have died.
type Liveness interface {
	// AwaitFencing returns when the metadata names no leader that this node can tell to be dead, within a bounded time.
	AwaitFencing(ctx context.Context)
	// JustDied returns whether Metadata names a broker although it is fenced.
	JustDied(id int32) bool
}

// Options is what a Server is made of. All but Events must be set.
type Options struct {
	Env        env.Env
	Config     *config.Config
	NodeID     int32
	ClusterID  func() string
	Quorum     Quorum
	Partitions *partition.Manager
	Groups     Coordinators
	// Transactions are the coordinators of transactions, and Courier is what they and partitions ask each other.
	Transactions Coordinators
	Courier      *courier.Courier
	// ShareState asks the coordinators of what share groups have done, and Deliveries give them the records of partitions that this node leads.
	ShareState *persister.Persister
	Deliveries *leader.Leader
	Events     Events
	Logger     *slog.Logger
	// Links answers requests about links. It may be nil where the metadata has none.
	Links Links
	// Health answers health requests. It may be nil.
	Health healthMonitor
	// ReplicaCheck serves the replica consistency check. It may be nil.
	ReplicaCheck replicaCheck
	// IcebergStatus serves `streambus iceberg status`. It may be nil.
	IcebergStatus icebergStatus
	// Liveness is asked before the metadata is told. nil: there are no other brokers.
	Liveness Liveness
	// CatchUp returns when this node knows what was decided before it was called, within a bounded time. It is called before a
	// producer is told that a partition is not led here, and before Metadata says that a topic does not exist. nil: this node alone decides.
	CatchUp func(ctx context.Context)
	// ImportBack answers the questions of `streambus import back`. May be nil.
	ImportBack func(question []byte) ([]byte, error)
	// ForkTimeline serves `streambus cluster timeline`. It may be nil.
	ForkTimeline func(request []byte) ([]byte, error)
	// Listeners are the options of listeners by their names. Those that are missing are PLAINTEXT.
	Listeners map[string]*ListenerOptions
	// NodeLogin is how other brokers authenticate, on every listener that is not ClientsOnly. nil: they don't.
	NodeLogin *LoginMechanism
	// CheckScram returns an error if NodeLogin depends on a SCRAM credential that a client wants to replace, or to remove if next is nil. May be nil.
	CheckScram func(user controller.ScramUser, next *security.ScramCredential) error
	// AnyoneMayBeANode: requests that only nodes send are taken from clients, too, although there is a NodeLogin.
	AnyoneMayBeANode bool
	// Audit is told who logs in, is refused, and changes what. nil: nobody is.
	Audit *audit.Log
	// CheckListeners returns an error if the listeners of this broker could not work with another configuration. nil: they can with any.
	CheckListeners func(next *config.Config) error
	// MemoryBytes is the node's memory budget, of which requests, responses and connections get shares. Zero selects 2 GiB.
	MemoryBytes int64
	// Schemas validates the schema ids of produced records. Nil if the schema registry is off.
	Schemas topicconfig.Validator
	// authorizer is for tests. nil: what the configuration says.
	authorizer authorizer
}

// Server answers Kafka requests on any number of listeners.
type Server struct {
	env        env.Env
	config     *config.Config
	nodeID     int32
	quorum     Quorum
	partitions *partition.Manager
	groups     Coordinators
	txns       Coordinators
	courier    *courier.Courier
	events     Events
	log        *slog.Logger
	liveness   Liveness
	authorizer authorizer // nil: everybody may do everything
	node       nodeCalls
	links      Links // where a standby sends its clients

	listenerOptions        map[string]*ListenerOptions
	nodeCredential         nodeCredential
	onlyNodesAct           bool // requests that only nodes send need the nodeCredential
	audit                  *audit.Log
	checkListeners         func(next *config.Config) error
	unauthenticatedClients unauthenticatedClients

	quotas        *quotaUse
	limits        limits
	table         [maxAPIKey + 1]*api
	memory        memoryPools
	sessions      sessionCache
	sharing       sharing
	producerIDs   producerIDs
	clientMetrics *clientmetrics.Manager
	creations     internalCreations
	tasks         taskpool.Pool
	crowd         taskpool.Pool // writes the responses that end a rebalance, so that acknowledgements do not queue behind thousands of them
	requestRate   taskpool.Rate
	counters      counters

	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	connections
}

// nodeCalls are the functions of Options by which a server asks its node.
type nodeCalls struct {
	clusterID    func() string
	catchUp      func(context.Context)
	importBack   func([]byte) ([]byte, error)
	forkTimeline func([]byte) ([]byte, error)
	health       healthMonitor
	schemas      topicconfig.Validator

	replicaCheck  replicaCheck
	icebergStatus icebergStatus
	eviction      *gatewayEviction
}

// counters are totals since the start.
type counters struct{ requests, bytesIn, bytesOut atomic.Int64 }

// connections are the listeners and connections that a server has open.
type connections struct {
	mu          sync.Mutex
	listeners   map[net.Listener]string // their names
	conns       map[*conn]struct{}
	perIP       map[string]int
	perListener map[string]int
	rate        connectionRate // of all listeners for clients
	emptied     chan struct{}  // closed when draining and the last connection has gone
	draining    bool
	closed      bool
	sweeper     env.Timer
	running     sync.WaitGroup // accept loops and connections
}

// limits are the bounds that the configuration sets, read once. Those on connections can change and are read for each.
type limits struct {
	connections    int           // that fit into the memory budget
	frameBytes     int32         // socket.request.max.bytes
	heldBytes      int64         // queued.max.request.bytes, over all connections
	idle           time.Duration // connections.max.idle.ms
	fetchBytes     int           // fetch.max.bytes
	maxParkTime    time.Duration // a small part of replica.lag.time.max.ms; see fetch_parking.go
	readsByRack    bool          // replica.selector.class
	fetchSessions  int           // max.incremental.fetch.session.cache.slots
	telemetryBytes int           // telemetry.max.bytes
	traced         uint64        // trace.sample.ratio, as chosen needs it
}

func readLimits(c *config.Config, budget resources.Memory) limits {
	l := limits{
		connections:    budget.Connections(),
		frameBytes:     int32(c.Int64("socket.request.max.bytes")),
		heldBytes:      c.Int64("queued.max.request.bytes"),
		idle:           c.Duration("connections.max.idle.ms"),
		fetchBytes:     int(c.Int64("fetch.max.bytes")),
		maxParkTime:    min(max(c.Duration("replica.lag.time.max.ms")/8, time.Millisecond), 4*time.Second),
		readsByRack:    config.ReadsByRack(c),
		fetchSessions:  int(c.Int64("max.incremental.fetch.session.cache.slots")),
		telemetryBytes: c.Int("telemetry.max.bytes"),
		traced:         tracedShare(c.Float("trace.sample.ratio")),
	}
	if l.heldBytes <= 0 {
		l.heldBytes = budget.Requests()
	}
	return l
}

// NewServer makes a server that listens nowhere yet.
func NewServer(o Options) *Server {
	budget := cmp.Or(resources.Memory(o.MemoryBytes), resources.DefaultMemory)
	s := &Server{
		env: o.Env, config: o.Config, nodeID: o.NodeID, node: nodeCalls{o.ClusterID, o.CatchUp, o.ImportBack, o.ForkTimeline, o.Health, o.Schemas, o.ReplicaCheck, o.IcebergStatus, newGatewayEviction(o.Health)}, quorum: o.Quorum,
		partitions: o.Partitions, groups: o.Groups, txns: o.Transactions, courier: o.Courier, events: o.Events, log: o.Logger, liveness: o.Liveness, authorizer: o.authorizer,
		links:           o.Links,
		listenerOptions: o.Listeners,
		nodeCredential:  nodeCredential{o.NodeLogin, o.CheckScram},
		onlyNodesAct:    o.NodeLogin != nil && !o.AnyoneMayBeANode,
		audit:           o.Audit,
		checkListeners:  o.CheckListeners,
		quotas:          newQuotaUse(o.Config.Int("quota.window.num"), time.Duration(o.Config.Int("quota.window.size.seconds"))*time.Second),
		limits:          readLimits(o.Config, budget),
		crowd:           taskpool.Pool{Background: true},
		clientMetrics:   clientmetrics.NewManager(),
		connections: connections{
			listeners:   map[net.Listener]string{},
			conns:       map[*conn]struct{}{},
			perIP:       map[string]int{},
			perListener: map[string]int{},
			emptied:     make(chan struct{}),
		},
	}
	s.sharing = sharing{Server: s, state: o.ShareState, deliveries: o.Deliveries}
	if s.authorizer == nil {
		s.authorizer = newAuthorizer(o.Config, o.Quorum)
	}
	if s.log == nil {
		s.log = slog.New(slog.DiscardHandler)
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.memory.init(s, budget)
	s.sessions.init(s.limits.fetchSessions, s.env.Rand)
	for i := range apis {
		s.table[apis[i].key] = &apis[i]
	}
	if s.events.ClientMetrics == nil {
		s.table[keyGetTelemetrySubscriptions], s.table[keyPushTelemetry] = nil, nil
	}
	return s
}

// Drain stops accepting, lets every request that has been read get its answer, wakes the fetches that wait, and closes
// the connections. When ctx ends first, it closes what is left and returns ctx's error.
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
		c.drain()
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

// Linger serves on until no request has come for the time of quiet, for most at most, or until ctx ends.
func (s *Server) Linger(ctx context.Context, quiet, most time.Duration) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	end := s.env.Clock.AfterFunc(most, cancel)
	defer end.Stop()
	for last := int64(-1); ; {
		now := s.counters.requests.Load()
		if now == last {
			return
		}
		last = now
		t := s.env.Clock.NewTimer(quiet)
		select {
		case <-t.C():
		case <-ctx.Done():
			t.Stop()
			return
		}
	}
}

// Close ends every listener and connection at once and waits for their goroutines.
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
	s.crowd.Close()
}

var errServerClosed = errors.New("the broker is shutting down")

// Stats is a snapshot of what the server holds, for metrics and tests.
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

// Stats counts what is held right now.
func (s *Server) Stats() Stats {
	s.mu.Lock()
	n := len(s.conns)
	s.mu.Unlock()
	return Stats{
		Connections: n, HeldBytes: s.memory.pools[requestFrames].Used() + s.memory.pools[priorityFrames].Used() + s.memory.pools[gatewayFrames].Used(),
		ResponseBytes: s.memory.responses.clients.used.Load() + s.memory.responses.replicas.used.Load(),
		FetchSessions: s.sessions.size(), EvictedSessions: s.sessions.evicted.Load(),
		Requests: s.counters.requests.Load(), BytesIn: s.counters.bytesIn.Load(), BytesOut: s.counters.bytesOut.Load(),
	}
}
