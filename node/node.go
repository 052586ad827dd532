package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"runtime/debug"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/streambus/streambus/admin/telemetry"
	"github.com/streambus/streambus/admin/telemetry/lag"
	"github.com/streambus/streambus/admin/telemetry/recent"
	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/quorum"
	"github.com/streambus/streambus/coordinator"
	"github.com/streambus/streambus/coordinator/txns/markerchannel"
	"github.com/streambus/streambus/internal/concurrency/coalesce"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/disk/diskspace"
	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/system/pause"
	"github.com/streambus/streambus/internal/system/resources"
	"github.com/streambus/streambus/migration/link"
	"github.com/streambus/streambus/node/internal/datadirs"
	"github.com/streambus/streambus/node/internal/liveness"
	"github.com/streambus/streambus/node/internal/monitor"
	"github.com/streambus/streambus/node/internal/multiplex"
	"github.com/streambus/streambus/node/internal/replicacheck"
	"github.com/streambus/streambus/node/internal/stall"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/partition/interbroker"
)

// Options configure a Node. Config, Env and Logger are required.
type Options struct {
	Config *config.Config
	Env    env.Env
	Logger *slog.Logger
	// Variables supplies OpenTelemetry's environment variables. Nil selects those of the process.
	Variables interface{ Getenv(name string) string }
	// SetMemoryLimit lets the node set the Go runtime's memory limit from its budget, and adjust GOGC. Leave it false if the process does other
	// work.
	SetMemoryLimit bool
	// Version is the release that the node logs and reports. Empty selects the version of this Go module.
	Version string
	// QuorumTimeout limits each wait of Start for the metadata quorum, unless Config sets server.max.startup.time.ms or
	// initial.broker.registration.timeout.ms. Zero means no limit.
	QuorumTimeout time.Duration
	// CatchUpTimeout limits how long a request waits for metadata that the node lacks. Zero selects DefaultCatchUpTimeout.
	CatchUpTimeout time.Duration
	// NoSocketPairs is for tests in virtual time, which does not advance while a goroutine waits on a socket.
	NoSocketPairs bool

	linkNet env.Net // Env.Net without the budget of the connections within the cluster
	// starting is the context of Start, which interrupts the recovery of the logs. It lacks server.max.startup.time.ms, because an index
	// rebuild that exceeded that limit would start over forever.
	starting context.Context
}

// Node is one StreamBus process: a broker, a controller or both.
type Node struct {
	o        Options
	log      *slog.Logger
	settings settings
	metrics  *telemetry.Metrics
	layout   *datadirs.Set
	dirs     []*directory // one for each of layout.Logs
	// dirsMu must be held to change manager, or a directory's engine, offlineErr or failed, because an engine may fail
	// during startup.
	dirsMu           sync.Mutex
	quorum           *quorum.Quorum
	manager          *partition.Manager
	stores           objectStores
	peers            *interbroker.Pool
	liveness         *liveness.Monitor
	catchUps         coalesce.Group // coalesces calls of syncMetadata
	groups           groupParts
	txns             *coordinator.Host
	secret           clusterSecret
	markerSender     *markerchannel.Courier
	server           *broker.Server
	monitor          *monitor.Monitor
	lag              *lag.Sampler // nil on a dedicated controller
	lost             dataLoss
	kafka            kafkaMigration
	session          brokerSession
	space            *diskspace.Set
	clock            *pause.Clock // also o.Env.Clock
	disks            *stall.Detector
	clients          []net.Listener
	listenerSecurity listenerSecurity
	unknownGroups    unknownGroupDenials
	gatewayStreams   *multiplex.Pool
	http             httpListeners
	ready            chan struct{} // closed when clients are served

	ctx     context.Context // canceled when shutdown begins or on a fatal error
	cancel  context.CancelCauseFunc
	running sync.WaitGroup
	stop    stopResult
}

// dataLoss describes the data that startup has found to be missing.
type dataLoss struct {
	records     bool // synced records are missing or offline, so the broker must register as unclean
	directories bool // directories that held replicas are missing, and no offline directory could be one of them
}

// errStopped is the cancellation cause of Node.ctx after Stop.
var errStopped = errors.New("stopped")

// Start starts a node. When it returns without an error, the broker is registered and serves clients. After an error,
// all components that were started have been closed. Without a metadata quorum, Start waits until ctx ends or
// Options.QuorumTimeout expires.
func Start(ctx context.Context, o Options) (*Node, error) {
	for {
		n, err := start(ctx, o)
		if !errors.Is(err, controller.ErrDiverged) || !env.Sleep(ctx, o.Env.Clock, reloadBackoff) {
			return n, err
		}
	}
}

