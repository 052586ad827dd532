package sim

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/lease"
	"github.com/streambus/streambus/coordinator"
	"github.com/streambus/streambus/coordinator/txns/markerchannel"
	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/groups/cluster"
	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/system/pause"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore/tier/remotelog"
	"github.com/streambus/streambus/partition"
)

// node is a computer with its disk, and the process that runs on it.
type node struct {
	s       *Sim
	id      int32
	disk    *disk
	process *process // nil: no process
	starts  int
	boots   int  // counts the power failures
	powered bool // the computer runs, so that connections to a dead process are refused
	paused  bool
	absent  bool     // it has not joined or has left, so nothing starts it
	older   bool     // its next process is of the release before
	stash   []*event // that wait until the process is resumed
	drift   float64
	jump    time.Duration

	dedicated    bool            // a controller without a broker
	startCrashes []startCrash    // of its next starts
	endTimes     []time.Duration // of its earlier processes

	impairedUntil time.Duration // see impair

	lostDirectory bool // one was replaced, and not all of its replicas exist again
	diskLostAfter int  // the number of the last process that ran on a disk that is lost (growth.go)
	acceptsLoss   bool // unsafe.accept.corruption

	// The faults of an outage (outage.go), which outlast the timers that end other faults.
	lost      bool         // nothing starts it
	frozen    bool         // nothing resumes it
	syncDelay atomic.Int64 // added to every sync, in nanoseconds
}

// process is one process of a node, from its start to its end. What its goroutines do after that has no effect.
type process struct {
	s     *Sim
	n     *node
	no    int
	alive bool
	older bool // of the release before
	clock *nodeClock
	// watchedClock wraps clock for the product. Its timer ends with the process.
	watchedClock *pause.Clock

	dirs    []*logDir
	carrier *remotelog.Carrier // nil: there is no object store
	manager *partition.Manager
	host    *coordinator.Host // coordinators of groups
	txns    *coordinator.Host // coordinators of transactions
	courier *markerchannel.Courier
	topics  *cluster.Topics // as the coordinators of groups know them
	fetches *fetchServer
	sharing
	epoch   int64
	opened  bool          // the directory is open
	serving bool          // registered and unfenced once
	ended   chan struct{} // closed when the process is to end
	closed  bool          // ended is closed
	pending map[*rpc]bool // pending requests
	quorumMember
}

// quorumMember is a process's part of the quorum (member_quorum.go).
type quorumMember struct {
	contact     time.Duration // when it last helped a controller to grant a lease, or started
	leader      int32
	term        uint64
	fed         uint64            // index of the last batch that was received
	seen        uint64            // index of the last batch that was applied
	image       *controller.Image // at seen
	watching    bool
	first       bool
	lease       lease.Lease[int32]
	leaseStatus atomic.Pointer[lease.Status] // for the product's goroutines
	submits     []*submitted
	waitSeen    []indexWait
	waitFed     []indexWait
	queueMu     sync.Mutex
	images      []committed
	received    *controller.Image // of the last of images, or of what was taken out of them
	imagesCame  chan struct{}
}

func (n *node) init(s *Sim) {
	n.s = s
	n.drift = 1 + float64(dice{s, streamEnv, n.id}.below(401)-200)/1e6
	n.disk = newDisk(s, n)
}

func (n *node) unstash(e *event) bool {
	for i, s := range n.stash {
		if s == e {
			n.stash = append(n.stash[:i:i], n.stash[i+1:]...)
			return true
		}
	}
	return false
}

// pause stops the process as SIGSTOP does. resume continues it, with all events that have come meanwhile.
func (n *node) pause() { n.paused = true }

func (n *node) resume() {
	if n.frozen {
		return
	}
	n.paused = false
	n.s.mu.Lock()
	defer n.s.mu.Unlock()
	for _, e := range n.stash {
		n.s.add(n.s.now(), e)
	}
	n.stash = nil
}

