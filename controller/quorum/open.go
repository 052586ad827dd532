package quorum

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/internal/disk/diskspace"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

// Raft's settings, which are the same for a quorum of one and of five.
const (
	// commitTimeout is also how often an idle leader prepares a request for each follower, which idlePipeline usually
	// drops. driver.announceCommit notifies them of commits sooner.
	commitTimeout = 50 * time.Millisecond

	snapshotInterval  = 30 * time.Second
	snapshotThreshold = 4096 // entries since the last snapshot; see also snapshotTrigger
	trailingLogs      = 256  // entries kept before a snapshot, for followers that lag slightly

	stepDownTimeout = time.Second // excluding the time for the network
	stepDownPoll    = 10 * time.Millisecond

	// raftProtocol is pinned instead of following the library's newest version, because members of two releases must
	// interoperate during a rolling upgrade.
	raftProtocol raft.ProtocolVersion = 3
)

// Open starts this node's part of the quorum. It returns before a leader is known: see [Quorum.WaitReady]. On a node
// that bootstraps a cluster with others, it blocks until all initial voters respond, or until ctx ends.
func Open(ctx context.Context, o Options) (*Quorum, error) {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Advertise == "" && o.Listener != nil {
		o.Advertise = o.Listener.Addr().String()
	}
	for _, v := range o.Voters {
		if v.NodeID == o.NodeID {
			o.Advertise = v.Address // the address by which the other voters know this node
		}
	}
	if o.Listener == nil {
		return nil, errors.New("quorum: no cluster listener")
	}
	if o.MustExist {
		if err := requireDirectory(&o); err != nil {
			return nil, errors.Join(err, o.Listener.Close())
		}
	}
	q := &Quorum{
		options: o, id: raft.ServerID(serverID(o.NodeID, o.DirectoryID)),
		fatal: newFatal(o.OnFatal, o.Logger), closing: make(chan struct{}),
	}
	var process [8]byte
	o.Env.Rand.Read(process[:])
	q.options.process = binary.BigEndian.Uint64(process[:]) | 1
	q.assemble()
	if err := q.openDirectory(); err != nil {
		return nil, errors.Join(err, q.abandon())
	}
	if err := q.startRaft(ctx); err != nil {
		return nil, errors.Join(err, q.abandon())
	}
	return q, nil
}

// assemble creates the parts of the quorum that need neither the directory nor the network.
func (q *Quorum) assemble() {
	o := &q.options
	q.leader = leaderTracker{q: q, changed: make(chan struct{})}
	q.confirmations = confirmations{q: q}
	q.inbound = inboundConns{conns: map[*inboundConn]bool{}}
	q.failures = failureDetector{q: q, endings: map[int32]ending{}}
	q.lease = leaseHolder{q: q}
	q.divergence = divergence{q: q, due: make(chan struct{}, 1)}
	q.reloader = reloader{q: q}
	q.identities = identities{q}
	q.enrollment = enrollment{q}
	q.membership = membership{q: q, slot: make(chan struct{}, 1), wake: make(chan struct{}, 1)}
	q.follower = follower{q: q}
	q.bootstrapper = bootstrapper{q: q, selfInServers: slices.Contains(o.Servers, o.Advertise)}
	q.forwarder = forwarder{q: q, commands: &leaderLink{q: q, purpose: purposeRequest}}
	q.forwarder.heartbeats = &leaderLink{q: q, purpose: purposeHeartbeat, onBroken: func(server, address string) {
		q.lease.disconnected(raft.ServerID(server))
		q.spawn(func() { q.failures.replaceLeaderIfDead(server, address) })
	}}
	if o.Space == nil {
		o.Space = diskspace.NewDir(o.Env, o.Dir, 0)
	}
	q.fs = newFullFS(env.PrivateVFS(o.Env.FS), q.diskFull)
	q.feed = newFeed()
	q.fsm = newFSM(q.feed.publish, q.fatal)
	q.fsm.divergence = &q.divergence
	q.driver = newDriver(q)
}