// reloadBackoff is the delay before a start is repeated because the node is reloading its metadata.
const reloadBackoff = 250 * time.Millisecond

func start(ctx context.Context, o Options) (*Node, error) {
	set, err := readSettings(o.Config)
	if err != nil {
		return nil, err
	}
	backupKey, err := readBackupKey(o.Config)
	if err != nil {
		return nil, err
	}
	o.starting = ctx
	o.CatchUpTimeout = cmp.Or(o.CatchUpTimeout, DefaultCatchUpTimeout)
	o.Logger = slog.New(recent.NewHandler(o.Logger.Handler()))
	o.linkNet = o.Env.Net
	o.Env.Net = set.budget.descriptors.Cluster.Dialer(o.Env.Net)
	set.budget.report(o.Logger, o.Config)
	if o.SetMemoryLimit {
		debug.SetMemoryLimit(set.budget.runtimeLimit(o.Config))
	}
	n := &Node{o: o, log: o.Logger, settings: set, ready: make(chan struct{}), metrics: telemetry.New(o.Logger)}
	n.stores.backupKey = backupKey
	n.session.node = n
	n.session.elected = make(chan struct{}, 1)
	n.clock = pause.Watch(o.Env.Clock, n.logPause)
	n.clock.OnSuspend(n.resumeFromSuspend)
	n.o.Env.Clock = n.clock
	own := withImportedDirs(set, &o)
	n.o.Env.FS = env.RetryOpens(o.Env.FS, (&descriptorWait{node: n}).retry)
	n.disks = stall.Start(n.o.Env, o.Config.Duration("log.dir.stall.timeout.ms"), own.watchedDirs(o.Env.FS)...)
	n.o.Env.FS = n.disks.FS
	n.space = diskspace.NewSet(n.o.Env, n.log, reserveBytes(o.Config), own.allDirs()...)
	n.o.Env.FS = n.space.FS(diskspace.Essential)
	n.catchUps = coalesce.Group{Go: n.running.Go, Work: func() {
		ctx, cancel := context.WithTimeout(n.ctx, o.CatchUpTimeout)
		defer cancel()
		if err := n.syncMetadata(ctx); err != nil && n.ctx.Err() == nil {
			n.log.Debug("timed out catching up with the controller's metadata", "error", err)
		}
	}}
	n.ctx, n.cancel = context.WithCancelCause(context.Background())
	if o.SetMemoryLimit {
		n.running.Go(func() { resources.PaceCollector(n.ctx, o.Env.Clock, set.budget.runtimeLimit(o.Config)) })
	}
	n.gatewayStreams = multiplex.NewPool(o.Env.Clock, func(id int32) (net.Conn, error) {
		return n.quorum.CallBroker(id, extension.GatewayStreams.Name, clusterDialTimeout)
	})
	n.monitor = monitor.New(n.ctx, o.version(), o.Env.Clock.Now())
	n.log.Info("starting", "version", o.version(), "node", set.nodeID)

	// The admin port opens first, and reports the progress of these steps:
	//
	//  1. openDirectories locks the data directories and recovers the logs. The quorum needs its directory's ID, and
	//     must not bootstrap empty metadata if the directories hold records.
	//  2. openQuorum starts or joins the metadata quorum, and waits for the committed metadata.
	//  3. openCorruptDirectories decides about corrupt directories. It needs the metadata to know which records exist on
	//     other brokers.
	//  4. openListenerSecurity loads certificates and SASL settings, which dynamic configs in the metadata may override.
	//  5. bind opens the ports without accepting connections. The registration contains their addresses, and a port
	//     conflict fails the startup before the controller has changed any leader or ISR.
	//  6. register registers the broker, with any data loss that steps 1 to 3 have found. It then opens the partitions, and
	//     only afterwards unfences the broker, so that the broker is not elected before it can lead.
	//  7. serve starts the heartbeats and background services, and accepts clients.
	//
	// A dedicated controller skips step 4, and runs serveController in place of steps 6 and 7. Node.close describes the
	// order of shutdown.
	n.openAdminEarly()
	steps := []func(context.Context) error{n.openDirectories, n.openQuorum, n.openCorruptDirectories, n.openListenerSecurity, n.bind, n.register, n.serve}
	if !set.broker {
		steps = []func(context.Context) error{n.openDirectories, n.openQuorum, n.openCorruptDirectories, n.bind, n.serveController}
	}
	ctx, cancel := n.startContext(ctx)
	defer cancel()
	for _, step := range steps {
		err := withExpiredLimit(ctx, step(ctx))
		if err == nil || errors.Is(err, context.Canceled) {
			err = cmp.Or(context.Cause(n.ctx), err)
		}
		if err != nil {
			n.cancel(err)
			_ = n.close(context.Background()) // err is the more useful error
			return nil, err
		}
	}
	return n, nil
}