// start starts a process.
func (n *node) start() {
	if n.process != nil || n.absent || n.lost {
		return
	}
	n.starts++
	n.powered = true
	l := &process{s: n.s, n: n, no: n.starts, alive: true, older: n.older, ended: make(chan struct{}), pending: map[*rpc]bool{}}
	l.imagesCame, l.first = make(chan struct{}, 1), true
	l.clock = &nodeClock{s: n.s, n: n, process: l, drift: n.drift}
	l.clock.jump.Store(int64(n.jump))
	l.watchedClock = pause.Watch(l.clock, func(time.Duration) {})
	l.image = controller.NewImage()
	l.contact = n.s.now()
	l.received = l.image
	n.process = l
	n.s.note(n.name(), "starts, process %d", l.no)
	if n.dedicated {
		l.opened = true
		return
	}
	l.step(stepOpening, dice{n.s, streamCrash, n.id}.between(0, usualSync), func() {})
	go l.run(n.disk)
}

func (n *node) name() string { return "node" + string(rune('0'+n.id)) }

// run opens the parts of the product that a process has, and closes them in the end.
func (l *process) run(d *disk) {
	e := env.Env{Clock: l.watchedClock, Rand: nodeRand{dice{l.s, streamEnv, l.n.id}}, FS: d}
	if err := l.open(e); err != nil {
		l.s.after(0, &event{process: l, what: "start failed", do: func() {
			l.startFailed(err)
		}})
		<-l.ended
	} else {
		l.runBroker(e)
	}
	if l.carrier != nil {
		l.carrier.Close()
	}
	l.closeDirectories()
	l.s.after(0, &event{process: l, what: "stopped", do: l.stopped})
}

// runBroker waits for the metadata, begins the registration, and follows the metadata until the process ends.
func (l *process) runBroker(e env.Env) {
	loaded := make(chan struct{})
	l.step(stepOpened, 0, func() { l.awaitMetadata(loaded) })
	select {
	case <-loaded:
	case <-l.ended:
		return
	}
	previous, current := l.previousRun()
	l.openBroker(e, !current)
	l.step(stepMetadataLoaded, 0, func() { l.register(previous) })
	l.follow()
	l.host.Close()
	l.deliveries.Close()
	l.shares.Close()
	l.txns.Close()
	l.manager.Close()
}

// startFailed ends a process that could not open its directory. On a full disk that may be: it is started again, as a
// service manager does.
func (l *process) startFailed(err error) {
	if !errors.Is(err, syscall.ENOSPC) {
		l.s.check.fail("%s can't start: %v", l.n.name(), err)
		return
	}
	l.s.note(l.n.name(), "can't start: %v", err)
	l.n.kill(false)
	l.s.later(time.Second, "restart", l.n.start)
}

func (l *process) open(e env.Env) error {
	for _, path := range l.s.plan.logDirs() {
		if err := l.openDirectory(e, path); err != nil {
			return err
		}
	}
	return l.openTieredStorage(e)
}

// openBroker creates the partition manager and the coordinators.
func (l *process) openBroker(e env.Env, unproven bool) {
	s := l.s
	l.fetches = newFetchServer(l)
	l.courier = l.newMarkerSender()
	l.manager = partition.NewManager(partition.Options{
		Verifier: l.courier, Carrier: l.carrier, Unproven: unproven, Lost: l.n.lostDirectory, Stopped: (&stoppedBrokers{l: l}).stopped,
		LeaseSuspended: func() bool {
			return l.clock.Now().Before(l.leaseStatus.Load().AfterSuspend(pause.LastSuspend(l.watchedClock)).SuspendedUntil())
		},
		CPUBusy: func() bool { return l.n.id%2 == 0 }, // so that both early and deferred fetches are frequent
		Env:     e, NodeID: l.n.id, Dirs: l.partitionDirs(), Config: l.n.config(), Quorum: l, Peers: peers{l}, Lease: l.leaseEnd,
		Events: partition.Events{
			Offline: func(ids []kafkaproto.TopicPartition, err error) { s.note(l.n.name(), "offline: %v: %v", ids, err) },
			Retrying: func(operation string, _ error, _ ...any) {
				if operation == "leader_handover" {
					s.later(0, "handover expired", func() { s.check.handoverExpired(l) })
				}
			},
		},
	})
	l.openShares(e)
	l.host = coordinator.NewHost(coordinator.Options{
		Env: e, NodeID: l.n.id, Topic: kafkaproto.OffsetsTopic, Partitions: l.manager, Lease: l.leaseEnd,
		New:   func(int32, kafkaproto.LeaderEpoch) coordinator.Machine { return groups.New(s.plan.groupOptions()) },
		Timer: func(key string) any { return groups.TimerFired{Key: key} }, Writes: groups.Writes, Courier: l.state,
	})
	l.openTransactions(e)
}