// ErrNoState means that the directory must hold metadata (Options.MustExist), but is empty.
var ErrNoState = errors.New("no metadata")

// requireDirectory returns ErrNoState if the metadata directory is missing or empty. It must precede openDirectory,
// which would create a store there. A restore of the metadata rejects a directory with any content.
func requireDirectory(o *Options) error {
	names, err := o.Env.FS.List(o.Dir)
	if errors.Is(err, os.ErrNotExist) || err == nil && len(names) == 0 {
		return fmt.Errorf("%w in %s", ErrNoState, o.Dir)
	}
	return err
}

// serverID returns a node's Raft server ID, "nodeID.directoryID". A node that has lost its disk has a new directory ID,
// so Raft treats it as another server and does not assume that it has the old one's votes and entries.
func serverID(node int32, directory [16]byte) string {
	return fmt.Sprintf("%d.%s", node, kafkaproto.TopicID(directory))
}

// nodeOf returns the node ID in a server ID.
func nodeOf(id raft.ServerID) (int32, bool) {
	node, _, ok := strings.Cut(string(id), ".")
	n, err := strconv.ParseInt(node, 10, 32)
	return int32(n), ok && err == nil
}

func (q *Quorum) openDirectory() (err error) {
	o := q.options
	fs := env.PrivateVFS(o.Env.FS)
	if err := makeDir(fs, o.Dir); err != nil {
		return err
	}
	if err := env.MakePrivate(o.Env.FS, o.Dir); err != nil {
		o.Logger.Warn("cannot restrict permissions of the metadata directory, which contains credentials", "dir", o.Dir, "error", err)
	}
	q.snapshots, err = openSnapshots(fs, fs.PathJoin(o.Dir, "snapshots"), q.fatal, o.Events.SnapshotTaken)
	if err != nil {
		return err
	}
	q.store, err = openStore(fs.PathJoin(o.Dir, "store"), q.fs, q.fatal)
	return err
}

// config returns Raft's configuration.
func (q *Quorum) config() *raft.Config {
	c := raft.DefaultConfig()
	c.ProtocolVersion = raftProtocol
	c.LocalID = q.id
	timeouts := q.options.Timeouts.withDefaults()
	c.HeartbeatTimeout = timeouts.Fetch
	c.ElectionTimeout = timeouts.Election
	c.LeaderLeaseTimeout = timeouts.Fetch * 3 / 4
	c.CommitTimeout = commitTimeout
	c.SnapshotInterval = snapshotInterval
	c.SnapshotThreshold = snapshotThreshold
	c.TrailingLogs = trailingLogs
	c.NoSnapshotRestoreOnStart = true // startRaft restores it
	c.ShutdownOnRemove = false
	c.NotifyCh = q.driver.leadership
	c.NoLegacyTelemetry = true
	c.Logger = newRaftLogger(q.options.Logger, q.stream.repeats, q.stream.isClosing)
	if q.options.configureRaft != nil {
		q.options.configureRaft(c)
	}
	return c
}