// minLoggedPause keeps the scheduling delays of a busy machine out of the log.
const minLoggedPause = 2 * time.Second

func (n *Node) logPause(length time.Duration) {
	if length >= minLoggedPause {
		n.log.Warn("process was paused", "duration", length.Round(100*time.Millisecond))
	}
}

// resumeFromSuspend requests a heartbeat, as an election does, because requests wait until the lease is renewed.
func (n *Node) resumeFromSuspend(length time.Duration) {
	select {
	case n.session.elected <- struct{}{}:
	default:
	}
	if length >= minLoggedPause {
		n.log.Warn("machine was suspended, or its clock was set forward", "duration", length.Round(100*time.Millisecond))
	}
}

// openQuorum starts this node's member of the metadata quorum, and waits until it has the committed metadata. It then
// completes the checks of the data directories that need the metadata.
func (n *Node) openQuorum(ctx context.Context) error {
	const phase = "waiting for the metadata quorum"
	n.http.setPhase(phase)
	ctx, cancel := n.registrationContext(ctx)
	defer cancel()
	if err := n.readSecret(); err != nil {
		return err
	}
	users, err := bootstrapUsers(&n.o)
	if err != nil {
		return err
	}
	restored, imported, err := n.bootstrapImage()
	if err != nil {
		return err
	}
	l, err := n.listenWithCeiling(n.settings.budget.descriptors.Cluster, "cluster", n.settings.cluster.Addr())
	if err != nil {
		return listenError("the cluster listener", "cluster.listener (--cluster-listen), or the controller's listener in listeners", err)
	}
	options := quorum.Options{
		Env: n.o.Env, Dir: n.raftDir(), Space: n.space.Dir(n.raftDir()),
		NodeID: n.settings.nodeID, DirectoryID: n.layout.VoterID, Listener: l, Channel: n.secret.channel, Users: users,
		Advertise: cmp.Or(n.settings.ownServer, advertised(n.settings.cluster, l)), Voters: n.settings.voters, Join: n.settings.join, Servers: n.settings.servers,
		Observer: !n.settings.controller, MayFollow: n.settings.broker, Defaults: n.settings.defaults, ClusterID: cmp.Or(n.settings.clusterID, n.layout.ClusterID()),
		MustExist: n.directoryWithRecords() != "" && !n.settings.allowEmptyMetadata && restored == nil, Restored: restored, Imported: imported,
		Events: n.session.watchElections(n.metrics.QuorumEvents()), Logger: n.log, ServeClient: n.serveClusterConn, Policy: n.secret.policy,
		FixedAddress: n.settings.cluster.Port != 0, OnFenced: n.fail, NoFastFencing: !n.settings.fastFencing, Timeouts: quorumTimeouts(n.o.Config),
		InterBrokerListener: probedListener(n.o.Config, n.settings.interBroker),
		OnBootstrapWait:     func() { n.http.setPhase(phase + ": all initial voters must be running to bootstrap the cluster") },
		OnFatal:             func(err error) { n.fail(fmt.Errorf("metadata in %s failed: %w", n.raftDir(), err)) },
	}
	if imported != nil {
		options.ImportDigest = n.kafka.imported.Digest()
	}
	if n.layout.Rejoin {
		joinOnly(&options)
	}
	n.quorum, err = quorum.Open(ctx, options)
	if errors.Is(err, quorum.ErrNoState) {
		err = fmt.Errorf("%s holds records, but there is no metadata in %s: mount it. If other nodes have the metadata, name them in --join and "+
			"start once with --set unsafe.allow.empty.metadata=true, which keeps the records. If none has, restore it on all nodes with streambus "+
			"backup restore --metadata. Without other nodes, that property starts with no topics and quarantines the records, to be deleted after 7 days", n.directoryWithRecords(), n.raftDir())
	}
	if err != nil {
		_ = l.Close()
		return withExpiredLimit(ctx, err)
	}
	n.monitor.Local.WatchDivergence(n.quorum.Diverged)
	n.metrics.ResolveTopicNames(n.quorum.Image)
	if n.settings.controller {
		n.quorum.Watch(n.metrics.CountElections)
	}
	if p := n.secret.password; p != nil {
		n.quorum.Watch(p.Apply)
	}
	n.disks.Withdraw(stall.Roles{
		NodeID: n.settings.nodeID, Quorum: n.quorum, SessionTimeout: n.settings.defaults.Session(), BrokerEpoch: n.session.servingEpoch,
		Defaults: n.settings.defaults, Logger: n.log, Retrying: n.metrics.Retrying,
	})
	if err := n.checkJoinedNodes(); err != nil {
		return err
	}
	if err := n.awaitQuorum(ctx, phase, n.quorum.WaitReady); err != nil {
		return err
	}
	if err := n.checkMixedDirectories(); err != nil {
		return err
	}
	if err := n.removeBootstrapImage(); err != nil {
		return err
	}
	n.quorum.Watch(newOverrideWarnings(n.log, n.o.Config).apply)
	n.checkLostDirectories()
	return n.joinCluster(n.quorum.Image().ClusterID())
}