// fromInside fails the run. It may be called on the product's goroutines.
func (s *Sim) fromInside(format string, args ...any) {
	s.later(0, "finding", func() { s.check.fail(format, args...) })
}

// newest is the image of the last batch that has come, seen or not.
func (l *process) newest() *controller.Image {
	l.queueMu.Lock()
	defer l.queueMu.Unlock()
	return l.received
}

// kill ends the process at once. power: the computer loses power too, so that data may be lost that was not synced.
func (n *node) kill(power bool) {
	if power {
		n.s.check.losesPower(n)
	}
	l := n.process
	if l == nil {
		if power && n.powered {
			n.powered = false
			n.loseDisk(true)
		}
		return
	}
	how := "is killed"
	if power {
		how = "loses power"
	}
	n.s.note(n.name(), "%s", how)
	n.s.check.noteTails(l)
	l.exit()
	old := n.loseDisk(power)
	l.end()
	old.release()
	n.powered = !power
	l.hangUp(!power)
	if !power {
		n.s.net.resetHost(n.id)
	}
	n.paused = false
	n.s.mu.Lock()
	n.stash = nil
	n.s.mu.Unlock()
}

// loseDisk replaces the disk by what is left of it.
func (n *node) loseDisk(power bool) *disk {
	d := dice{n.s, streamCrash, n.id}
	old := n.disk
	old.abandon()
	if power {
		n.boots++
	}
	kept := []int{0, 30, 70, 100}[d.below(4)]
	if n.s.plan.policy == adaptive && (d.percent(80) || n.slow()) {
		kept = 0 // or one of three disks would nearly always keep the last records
	}
	n.disk = old.clone(power, kept, d)
	return old
}

// exit detaches the process from its node.
func (l *process) exit() {
	l.alive, l.n.process = false, nil
	l.n.endTimes = append(l.n.endTimes, l.s.now())
}

func (l *process) end() {
	if !l.closed {
		l.closed = true
		close(l.ended)
	}
}

// shutDown stops the process as SIGTERM does: leadership is handed over, then all is closed.
func (n *node) shutDown() {
	l := n.process
	if l == nil || !l.serving {
		return
	}
	n.s.note(n.name(), "begins a controlled shutdown")
	handed := false
	stop := func() {
		if !handed && l.alive {
			handed = true
			n.s.check.noteTails(l)
			l.end()
		}
	}
	l.s.after(3*sessionTime, &event{owner: n, process: l, what: "hand over", do: stop})
	l.submit(controller.BrokerHeartbeat{ID: n.id, Epoch: l.epoch, WantShutdown: true}, func(any, error) { stop() })
}

// stopped is called when a process has stopped cleanly.
func (l *process) stopped() {
	l.s.note(l.n.name(), "has stopped")
	l.exit()
	old := l.n.disk
	old.abandon()
	l.n.disk = old.clone(false, 100, dice{l.s, streamCrash, l.n.id})
	l.hangUp(true)
	l.s.net.resetHost(l.n.id)
}

// peers sends a process's requests to other nodes (partition.Peers).
type peers struct{ l *process }

type callResult struct {
	value any
	err   error
}

func (p peers) call(ctx context.Context, to int32, lane string, handle func(l *process, reply func(any))) (any, error) {
	return p.callAndNotify(ctx, to, lane, handle, func() {})
}

// callAndNotify calls sent as soon as the request is on its way.
func (p peers) callAndNotify(ctx context.Context, to int32, lane string, handle func(l *process, reply func(any)), sent func()) (any, error) {
	l := p.l
	ch := make(chan callResult, 1)
	l.s.after(0, &event{owner: l.n, process: l, what: "call " + lane, do: func() {
		l.s.call(l.n.id, to, lane, handle, func(v any, err error) {
			l.s.after(0, &event{owner: l.n, process: l, what: "completed " + lane, do: func() { ch <- callResult{v, err} }})
		})
		sent()
	}})
	select {
	case a := <-ch:
		return a.value, a.err
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-l.ended:
		return nil, errNet
	}
}

