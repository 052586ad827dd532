package quorum

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/disk/diskspace"
	"github.com/streambus/streambus/internal/extension/handover"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/system/pause"
	"github.com/streambus/streambus/kafkaproto"
)

// Limits of the driver's queues, and of one batch.
const (
	maxQueuedCalls = 1024
	maxBatchCalls  = 256
	maxBatchEvents = 10_000 // a batch with this many events accepts no further command
)

// call is one input for the state machine: a command with a waiting caller, or a timer that has fired.
type call struct {
	command controller.Command
	timer   string
	// remote means that the caller does not wait for this node's watchers. A caller on another node waits for its own.
	remote bool
	done   chan outcome    // buffered for one outcome; nil if there is no caller
	ctx    context.Context // once it has ended, the command is not executed; may be nil
	// check runs just before the command is executed, and cancels it with an error. It must not block, and may be nil.
	check func() error
}

// outcome is the result of a call.
type outcome struct {
	value any
	err   error
	index uint64 // of the last batch that the result depends on
}

func (c *call) complete(reply machine.Reply, index uint64) {
	if c.done != nil {
		c.done <- outcome{reply.Value, reply.Err, index}
	}
}

func newCall(c controller.Command) *call { return &call{command: c, done: make(chan outcome, 1)} }

func (c *call) finish(value any, err error) {
	if c.done != nil {
		c.done <- outcome{value: value, err: err}
	}
}

// callBatch is a batch of calls whose events are proposed as one Raft entry. At most one is in flight.
type callBatch struct {
	calls   []*call
	replies []machine.Reply
	events  []controller.Event
	deleted deletionLog
	future  raft.ApplyFuture
	started time.Time
	bytes   int
	slow    <-chan time.Time // fires after slowBatchDelay; nil from then on

	handovers []handover.Request // to send when the batch is committed
}

// driver runs the controller's state machine while this node is the Raft leader, and proposes its events in batches.
// All fields except the channels belong to the goroutine of run.
//
// A batch goes through these steps:
//
//  1. startBatch executes the queued commands in order. It replays each command's events on the machine's own image at
//     once, so the next command sees them although they are not committed yet.
//  2. It proposes all events as one Raft entry, marked with the term and with the index of the image that they were
//     computed from.
//  3. While the entry is in flight, new commands queue up for the next batch. An idle controller thus adds no delay,
//     and a busy one shares each disk sync and round trip among many commands.
//  4. When the entry is committed and applied (fsm.go), finishBatch completes the calls. If it fails, the machine's
//     image contains events that may never be committed, so the driver discards the machine and starts a new one from
//     the committed image.
//
// For example, two clients create topic "a" while entry 7 is in flight. Both commands go into the next batch. The first
// produces the topic's events, and the second sees them and fails with TOPIC_ALREADY_EXISTS. Neither caller gets its
// result until entry 8 is committed, because even the error depends on that entry.
type driver struct {
	q                *Quorum
	machine          *controller.Machine // nil while this node is not the leader
	term             uint64
	leading          bool // the machine accepts commands
	mustProbeMembers bool // this node has just become leader, and must probe the brokers of the other members
	inFlight         *callBatch
	unannounced      bool     // the followers do not know yet that the last batch is committed
	firedTimers      []string // keys of fired timers that wait for the next batch
	timers           map[string]env.Timer
	lastTicket       machine.Ticket
	held             map[machine.Ticket]*call // calls whose replies wait for handovers
	started          time.Time
	heartbeatSeen    bool // a heartbeat has arrived since the driver started

	leadership chan bool             // Raft's notifications that this node has gained or lost the leadership
	barrier    chan succession       // result of awaitBarrier
	finished   chan *callBatch       // a batch that is committed or has failed
	timerKeys  chan string           // keys of timers that fired
	calls      chan *call            // commands
	heartbeats chan *call            // broker heartbeats, which overtake other commands
	observed   chan raft.Observation // the leader may have changed
}

// slowBatchDelay is how long heartbeats wait for the batch in flight. Waiting lets their senders catch up with that
// batch. After the delay, they are handled beside it (decideHeartbeat), so that a slow disk does not expire sessions.
const slowBatchDelay = 200 * time.Millisecond

// readyPoll is how often a node that has just started checks whether it has caught up.
const readyPoll = 5 * time.Millisecond

