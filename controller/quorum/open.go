package quorum

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
)

// Sizes and times, the same for a quorum of one and of five.
const (
	// commitTimeout is also how often an idle leader writes to each follower: 5 ms would take a tenth of a core for two of them.
	// driver.announceCommit tells them of commits sooner.
	commitTimeout = 50 * time.Millisecond

	snapshotInterval  = 30 * time.Second
	snapshotThreshold = 4096 // entries since the last snapshot; see also snapshotTrigger
	trailingLogs      = 256  // entries kept behind a snapshot for followers that are a little late

	stepDownTimeout = time.Second // without the time for the network
	stepDownPoll    = 10 * time.Millisecond

	minFree = 4 << 20 // bytes; less is a full disk

	// raftProtocol is named, not raft's newest: members of two releases must understand each other while a cluster is upgraded.
	raftProtocol raft.ProtocolVersion = 3
)

// Open starts this node's part of the quorum. It returns before a leader is known: see WaitReady. A node that founds a
// cluster with others waits here until all of them are ready, or ctx ends.
func Open(ctx context.Context, o Options) (*Quorum, error) {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Advertise == "" && o.Listener != nil {
		o.Advertise = o.Listener.Addr().String()
	}
	for _, v := range o.Voters {
		if v.NodeID == o.NodeID {
			o.Advertise = v.Address // as the others have it
		}
	}
	if o.Listener == nil {
		return nil, errors.New("quorum: no cluster listener")
	}
	q := &Quorum{
		options: o, id: raft.ServerID(serverID(o.NodeID, o.DirectoryID)),
		fatal: newFatal(o.OnFatal, o.Logger), closing: make(chan struct{}), changed: make(chan struct{}),
		served: map[*served]bool{}, changes: newChangeQueue(),
	}
	var process [8]byte
	o.Env.Rand.Read(process[:])
	q.options.process = binary.BigEndian.Uint64(process[:]) | 1
	q.follower.q = q
	q.founding = founding{q: q, inList: slices.Contains(o.Servers, o.Advertise)}
	q.commandLinks = &links{q: q, purpose: purposeAsk}
	q.heartbeatLinks = &links{q: q, purpose: purposeAlive, broken: func(server, address string) {
		q.spawn(func() { q.replaceLeaderIfDead(server, address) })
	}}
	q.fs = newFullFS(env.PrivateVFS(o.Env.FS), q.diskFull)
	q.feed = newFeed()
	q.fsm = newFSM(q.feed.publish, q.fatal)
	q.driver = newDriver(q)
	if err := q.openDirectory(); err != nil {
		return nil, errors.Join(err, q.abandon())
	}
	if err := q.startRaft(ctx); err != nil {
		return nil, errors.Join(err, q.abandon())
	}
	return q, nil
}

// ErrNoState: the directory must hold metadata (Options.MustExist), but is empty.
var ErrNoState = errors.New("no metadata")

func serverID(node int32, directory [16]byte) string {
	return fmt.Sprintf("%d.%s", node, kafkaproto.TopicID(directory))
}

// nodeOf returns the node id in a ServerID.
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

// config is raft's configuration.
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
	// The snapshot says which voters are fenced, so it is needed before the first connection.
	if _, err := q.snapshots.restoreNewest(q.fsm); err != nil {
		return fmt.Errorf("raft in %s: %w", q.options.Dir, err)
	}
	q.stream = newStream(q)
	if err := q.stream.restores.load(); err != nil {
		return err
	}
	q.stream.running.Go(q.stream.listen)
	config := q.config()
	q.progress.now = q.options.Env.Clock.Now
	q.progress.end = func() uint64 {
		last, _ := q.store.LastIndex() // it has no error
		return last
	}
	votes := &voteGuard{q: q, active: q.member()}
	q.transport = newTransport(q.stream, q, votes, config.Logger)
	q.store.synced = q.transport.election.observeSync
	if err := errors.Join(q.founding.checkAddresses(), q.stream.fence.err()); err != nil {
		return err
	}
	if err := q.bootstrap(ctx); err != nil {
		return err
	}
	if err := q.checkOwnIdentity(); err != nil {
		return err
	}
	r, err := raft.NewRaft(config, q.fsm, q.store, q.store, q.snapshots, q.transport)
	if err != nil {
		return fmt.Errorf("raft in %s: %w", q.options.Dir, err)
	}
	q.raft.Store(r)
	q.transport.election.start(r)
	r.RegisterObserver(raft.NewObserver(q.driver.observed, false, nil))
	q.running.Add(1)
	go q.driver.run()
	q.spawn(votes.run)
	q.spawn(func() { q.fsm.trigger.run(r, q.closing) })
	q.spawn(q.stream.standby.run)
	q.spawn(q.transport.elections.run)
	q.spawn(q.stream.standby.resignIfUnreachable)
	q.spawn(q.maintainMembership)
	q.spawn(q.discoverAddresses)
	q.spawn(q.finishRoleChanges)
	members := r.GetConfiguration()
	if members.Error() == nil && onlyVoter(members.Configuration(), q.id) {
		q.transport.campaign(q.id)
	}
	return nil
}

// bootstrap writes the first members into a new directory, if this node founds a cluster. It refuses a directory that lacks its metadata.
func (q *Quorum) bootstrap(ctx context.Context) error {
	empty := q.store.empty()
	if any, err := q.snapshots.any(); err != nil || any && empty {
		return errors.Join(err, fmt.Errorf("%s has a snapshot but no log", q.options.Dir))
	}
	if q.options.MustExist && empty {
		return ErrNoState
	}
	if err := q.stream.claims.await(ctx); err != nil {
		return err
	}
	if q.member() || len(q.follower.remembered()) > 0 {
		return nil
	}
	servers, err := q.founding.firstMembers(ctx)
	if err != nil || servers == nil {
		return err
	}
	q.store.bootstrap(raft.Configuration{Servers: servers})
	return nil
}

// others returns the addresses of the members that this node can ask to add it.
func (q *Quorum) others() []string {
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

// hello returns what this node says about itself on the cluster listener.
func (q *Quorum) hello(caller string) hello {
	h := hello{ClusterID: q.fsm.image.Load().ClusterID(), NodeID: q.options.NodeID, DirectoryID: q.options.DirectoryID}
	if h.ClusterID == "" && (caller == "" || q.member()) {
		// The given id keeps other clusters from adding this node. A member must send it too: right after a start the image does not have
		// the id yet, and founders would take the directory for a new one.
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

// Close stops the quorum on this node and closes the listener. After a fatal error it returns at once, and goroutines that are blocked
// stay.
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
	_ = q.stream.closeListener() // first: nodes that lose their connection probe whether a process still listens here
	q.closeMemberConns()
	if q.fatal.failed() || q.fs.full() {
		q.fs.close()
		go q.feed.close()
		return q.transport.Close()
	}
	err := q.raft.Load().Shutdown().Error() // closes the transport, and that the stream
	q.feed.close()
	q.running.Wait()
	q.fs.close()
	q.transport.drainHeartbeats()
	return errors.Join(err, q.store.close())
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
			if p, _ := q.progress.of(to.ID, term); p.failed {
				return
			}
		case <-timeout:
			return
		}
	}
}

// abandon closes what Open had opened before it failed.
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