// Fetch implements partition.Peers.
func (p peers) Fetch(ctx context.Context, to int32, lane int, req *kmsg.FetchRequest, then func(partition.Fetched)) {
	go func() { then(p.fetch(ctx, to, lane, req)) }()
}

func (p peers) fetch(ctx context.Context, to int32, lane int, req *kmsg.FetchRequest) partition.Fetched {
	if p.l.s.node(to) == nil {
		return partition.Fetched{Err: errNet}
	}
	if p.l.s.plan.faults.lateRequests > 0 {
		req = copyFetch(req)
	}
	v, err := p.call(ctx, to, lanes[lane-partition.FetchLane], func(at *process, reply func(any)) { at.fetches.serve(req, reply) })
	if err != nil {
		return partition.Fetched{Err: err}
	}
	return partition.Fetched{Response: v.(*kmsg.FetchResponse)}
}

var lanes = [...]string{"fetch0", "fetch1", "fetch2", "fetch3"}

// Do sends the requests of partitions and of the marker sender to other nodes.
func (p peers) Do(ctx context.Context, to int32, _ int, req kmsg.Request) (kmsg.Response, error) {
	if p.l.s.node(to) == nil {
		return nil, errNet
	}
	var v any
	var err error
	switch req := req.(type) {
	case *kmsg.WriteTxnMarkersRequest:
		v, err = p.callAndNotify(ctx, to, laneMarkers, func(at *process, reply func(any)) { at.writeMarkers(req, reply) }, func() { p.l.markersLeft(to, req) })
	case *kmsg.AddPartitionsToTxnRequest:
		v, err = p.call(ctx, to, laneVerification, func(at *process, reply func(any)) {
			at.addPartitions(req, at.slowly((dice{at.s, streamNet, at.n.id}).between(0, at.s.armed.maxVerificationDelay), reply))
		})
	case *kmsg.InitializeShareGroupStateRequest, *kmsg.ReadShareGroupStateRequest, *kmsg.WriteShareGroupStateRequest,
		*kmsg.ReadShareGroupStateSummaryRequest:
		v, err = p.call(ctx, to, laneShares, func(at *process, reply func(any)) { at.serveShareState(req, reply) })
	case *kmsg.DescribeClusterRequest:
		v, err = p.call(ctx, to, "sync latency", func(at *process, reply func(any)) {
			resp := req.ResponseKind()
			if result, err := at.manager.SyncLatency(); err == nil && !at.older {
				extension.SyncLatency.SetResult(resp, result)
			}
			reply(resp)
		})
	default: // of one partition
		v, err = p.call(ctx, to, "offsets", func(at *process, reply func(any)) { reply(at.listForReplica(req.(*kmsg.ListOffsetsRequest))) })
	}
	if err != nil {
		return nil, err
	}
	return v.(kmsg.Response), nil
}

// listForReplica serves ListOffsets for a follower that is out of range.
func (l *process) listForReplica(req *kmsg.ListOffsetsRequest) *kmsg.ListOffsetsResponse {
	topic, row := req.Topics[0], req.Topics[0].Partitions[0]
	out := kmsg.NewListOffsetsResponseTopicPartition()
	out.ErrorCode = kafkaproto.ErrUnknownTopicOrPartition.Num
	if t, ok := l.image.Topic(topic.Topic); ok {
		p, err := l.manager.Partition(kafkaproto.TopicPartition{Topic: t.ID, Partition: kafkaproto.PartitionID(row.Partition)})
		if err == nil {
			var r partition.ListResult
			r, err = p.ListOffset(partition.ListRequest{
				Timestamp: row.Timestamp, Replica: req.ReplicaID >= 0, CurrentLeaderEpoch: kafkaproto.LeaderEpoch(row.CurrentLeaderEpoch),
			})
			out.Offset = int64(r.Offset)
		}
		out.ErrorCode = kafkaproto.Code(err)
	}
	resp := kmsg.NewPtrListOffsetsResponse()
	resp.Topics = []kmsg.ListOffsetsResponseTopic{{Partitions: []kmsg.ListOffsetsResponseTopicPartition{out}}}
	return resp
}