func newDriver(q *Quorum) *driver {
	return &driver{
		q:          q,
		started:    q.options.Env.Clock.Now(),
		timers:     map[string]env.Timer{},
		leadership: make(chan bool, 16),
		barrier:    make(chan succession, 16),
		finished:   make(chan *callBatch, 1),
		timerKeys:  make(chan string, 16),
		calls:      make(chan *call, maxQueuedCalls),
		heartbeats: make(chan *call, maxQueuedCalls),
		observed:   make(chan raft.Observation, 16),
		held:       map[machine.Ticket]*call{},
	}
}

// run is the driver's event loop. While a batch is in flight, it leaves commands in their queue.
func (d *driver) run() {
	defer d.q.running.Done()
	defer d.stop()
	poll := time.NewTicker(readyPoll)
	defer poll.Stop()
	for {
		if d.q.leader.isReady() {
			poll.Stop()
		}
		calls := d.calls
		heartbeats := d.heartbeats
		var slow <-chan time.Time
		if d.inFlight != nil {
			calls = nil
			if slow = d.inFlight.slow; slow != nil {
				heartbeats = nil
			}
		}
		select {
		case leads := <-d.leadership:
			d.leadershipChanged(leads)
		case s := <-d.barrier:
			d.takeOver(s)
		case r := <-d.finished:
			d.finishBatch(r)
		case key := <-d.timerKeys:
			d.timerFired(key)
		case c := <-calls:
			d.decide(c)
		case c := <-heartbeats:
			d.heartbeatSeen = true
			d.decideHeartbeat(c)
		case <-slow:
			d.inFlight.slow = nil
		case <-d.observed:
		case <-poll.C:
		case <-d.q.closing:
			return
		}
		if d.machine != nil && d.q.divergence.found() {
			d.dropMachine()
		}
		if d.inFlight == nil && d.leading && len(d.firedTimers) > 0 {
			d.decideTimer()
		}
		if d.inFlight == nil && len(d.calls) == 0 {
			d.announceCommit()
		}
		d.q.leader.update(d.leading, d.term)
		if d.mustProbeMembers && d.leading {
			d.mustProbeMembers = false
			// This must follow the update, because the probes act only if this node is known to lead.
			d.q.spawn(d.q.failures.probeMemberBrokers)
		}
	}
}

// wake makes the driver check which node leads.
func (d *driver) wake() {
	select {
	case d.observed <- raft.Observation{}:
	default: // pending observations will wake it
	}
}

// stop fails all pending calls.
func (d *driver) stop() {
	d.dropMachine()
	if d.inFlight != nil {
		d.failCalls(d.inFlight, errClosed)
	}
	for {
		select {
		case c := <-d.calls:
			c.finish(nil, errClosed)
		case c := <-d.heartbeats:
			c.finish(nil, errClosed)
		default:
			return
		}
	}
}

func (d *driver) leadershipChanged(leads bool) {
	d.dropMachine()
	if leads {
		go d.awaitBarrier()
	}
}

// succession is the result of awaitBarrier.
type succession struct {
	term    uint64 // to take over in, or 0 if it was lost
	command controller.TakeOver
}

// awaitBarrier waits until this node has applied every entry that earlier leaders committed, and then triggers
// takeOver. A machine that started earlier would make decisions on outdated metadata.
//
// Raft rejects the barrier during a leadership transfer. If the transfer fails, this node stays the leader without
// another notification, so the barrier must be repeated.
func (d *driver) awaitBarrier() {
	r := d.q.raft.Load()
	err := awaitFuture(r.Barrier(0), d.q.closing)
	for errors.Is(err, raft.ErrLeadershipTransferInProgress) && d.q.stream.pause(stepDownPoll) {
		err = awaitFuture(r.Barrier(0), d.q.closing)
	}
	var term uint64
	if err == nil && r.State() == raft.Leader {
		term = r.CurrentTerm()
	}
	if !d.q.bootstrapper.mayLead(term) || term != 0 && !d.q.divergence.allowsTakeover() {
		term = 0
	}
	s := succession{term: term}
	if term != 0 {
		s.command = d.q.transport.elections.takeOverCommand(term)
	}
	select {
	case d.barrier <- s:
	case <-d.q.closing:
	}
}

// dropMachine discards the state machine and its timers. A batch in flight is still finished.
func (d *driver) dropMachine() {
	d.machine, d.leading, d.mustProbeMembers, d.firedTimers = nil, false, false, nil
	for _, c := range d.held {
		c.finish(nil, errUnknownOutcome)
	}
	clear(d.held)
	for key, t := range d.timers {
		t.Stop()
		delete(d.timers, key)
	}
}