// joinOnly lets a node start without metadata, but only as a new member of the cluster that the other nodes have.
func joinOnly(o *quorum.Options) {
	for _, v := range o.Voters {
		if v.NodeID == o.NodeID {
			o.Advertise = v.Address
		} else {
			o.Join = append(o.Join, v.Address)
		}
	}
	o.Voters = nil
	o.Servers = nil
	o.MustExist = false
}

// bind opens the client listeners, but does not accept connections yet. It precedes the registration, which contains
// their addresses. That way, a port conflict also fails the startup before the broker's registration has changed.
func (n *Node) bind(context.Context) error {
	// Scripts wait for the Kafka port and then call the admin API. From here on, those requests queue instead of getting a 503.
	n.http.finishStart()
	for i := range n.settings.listeners {
		name := n.settings.listeners[i].Name
		l, err := n.listenWithCeiling(n.settings.listenerCeiling(name), name, n.settings.listeners[i].Addr())
		if err != nil {
			return listenError("listener "+n.settings.listeners[i].Name, "listeners (--listen)", err)
		}
		n.clients = append(n.clients, l)
	}
	return n.openHTTPListeners()
}

// listenError explains why a listener cannot be opened, and names the setting of its address.
func listenError(name, setting string, err error) error {
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		err = fmt.Errorf("%w: another process is using the port. Stop it, or choose another port", err)
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		err = fmt.Errorf("%w: this machine does not have that address. Listen on 0.0.0.0 and advertise the address instead, or choose another address", err)
	case errors.Is(err, syscall.EACCES):
		err = fmt.Errorf("%w: this user may not bind the port. Choose one above 1023", err)
	}
	return fmt.Errorf("%s can't be opened: %w; the address is set by %s", name, err, setting)
}

// advertised returns the advertised host:port of listener c, which is bound to l.
func advertised(c config.Listener, l net.Listener) string {
	return net.JoinHostPort(c.AdvertisedHost, strconv.Itoa(advertisedPort(c, l)))
}

func advertisedPort(c config.Listener, l net.Listener) int {
	if c.AdvertisedPort != 0 {
		return int(c.AdvertisedPort)
	}
	if a, ok := l.Addr().(*net.TCPAddr); ok {
		return a.Port
	}
	return 0
}