func (q *Quorum) startRaft(ctx context.Context) error {
	if reason, fenced, err := readMarker(&q.options, fencedFile); err != nil || fenced {
		return cmp.Or(err, errors.New(reason))
	}
	mustReload, err := q.reloader.install()
	if err != nil {
		return fmt.Errorf("reload the metadata in %s: %w", q.options.Dir, err)
	}
	// The snapshot lists the fenced voters, so it must be loaded before the first connection.
	snapshot, err := q.snapshots.restoreNewest(q.fsm)
	if err != nil {
		return fmt.Errorf("raft in %s: %w", q.options.Dir, err)
	}
	q.fsm.frozen.Store(mustReload)
	q.divergence.installed.Store(snapshot.Index)
	q.store.truncating = q.divergence.logTruncated
	q.stream = newStream(q)
	if err := q.stream.restores.load(); err != nil {
		return err
	}
	q.stream.running.Go(q.stream.listen)
	config := q.config()
	q.progress.now = q.options.Env.Clock.Now
	q.progress.lastIndex = func() uint64 {
		last, _ := q.store.LastIndex() // never fails
		return last
	}
	votes := &voteGuard{q: q, active: q.hasRaftState()}
	q.transport = newTransport(q.stream, q, votes, config.Logger)
	q.store.synced = q.transport.electionTimeout.observeSync
	q.store.configured = q.stream.standby.membersChanged
	if err := errors.Join(q.bootstrapper.checkAddresses(), q.stream.fence.err()); err != nil {
		return err
	}
	if err := q.bootstrap(ctx); err != nil {
		return err
	}
	if err := q.identities.checkOwnIdentity(); err != nil {
		return err
	}
	var store raftStore = haltingStore{q.store, q.fatal}
	if q.options.wrapStore != nil {
		store = q.options.wrapStore(store)
	}
	var transport raft.Transport = q.transport
	if q.options.wrapTransport != nil {
		transport = q.options.wrapTransport(q.transport)
	}
	r, err := unlessFailed(q.fatal, func() (*raft.Raft, error) { return raft.NewRaft(config, q.fsm, store, store, q.snapshots, transport) })
	if err != nil {
		return fmt.Errorf("raft in %s: %w", q.options.Dir, err)
	}
	q.raft.Store(r)
	q.transport.electionTimeout.start(r)
	r.RegisterObserver(raft.NewObserver(q.driver.observed, false, nil))
	q.running.Add(1)
	go q.driver.run()
	q.spawn(votes.run)
	q.spawn(func() { q.fsm.trigger.run(r, q.closing) })
	q.spawn(q.stream.standby.run)
	q.spawn(q.transport.elections.run)
	q.spawn(q.stream.standby.resignIfUnreachable)
	q.spawn(q.enrollment.maintainMembership)
	q.spawn(q.membership.discoverAddresses)
	q.spawn(q.membership.finishRoleChanges)
	q.spawn(q.divergence.run)
	if mustReload {
		q.spawn(q.reloader.run)
	}
	members := r.GetConfiguration()
	if members.Error() == nil && onlyVoter(members.Configuration(), q.id) {
		q.transport.campaign(q.id)
	}
	return nil
}

// bootstrap writes the initial Raft configuration into a new directory, if this node is an initial voter. It returns an
// error for a directory that has lost its metadata.
func (q *Quorum) bootstrap(ctx context.Context) error {
	empty, err := q.store.empty()
	if err != nil {
		return err
	}
	if hasSnapshot, err := q.snapshots.exists(); err != nil || hasSnapshot && empty {
		return errors.Join(err, fmt.Errorf("%s has a snapshot but no log", q.options.Dir))
	}
	if q.options.MustExist && empty {
		return ErrNoState
	}
	if err := q.stream.splitGuard.await(ctx); err != nil {
		return err
	}
	if q.hasRaftState() || len(q.follower.storedAddresses()) > 0 {
		return nil
	}
	if q.fatal.failed() { // the stored addresses are unknown
		return q.fatal.cause
	}
	servers, err := q.bootstrapper.initialMembers(ctx)
	if err != nil || servers == nil {
		return err
	}
	return q.store.bootstrap(raft.Configuration{Servers: servers})
}

// seedAddresses returns the configured addresses of other nodes, to which this node can send a join request.
func (q *Quorum) seedAddresses() []string {
	addresses := slices.Clone(q.options.Join)
	for _, v := range q.options.Voters {
		if v.NodeID != q.options.NodeID {
			addresses = append(addresses, v.Address)
		}
	}
	return addresses
}