// takeOver makes this node the active controller by starting a state machine on the committed image. If the term has
// been lost again meanwhile, every node ignores the machine's batches (fsm.Apply). In a new cluster, the first batch
// creates the cluster, and after a jump of the term it skips epochs. Commands are accepted only after it is committed.
func (d *driver) takeOver(s succession) {
	if s.term == d.term {
		s.command = controller.TakeOver{} // an earlier machine of this term may have granted leases
	}
	if s.term == 0 || d.inFlight != nil || d.q.divergence.found() {
		return // for a batch in flight, finishBatch repeats the takeover
	}
	d.term = s.term
	defaults := d.q.options.Defaults
	defaults.Handovers = d.q.options.ServeClient != nil // otherwise the nodes have no brokers to ask
	d.machine = controller.NewMachine(d.q.fsm.image.Load(), defaults)
	d.step(controller.Input{Command: s.command})
	d.mustProbeMembers = true
	switch image := d.machine.Image(); {
	case image.ClusterID() == "":
		d.startBatch([]*call{{command: d.q.options.createCluster()}}, false)
	case d.q.transport.votes.termJumpsAfter(image.LastIndex()):
		d.startBatch([]*call{{command: controller.TakeOver{SkipEpochs: true}}}, false)
	default:
		d.leading = true
	}
}

// createCluster returns the command that creates the cluster, with the cluster ID that the operator has set, if any.
func (o *Options) createCluster() controller.Command {
	return controller.CreateCluster{
		Given: o.ClusterID, Users: o.Users, Restored: o.Restored, Imported: o.Imported != nil,
	}.Randomize(o.Env.Rand.Read)
}

// decide starts a batch with a command and any others that are queued. On a full disk it accepts only a heartbeat that
// produces no event, and adds nothing to it.
func (d *driver) decide(first *call) {
	if !d.leading {
		first.finish(nil, errRetry)
		return
	}
	hasSpace := d.hasDiskSpace()
	if !hasSpace && !changesNothing(first.command, d.machine.Image()) {
		first.finish(nil, errDiskFull)
		return
	}
	d.startBatch([]*call{first}, hasSpace)
}

// decideHeartbeat handles a broker heartbeat, even while a batch waits for a slow disk. It can renew the session beside
// that batch only if the heartbeat produces no event whether or not the batch commits. So it checks both the committed
// image and the machine's image, which includes the batch. For example, if the batch fences the broker, the heartbeat
// must not grant it a lease. Such a heartbeat is retried.
func (d *driver) decideHeartbeat(c *call) {
	if d.inFlight == nil {
		d.decide(c)
		return
	}
	committed := d.q.fsm.image.Load()
	if !d.leading || !changesNothing(c.command, committed) || !changesNothing(c.command, d.machine.Image()) {
		c.finish(nil, errRetry)
		return
	}
	b := &callBatch{}
	d.addCall(b, c)
	d.completeCalls(b, committed.LastIndex())
}

// changesNothing reports whether c is a routine heartbeat of an unfenced broker, which produces no event. The driver
// accepts it even on a full disk. Otherwise brokers would lose their leaderships, although clients can still read from
// them.
func changesNothing(c controller.Command, image *controller.Image) bool {
	h, ok := c.(controller.BrokerHeartbeat)
	if !ok || h.WantFenced || h.WantShutdown {
		return false
	}
	b, known := image.Broker(h.ID)
	return known && !b.Fenced
}

// decideTimer starts a batch with the timers that have fired.
func (d *driver) decideTimer() {
	calls := make([]*call, len(d.firedTimers))
	for i, key := range d.firedTimers {
		delete(d.timers, key)
		calls[i] = &call{timer: key}
	}
	d.firedTimers = nil
	d.startBatch(calls, d.leading)
}