// register creates the partition manager and the coordinators, and registers the broker. The controller then gives
// every partition that this broker leads a new leader epoch. The metadata watcher is installed only afterwards, so the
// partitions open in that epoch. Once it has applied the first image, register requests that the controller unfence the
// broker.
func (n *Node) register(ctx context.Context) error {
	n.openPeers()
	n.markerSender = n.newMarkerSender()
	if err := n.openTieredStorage(ctx); err != nil {
		return err
	}
	if err := n.openWarehouse(ctx); err != nil {
		return err
	}
	previous, current := n.session.previousRun()
	bypass := n.disks.NewSlowBypass()
	options := partition.Options{
		Env: n.o.Env, NodeID: n.settings.nodeID, Dirs: n.partitionDirs(), Lost: n.lost.directories, Config: n.o.Config,
		Events: n.metrics.PartitionEvents(), Unproven: !current, DiskBypass: bypass,
		Quorum: n.quorum, Peers: partition.PeersOf(n.peers), Lease: n.quorum.Lease, Verifier: n.markerSender, Carrier: n.stores.remoteLogs,
		LeaseSuspended: n.quorum.LeaseSuspended, Diverged: n.quorum.DivergedImages(), CPUBusy: new(env.CPULoad).Busy, Diskless: n.stores.diskless,
		MayReturn: link.MayReturn,
	}
	if n.settings.fastFencing { // otherwise a refused connection does not show that a process has stopped
		options.Stopped = n.liveness.Stopped
		options.QuorumStopped = n.quorum.MajorityStopped
	}
	manager := partition.NewManager(options)
	n.dirsMu.Lock()
	n.manager = manager
	n.dirsMu.Unlock()
	n.running.Go(func() { bypass.Run(n.ctx, n.o.Env.Clock, manager.SlowDisks) })
	n.openGroups()
	n.openTransactions()
	n.startScrubbers()
	cmd := n.session.firstRegistration(previous)
	n.inheritKafkaRegistration(&cmd)
	phase := fmt.Sprintf("registering broker %d", n.settings.nodeID)
	registering, cancel := n.registrationContext(ctx)
	defer cancel()
	defer n.http.finishStart() // after a long wait, reportWait has undone the call in bind
	if err := n.awaitQuorum(registering, phase, func(ctx context.Context) error { return n.session.register(ctx, cmd) }); err != nil {
		return err
	}
	applied := make(chan struct{})
	var first sync.Once
	apply := n.metadataWatcher()
	n.quorum.Watch(func(next *controller.Image, c controller.Changes) {
		apply(next, c)
		first.Do(func() { close(applied) })
	})
	select {
	case <-applied:
	case <-ctx.Done():
		return ctx.Err()
	}
	if err := n.forgetLostDirectories(); err != nil {
		return err
	}
	if err := n.awaitQuorum(ctx, phase, n.session.unfence); err != nil {
		return err
	}
	logLostReplicas(n.log, n.quorum.Image(), n.settings.nodeID)
	warnOfLowDurability(n.log, n.quorum.Image(), n.settings.defaults)
	return nil
}

// serve starts the broker's server, heartbeats and background services, and begins to accept clients.
func (n *Node) serve(ctx context.Context) error {
	if err := n.startTracing(); err != nil {
		return err
	}
	events := n.metrics.BrokerEvents()
	if n.http.admin == nil {
		events.ClientMetrics = nil // there is no endpoint to scrape them from
	}
	links := n.newLinks()
	n.connectMonitor()
	replicaCheck := replicacheck.New(n.ctx, replicacheck.Options{
		Env: backgroundEnv(n.o.Env, n.space), Config: n.o.Config, Logger: n.log, NodeID: n.settings.nodeID, MemoryBytes: int64(n.settings.budget.memory),
		Image: n.quorum.LatestImage, Partitions: n.manager, Broker: n.peers.Requestor, Retrying: n.metrics.Retrying,
	})
	n.quorum.Watch(replicaCheck.Apply)
	n.running.Go(replicaCheck.Run)
	schemas := n.startRegistry()
	n.stores.iceberg = n.startIceberg()
	n.startDisklessCollector()
	if n.stores.remoteLogs != nil {
		n.running.Go(n.protectQuarantined)
	}
	n.lag = n.lagSampler()
	n.server = broker.NewServer(broker.Options{
		Env: n.o.Env, Config: n.o.Config, NodeID: n.settings.nodeID, ClusterID: n.layout.Metadata.Directory.ClusterID, ForkTimeline: n.stores.forkTimeline,
		Quorum: n.disks.Redirect, Partitions: n.manager, Groups: n.groups.Host, Transactions: n.txns, Courier: n.markerSender, ShareState: n.groups.state, Deliveries: n.groups.deliveries,
		Events: events, Logger: n.log, Links: links, Health: n.monitor, Diagnoses: n.lag, ReplicaCheck: replicaCheck, MemoryBytes: int64(n.settings.budget.memory),
		Liveness: n.liveness, CatchUp: n.catchUp, ImportBack: n.watchImportRollback().handleRequest, Listeners: n.listenerSecurity.options, CheckListeners: n.listenerSecurity.check,
		NodeLogin: n.secret.saslMechanism(), AnyoneMayBeANode: n.secret.optional, Audit: n.listenerSecurity.audit, Schemas: schemas,
		CheckScram: n.secret.password.CheckScram, IcebergStatus: n.stores.iceberg.Status, IcebergTables: n.stores.iceberg, Keys: n.listenerSecurity.keyRefresher(n),
		CheckFeatures: n.checkFeatureUpdates, DeniedForUnknownGroups: n.noteUnknownGroups, Peer: n.statusPeer,
	})
	n.running.Go(n.session.run)
	n.startLinks(ctx, links)
	n.startBalancer()
	for i, l := range n.clients {
		name := n.settings.listeners[i].Name
		n.running.Go(func() { n.server.Serve(l, name) })
		n.log.Info("listening", "listener", name, "address", l.Addr().String(), "advertised", advertised(n.settings.listeners[i], l))
	}
	n.metrics.Watch(telemetry.Source{
		NodeID: n.settings.nodeID, Engine: n.stats, Offline: n.countOffline, Controller: n.quorum.Leader, Image: n.quorum.Image,
		MemoryBudget: int64(n.settings.budget.memory), WriteAges: n.disks.FS.Ages, SlowDisks: n.manager.SlowDisks, Iceberg: n.stores.iceberg.LocalStatus,
		Replicas: n.manager, Groups: n.countGroups, Certificates: n.listenerSecurity.tls.expiryTimes, Lag: n.startSampling(), MostSeries: n.o.Config.Int("metrics.series.max"), Broker: n.server.Stats,
		Ping: brokerPing(n.peers), ShareBacklog: n.groups.deliveries.Backlog,
	})
	if err := n.serveHTTPListeners(); err != nil {
		return err
	}
	n.running.Go(func() { n.runBackups() })
	n.serveTools()
	n.startMonitoring(links, replicaCheck)
	close(n.ready)
	// Scripts and test libraries wait for one of these texts in Kafka's log.
	n.log.Info("ready", "as", fmt.Sprintf("[KafkaServer id=%d] started, Kafka Server started, Transitioning from RECOVERY to RUNNING", n.settings.nodeID))
	return nil
}