func onlyVoter(c raft.Configuration, id raft.ServerID) bool {
	voters, self := 0, false
	for _, s := range c.Servers {
		if s.Suffrage == raft.Voter {
			voters++
			self = self || s.ID == id
		}
	}
	return self && voters == 1
}

// hello returns this node's hello: a response to the caller with that server ID, or a request if caller is empty.
func (q *Quorum) hello(caller string) hello {
	h := hello{ClusterID: q.fsm.image.Load().ClusterID(), NodeID: q.options.NodeID, DirectoryID: q.options.DirectoryID}
	if h.ClusterID == "" && (caller == "" || q.hasRaftState()) {
		// In a request, the configured cluster ID keeps other clusters from adding this node. A member must also send
		// it in responses: right after a start its image has no cluster ID yet, and initial voters would mistake the
		// directory for a new one.
		h.ClusterID = q.options.ClusterID
	}
	if caller != "" {
		h.Member = slices.ContainsFunc(q.servers(), func(s raft.Server) bool {
			return string(s.ID) == caller
		})
	}
	return h
}

func (q *Quorum) diskFull(full bool) {
	if full {
		q.options.Logger.Warn("metadata disk is full, the last write is waiting for free space")
	}
	if f := q.options.Events.DiskFull; f != nil {
		f(full)
	}
}

// Close transfers the leadership if this node has it, stops the quorum on this node, and closes the listener. After a
// fatal error it returns at once, and leaves the halted goroutines of Raft behind.
func (q *Quorum) Close() error {
	var err error
	q.once.Do(func() {
		q.StepDown()
		err = q.close()
	})
	return err
}

func (q *Quorum) close() error {
	close(q.closing)
	// The listener closes first, so that the probes of nodes that lose their connection are refused (isDead).
	_ = q.stream.closeListener()
	q.closeMemberConns()
	var stopped bool
	var err error
	if !q.fatal.failed() && !q.fs.full() {
		stopped, err = unlessFailed(q.fatal, func() (bool, error) {
			err := q.raft.Load().Shutdown().Error() // closes the transport, which closes the stream
			q.feed.close()
			q.running.Wait()
			return true, err
		})
	}
	q.fs.close()
	if stopped {
		return errors.Join(err, q.store.close())
	}
	go q.feed.close()
	if q.fatal.failed() {
		go func() { _ = q.store.close() }() // the disk may hang; the failure is already reported
	}
	return errors.Join(err, q.transport.Close())
}

// StepDown transfers the leadership to another voter, if this node leads. Otherwise the other voters would have to notice first that the
// leader has stopped. It returns early if the successor stops, as it may when all nodes are stopped together.
func (q *Quorum) StepDown() {
	if q.fatal.failed() || q.fs.full() {
		return
	}
	r := q.raft.Load()
	to, ok := q.transport.elections.successor()
	if r.State() != raft.Leader || !ok {
		return
	}
	term := r.CurrentTerm()
	transfer := r.LeadershipTransferToServer(to.ID, to.Address)
	done := make(chan error, 1)
	q.spawn(func() { done <- awaitFuture(transfer, q.closing) })
	poll := time.NewTicker(stepDownPoll)
	defer poll.Stop()
	timeout := time.After(stepDownTimeout + 4*q.RoundTrip())
	for {
		select {
		case err := <-done:
			if err != nil {
				q.options.Logger.Info("cannot transfer leadership of the metadata quorum", "to", to.ID, "error", err)
			}
			return
		case <-poll.C:
			if p, _ := q.progress.get(to.ID, term); p.failed {
				return
			}
		case <-timeout:
			return
		}
	}
}

// abandon releases the resources of an Open that has failed.
func (q *Quorum) abandon() error {
	close(q.closing)
	q.closeMemberConns()
	var err error
	if q.transport != nil {
		err = q.transport.Close()
	} else {
		err = q.options.Listener.Close()
	}
	q.feed.close()
	q.fs.close()
	if q.store != nil {
		err = errors.Join(err, q.store.close())
	}
	return err
}