// startBatch executes calls as one batch and proposes its events to Raft. If drainQueues is set, it also adds queued
// heartbeats and commands, up to the limits. Each command sees the changes of those before it in the batch. A batch
// without events needs no Raft entry.
func (d *driver) startBatch(calls []*call, drainQueues bool) {
	b := &callBatch{started: d.q.options.Env.Clock.Now()}
	base := d.machine.Image()
	// Heartbeats come first, so that a session timer in calls cannot fence a broker whose heartbeat is already queued.
	for drainQueues && len(d.heartbeats) > 0 && len(b.calls) < maxQueuedCalls {
		d.addCall(b, <-d.heartbeats)
	}
	for _, c := range calls {
		d.addCall(b, c)
	}
	for drainQueues && len(b.calls) < maxBatchCalls && len(b.events) < maxBatchEvents {
		select {
		case c := <-d.calls:
			d.addCall(b, c)
		default:
			drainQueues = false
		}
	}
	if len(b.events) == 0 {
		d.announceCommit()
		d.completeCalls(b, base.LastIndex())
		return
	}
	d.unannounced = false
	data := base.Batch(d.term, b.events).Encode(nil)
	b.bytes = len(data)
	b.future = d.q.raft.Load().Apply(data, 0)
	b.slow = time.After(slowBatchDelay)
	d.inFlight = b
	go func() {
		_ = awaitFuture(b.future, d.q.closing) // finishBatch checks the error
		select {
		case d.finished <- b:
		case <-d.q.closing:
		}
	}()
}

// addCall executes a call on the state machine, and adds its events and its reply to a batch.
func (d *driver) addCall(b *callBatch, c *call) {
	if c.ctx != nil && c.ctx.Err() != nil {
		c.finish(nil, errTimeout(c.ctx.Err()))
		return
	}
	if c.check != nil {
		if err := c.check(); err != nil {
			c.finish(nil, err)
			return
		}
	}
	d.lastTicket++
	result := d.step(controller.Input{Ticket: d.lastTicket, Command: c.command, Timer: c.timer})
	if c.command != nil {
		d.held[d.lastTicket] = c
	}
	err := d.machine.Replay(result.Records)
	if err == nil {
		b.events = append(b.events, result.Records...)
		b.deleted.add(result.Notes, c, d.q.options.NodeID)
	} else { // events that do not fit the machine's own image are a bug, and are dropped
		d.q.options.Logger.Error("controller: cannot apply its own events", "error", err)
	}
	for _, reply := range result.Replies {
		if err != nil {
			reply = machine.Reply{Ticket: reply.Ticket, Err: err}
		}
		b.calls = append(b.calls, d.held[reply.Ticket])
		b.replies = append(b.replies, reply)
		delete(d.held, reply.Ticket)
	}
	for _, send := range result.Sends {
		b.handovers = append(b.handovers, *send.Message.(*handover.Request))
	}
}

func (d *driver) step(in controller.Input) machine.Result[controller.Event] {
	now, paused := pause.Read(d.q.options.Env.Clock)
	in.Paused = paused
	result := d.machine.Step(now, in)
	for _, t := range result.Timers {
		d.setTimer(t, now)
	}
	return result
}

// timerFired queues a timer for the state machine, or postpones it once at startup.
//
// A sole voter leads as soon as it has started, before the brokers have any connection to it. On a slow network,
// connecting takes them a whole session timeout. So if no broker has sent a heartbeat when the first sessions end, the
// driver extends them. That delays no failover, because there is no broker to fail over to.
func (d *driver) timerFired(key string) {
	now := d.q.options.Env.Clock.Now()
	session := d.q.options.Defaults.Session()
	sessionsEnd := d.started.Add(session)
	extendedEnd := sessionsEnd.Add(session * 2 / 5)
	if d.leading && !d.heartbeatSeen && !now.Before(sessionsEnd) && now.Before(extendedEnd) {
		d.setTimer(machine.Timer{Key: key, At: extendedEnd}, now)
		return
	}
	d.firedTimers = append(d.firedTimers, key)
}

func (d *driver) setTimer(t machine.Timer, now time.Time) {
	if old := d.timers[t.Key]; old != nil {
		old.Stop()
		delete(d.timers, t.Key)
	}
	if t.At.IsZero() {
		return
	}
	d.timers[t.Key] = d.q.options.Env.Clock.AfterFunc(t.At.Sub(now), func() {
		select {
		case d.timerKeys <- t.Key:
		case <-d.q.closing:
		}
	})
}

// finishBatch handles the result of the batch in flight. If the leadership has changed meanwhile, the machine is gone,
// but a committed batch still completes its calls.
func (d *driver) finishBatch(b *callBatch) {
	d.inFlight = nil
	err := b.future.Error()
	if err == nil {
		if stale, ok := b.future.Response().(error); ok {
			err = stale
		}
	}
	if err != nil {
		d.batchFailed(b, err)
		return
	}
	d.reportCommit(b)
	b.deleted.write(d.q.options.Logger, nil)
	d.unannounced = true
	if d.machine == nil {
		d.completeCalls(b, b.future.Index())
		d.restartIfLeading()
		return
	}
	d.machine.Committed(d.q.fsm.image.Load())
	d.leading = true // already set, unless this was the batch of takeOver
	d.completeCalls(b, b.future.Index())
}

