package quorum

import (
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Limits of one round of decisions, and of the commands that wait for one.
const (
	maxWaiting    = 1024
	maxRoundCalls = 256
	maxRoundEvent = 10_000 // no further command once a round has so many events
)

// call is a command that the driver has to decide, or a timer that fired, for which nobody waits.
type call struct {
	command controller.Command
	timer   string
	remote  bool         // another node sent it, and waits for its own watchers instead of this node's
	done    chan outcome // has room for one outcome
}

type outcome struct {
	value any
	err   error
	index uint64 // of the batch that the answer rests on
}

func (c *call) answer(reply machine.Reply, index uint64) {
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

// round is one batch of decisions: one raft entry. There is never more than one in flight.
type round struct {
	calls   []*call
	replies []machine.Reply
	events  []controller.Event
	future  raft.ApplyFuture
	started time.Time
	bytes   int
	slow    <-chan time.Time // fires after slowRound; nil from then on
}

// driver runs the machine while this node leads. All its fields but confirmations belong to the goroutine of run.
type driver struct {
	q           *Quorum
	machine     *controller.Machine // nil while this node doesn't lead
	term        uint64
	leading     bool // the machine takes commands
	checkVoters bool // this node has just become leader, and must probe the voters
	inFlight    *round
	unannounced bool     // the followers have not been told yet that the last round is committed
	firedTimers []string // timers that fired while a round was in flight
	timers      map[string]env.Timer
	started     time.Time
	heardBroker bool // a heartbeat has arrived since started

	leadership chan bool             // from raft
	barrier    chan uint64           // term of a leadership whose log is applied here; 0 if it was lost
	finished   chan *round           // a round that is committed or has failed
	timerKeys  chan string           // keys of timers that fired
	calls      chan *call            // commands
	heartbeats chan *call            // broker heartbeats, which overtake other commands
	observed   chan raft.Observation // the leader may have changed

	confirmations confirmations
}

// slowRound is how long heartbeats wait for the round in flight. Waiting lets their senders catch up with that round.
const slowRound = 200 * time.Millisecond

// readyPoll is how often a node that has just started checks whether it has caught up.
const readyPoll = 5 * time.Millisecond

func newDriver(q *Quorum) *driver {
	return &driver{
		q:          q,
		started:    q.options.Env.Clock.Now(),
		timers:     map[string]env.Timer{},
		leadership: make(chan bool, 16),
		barrier:    make(chan uint64, 16),
		finished:   make(chan *round, 1),
		timerKeys:  make(chan string, 16),
		calls:      make(chan *call, maxWaiting),
		heartbeats: make(chan *call, maxWaiting),
		observed:   make(chan raft.Observation, 16),
	}
}

func (d *driver) run() {
	defer d.q.running.Done()
	defer d.stop()
	poll := time.NewTicker(readyPoll)
	defer poll.Stop()
	for {
		if d.q.isReady() {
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
		case term := <-d.barrier:
			d.takeOver(term)
		case r := <-d.finished:
			d.finishRound(r)
		case key := <-d.timerKeys:
			d.timerFired(key)
		case c := <-calls:
			d.decide(c)
		case c := <-heartbeats:
			d.heardBroker = true
			d.decideHeartbeat(c)
		case <-slow:
			d.inFlight.slow = nil
		case <-d.observed:
		case <-poll.C:
		case <-d.q.closing:
			return
		}
		if d.inFlight == nil && d.leading && len(d.firedTimers) > 0 {
			d.decideTimer()
		}
		if d.inFlight == nil && len(d.calls) == 0 {
			d.announceCommit()
		}
		d.q.updateLeader(d.leading, d.term)
		if d.checkVoters && d.leading {
			d.checkVoters = false
			d.q.spawn(d.q.checkVoterProcesses) // not before it is known that this node leads: it acts only then
		}
	}
}

// wake makes the driver check who leads.
func (d *driver) wake() {
	select {
	case d.observed <- raft.Observation{}:
	default: // it has other observations to wake up for
	}
}

// stop ends all calls that wait with an error.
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

// awaitBarrier waits until everything that earlier leaders committed is applied here. The machine must not decide anything before.
func (d *driver) awaitBarrier() {
	var term uint64
	if awaitFuture(d.q.raft.Load().Barrier(0), d.q.closing) == nil && d.q.raft.Load().State() == raft.Leader {
		term = d.q.raft.Load().CurrentTerm()
	}
	if !d.q.founding.mayLead(term) {
		term = 0
	}
	select {
	case d.barrier <- term:
	case <-d.q.closing:
	}
}

// dropMachine stops deciding: it drops the machine and its timers. A round in flight is still finished.
func (d *driver) dropMachine() {
	d.machine, d.leading, d.checkVoters, d.firedTimers = nil, false, false, nil
	for key, t := range d.timers {
		t.Stop()
		delete(d.timers, key)
	}
}

// takeOver starts a machine on the image that is applied here. If a term was lost again meanwhile, what it decides is
// ignored by every node.
func (d *driver) takeOver(term uint64) {
	if term == 0 || d.inFlight != nil {
		return // a round in flight takes over when it has landed
	}
	d.term = term
	d.machine = controller.NewMachine(d.q.fsm.image.Load(), d.q.options.Defaults)
	d.step(controller.Input{Command: controller.TakeOver{}})
	d.checkVoters = true
	if d.machine.Image().ClusterID() != "" {
		d.leading = true
		return
	}
	d.startRound([]*call{{command: d.q.options.createCluster()}}, false)
}

// createCluster returns the command that creates the cluster, with the id that the operator has set, if any.
func (o *Options) createCluster() controller.Command {
	return controller.CreateCluster{
		Given: o.ClusterID, Users: o.Users, Restored: o.Restored, Imported: o.Imported != nil,
	}.Randomize(o.Env.Rand.Read)
}

// decide starts a round with a command and the others that wait.
func (d *driver) decide(first *call) {
	if !d.leading {
		first.finish(nil, errRetry)
		return
	}
	room := d.q.hasDiskSpace()
	if !room && !changesNothing(first.command, d.machine.Image()) {
		first.finish(nil, errFull)
		return
	}
	d.startRound([]*call{first}, room)
}

// decideHeartbeat also renews sessions while a round waits for a slow disk. That is safe if the heartbeat produces no event whether or
// not the round commits. Other heartbeats are retried.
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
	r := &round{}
	d.addCall(r, c)
	d.answerCalls(r, committed.LastIndex())
}

// changesNothing returns true for the heartbeat of an unfenced broker. The driver also accepts it on a full disk: otherwise brokers would
// lose their leaderships, although clients can still read from them.
func changesNothing(c controller.Command, image *controller.Image) bool {
	h, ok := c.(controller.BrokerHeartbeat)
	if !ok || h.WantFenced || h.WantShutdown {
		return false
	}
	b, known := image.Broker(h.ID)
	return known && !b.Fenced
}

func (d *driver) decideTimer() {
	calls := make([]*call, len(d.firedTimers))
	for i, key := range d.firedTimers {
		delete(d.timers, key)
		calls[i] = &call{timer: key}
	}
	d.firedTimers = nil
	d.startRound(calls, d.leading)
}

// startRound decides calls as one round and proposes its events to raft. With more, it adds further calls that wait. Each command sees the
// changes of those before it in the round.
func (d *driver) startRound(calls []*call, more bool) {
	r := &round{started: d.q.options.Env.Clock.Now()}
	base := d.machine.Image()
	for more && len(d.heartbeats) > 0 && len(r.calls) < maxWaiting { // before a session timer can fence their senders
		d.addCall(r, <-d.heartbeats)
	}
	for _, c := range calls {
		d.addCall(r, c)
	}
	for more && len(r.calls) < maxRoundCalls && len(r.events) < maxRoundEvent {
		select {
		case c := <-d.calls:
			d.addCall(r, c)
		default:
			more = false
		}
	}
	if len(r.events) == 0 {
		d.announceCommit()
		d.answerCalls(r, base.LastIndex())
		return
	}
	d.unannounced = false
	data := base.Batch(d.term, r.events).Encode(nil)
	r.bytes = len(data)
	r.future = d.q.raft.Load().Apply(data, 0)
	r.slow = time.After(slowRound)
	d.inFlight = r
	go func() {
		_ = awaitFuture(r.future, d.q.closing) // finishRound looks at the error
		select {
		case d.finished <- r:
		case <-d.q.closing:
		}
	}()
}

func (d *driver) addCall(r *round, c *call) {
	result := d.step(controller.Input{Ticket: machine.Ticket(len(r.calls)), Command: c.command, Timer: c.timer})
	if err := d.machine.Replay(result.Records); err != nil {
		c.finish(nil, err) // a decision that can't be applied to its own image is a bug; it is dropped
		d.q.options.Logger.Error("controller: cannot apply its own events", "error", err)
		return
	}
	r.calls = append(r.calls, c)
	r.events = append(r.events, result.Records...)
	if len(result.Replies) == 0 {
		result.Replies = make([]machine.Reply, 1)
	}
	r.replies = append(r.replies, result.Replies[0])
}

func (d *driver) step(in controller.Input) machine.Result[controller.Event] {
	now := d.q.options.Env.Clock.Now()
	result := d.machine.Step(now, in)
	for _, t := range result.Timers {
		d.setTimer(t, now)
	}
	return result
}

// timerFired queues a timer for the machine. A sole voter leads as soon as it has started, before the brokers have any connection to it.
// On a slow network, connecting takes them a whole session. So if none has been heard from, their first sessions last longer, which delays
// no failover: there is no broker to fail over to. The extension is below half a session, which the machine would take for a pause.
func (d *driver) timerFired(key string) {
	now := d.q.options.Env.Clock.Now()
	session := d.q.options.Defaults.Session()
	sessionsEnd := d.started.Add(session)
	extendedEnd := sessionsEnd.Add(session * 2 / 5)
	if d.leading && !d.heardBroker && !now.Before(sessionsEnd) && now.Before(extendedEnd) {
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

// finishRound handles the result of the round in flight.
func (d *driver) finishRound(r *round) {
	d.inFlight = nil
	err := r.future.Error()
	if err == nil {
		if stale, ok := r.future.Response().(error); ok {
			err = stale
		}
	}
	if err != nil {
		d.roundFailed(r, err)
		return
	}
	d.q.committed(r)
	d.unannounced = true
	if d.machine == nil {
		d.answerCalls(r, r.future.Index())
		d.restartIfLeading()
		return
	}
	d.machine.Committed(d.q.fsm.image.Load())
	d.leading = true
	d.answerCalls(r, r.future.Index())
}

// announceCommit tells the followers at once that the last round is committed. raft itself tells them with the next entry, or up to twice
// commitTimeout later. So if no further entry is about to come, announceCommit appends an empty one.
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

// roundFailed ends a round that was not committed. The machine's image contains its events, so a new machine is needed if this node still
// leads.
func (d *driver) roundFailed(r *round, err error) {
	if f := d.q.options.Events.BatchFailed; f != nil {
		f(err)
	}
	d.failCalls(r, errorForCallers(err))
	d.dropMachine()
	d.restartIfLeading()
}

// restartIfLeading starts a new machine if raft says that this node leads.
func (d *driver) restartIfLeading() {
	if d.q.raft.Load().State() == raft.Leader {
		go d.awaitBarrier()
	}
}

// errorForCallers returns the error for the calls of a batch that failed: errRetry if the batch is certainly not in the log.
func errorForCallers(err error) error {
	switch {
	case errors.Is(err, controller.ErrStale), errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrEnqueueTimeout),
		errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return errRetry
	case errors.Is(err, raft.ErrRaftShutdown):
		return errClosed
	case errors.Is(err, syscall.ENOSPC):
		return errFull
	}
	return errUnknown
}

func (d *driver) failCalls(r *round, err error) {
	for _, c := range r.calls {
		c.finish(nil, err)
	}
}

// answerCalls sends a round's answers once the watchers have seen the image that they rest on. A round without events was not committed by
// raft, so this node first confirms that it still leads: an answered heartbeat gives the broker a lease.
func (d *driver) answerCalls(r *round, index uint64) {
	d.q.spawn(func() {
		if len(r.events) == 0 && !d.confirmations.await(d.q) {
			d.failCalls(r, errRetry)
			return
		}
		for i, c := range r.calls {
			if c.remote {
				c.answer(r.replies[i], index)
			}
		}
		err := d.q.feed.wait(context.Background(), index)
		for i, c := range r.calls {
			switch {
			case c.remote:
			case err != nil:
				c.finish(nil, err)
			default:
				c.answer(r.replies[i], index)
			}
		}
	})
}

// errTimeout returns the error for a caller whose time has run out. Its command may still be carried out.
func errTimeout(cause error) error {
	return kafkaproto.ErrRequestTimedOut.With("timed out waiting for the controller: %w", cause)
}