// serveController replaces register and serve on a dedicated controller. Its quorum member is already running.
func (n *Node) serveController(ctx context.Context) error {
	if err := n.openStore(ctx); err != nil {
		return err
	}
	n.startBalancer()
	n.watchImportRollback()
	n.connectMonitor()
	n.metrics.Watch(telemetry.Source{
		NodeID: n.settings.nodeID, Engine: n.stats, Offline: n.countOffline, Controller: n.quorum.Leader, Image: n.quorum.Image,
		MemoryBudget: int64(n.settings.budget.memory), WriteAges: n.disks.FS.Ages,
		Groups: func() map[string]int { return nil }, Lag: n.startSampling(), MostSeries: n.o.Config.Int("metrics.series.max"),
	})
	if err := n.serveHTTPListeners(); err != nil {
		return err
	}
	n.running.Go(func() { n.runBackups() })
	n.serveTools()
	n.startMonitoring(nil, nil)
	close(n.ready)
	return nil
}

// checkReadiness implements /readyz. It returns an error unless the node is serving.
func (n *Node) checkReadiness() error {
	if n.ctx.Err() != nil {
		return errStopped // a fatal error may name a topic, and probes need no login
	}
	select {
	case <-n.ready:
		return cmp.Or(n.checkLiveness(), n.monitor.InCluster())
	default:
		return errors.New("starting")
	}
}

// Addr returns the address of the first client listener, or "" on a dedicated controller.
func (n *Node) Addr() string {
	if len(n.clients) == 0 {
		return ""
	}
	return n.clients[0].Addr().String()
}

// AdminAddr returns the address of the admin listener, or "" if there is none.
func (n *Node) AdminAddr() string {
	if n.http.admin == nil {
		return ""
	}
	return n.http.admin.Addr().String()
}

// Quorum returns the node's access to the cluster metadata. The node owns it: the caller must not close it.
func (n *Node) Quorum() *quorum.Quorum { return n.quorum }

// fail logs a fatal error and makes Wait return it.
func (n *Node) fail(err error) {
	if errors.Is(err, controller.ErrDiverged) {
		n.log.Warn("restarting to reload the metadata", "reason", err)
	} else {
		n.log.Error("fatal error, shutting down", "error", err)
	}
	n.cancel(err)
}

// Wait blocks until the node begins to shut down. It returns nil if Stop was the cause, and otherwise the fatal error.
// Stop must be called in both cases. If the error wraps controller.ErrDiverged, the caller should then start the node
// again, which reloads its metadata.
func (n *Node) Wait() error {
	<-n.ctx.Done()
	if err := context.Cause(n.ctx); !errors.Is(err, errStopped) {
		return err
	}
	return nil
}