// announceCommit notifies the followers at once that the last batch is committed. Raft itself sends the commit index
// with the next entry, or up to twice commitTimeout later. So if no further entry is about to follow, announceCommit
// appends an empty one.
func (d *driver) announceCommit() {
	if !d.unannounced {
		return
	}
	d.unannounced = false
	members := d.q.raft.Load().GetConfiguration()
	if members.Error() == nil && len(members.Configuration().Servers) > 1 {
		d.q.raft.Load().Barrier(0)
	}
}

// batchFailed ends a batch that was not committed, or whose outcome is unknown. The machine's image contains its
// events, so a new machine is needed if this node still leads.
func (d *driver) batchFailed(b *callBatch, err error) {
	if f := d.q.options.Events.BatchFailed; f != nil {
		f(err)
	}
	d.failCalls(b, errorForCallers(err))
	d.dropMachine()
	d.restartIfLeading()
}

// restartIfLeading starts a new machine if this node is still the Raft leader.
func (d *driver) restartIfLeading() {
	if d.q.raft.Load().State() == raft.Leader {
		go d.awaitBarrier()
	}
}

// errorForCallers maps the error of a failed batch to the error for its calls. It returns errRetry only if the batch
// has certainly had no effect.
func errorForCallers(err error) error {
	switch {
	case errors.Is(err, controller.ErrStale), errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrEnqueueTimeout),
		errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return errRetry
	case errors.Is(err, raft.ErrRaftShutdown):
		return errClosed
	case env.IsNoSpace(err):
		return errDiskFull
	}
	return errUnknownOutcome
}

func (d *driver) failCalls(b *callBatch, err error) {
	b.deleted.write(d.q.options.Logger, err)
	for _, c := range b.calls {
		c.finish(nil, err)
	}
}

// completeCalls sends the replies of a batch, which depend on the metadata up to index. Local callers get them once the
// watchers have seen that index, and remote callers at once.
//
// A batch without events did not go through Raft, so nothing has proved that this node still leads. It must confirm
// that first: an acknowledged heartbeat gives the broker a lease, and a deposed controller could otherwise renew the
// lease of a broker that its successor is about to fence.
func (d *driver) completeCalls(b *callBatch, index uint64) {
	if m := d.machine; m != nil {
		for _, req := range b.handovers {
			d.q.spawn(func() { d.requestHandover(m, req) })
		}
	}
	if len(b.calls) == 0 {
		return
	}
	confirm := d.q.confirmations.awaitShared
	if image := d.q.fsm.image.Load(); slices.ContainsFunc(b.calls, func(c *call) bool { return !changesNothing(c.command, image) }) {
		confirm = d.q.confirmations.confirmLeadership // a client may be waiting
	}
	d.q.spawn(func() {
		if len(b.events) == 0 && !confirm() {
			d.failCalls(b, errRetry)
			return
		}
		for i, c := range b.calls {
			if c.remote {
				c.complete(b.replies[i], index)
			}
		}
		err := d.q.feed.wait(context.Background(), index)
		for i, c := range b.calls {
			switch {
			case c.remote:
			case err != nil:
				c.finish(nil, err)
			default:
				c.complete(b.replies[i], index)
			}
		}
	})
}

// reportCommit reports a committed batch to Events.BatchCommitted.
func (d *driver) reportCommit(b *callBatch) {
	if f := d.q.options.Events.BatchCommitted; f != nil {
		f(len(b.events), b.bytes, d.q.options.Env.Clock.Now().Sub(b.started))
	}
}

// hasDiskSpace reports whether there is enough free space for another batch. The driver checks it before it accepts
// commands, because Raft's writes block on a full disk, and the leader would then lose its leadership.
func (d *driver) hasDiskSpace() bool {
	if d.q.fs.full() {
		return false
	}
	space, err := d.q.options.Space.Measure(d.q.options.Dir)
	return err != nil || space.Admits(diskspace.Essential, 0)
}

// errTimeout returns the error for a caller whose context has ended. Its command may have been executed, and may still be
// committed.
func errTimeout(cause error) error {
	return kafkaproto.ErrRequestTimedOut.With("timed out waiting for the controller: %w", cause)
}
