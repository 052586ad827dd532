package sim

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/extension/handover"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/internal/system/pause"
)

// quorum is a model of raft and of package controller/quorum above it: a log of batches, a leader in a term, elections, and
// batches of deposed leaders that are committed late or not at all. The controller's machine in it is the real one.
type quorum struct {
	s      *Sim
	voters []*node
	// members are all nodes: the brokers, then the dedicated controllers.
	members []*node

	image  *controller.Image // committed
	index  uint64            // of the last entry of the log
	log    []committed
	term   uint64
	leader *process      // nil if there is none
	since  time.Duration // when it was elected
	ready  bool          // the leader's machine takes commands

	machine *controller.Machine
	flight  *proposal
	waiting []*command
	held    map[machine.Ticket]*command // their replies wait for handovers
	ticket  machine.Ticket
	timers  map[string]*event
	running bool // an election is on its way
	forced  bool // and takes place though the leader is well
	// atFlight begins an election when the next batch is on its way, which is the worst moment.
	atFlight bool
	deadFor  map[int32]int64 // brokers that were reported as dead, with the epoch of their registration
}

// committed is a batch that took effect.
type committed struct {
	index   uint64
	image   *controller.Image
	changes controller.Changes
}

// command is one that the leader has got; timer stands for one of its own timers.
type command struct {
	cmd   controller.Command
	timer string
	reply func(outcome) // nil for timers
}

// outcome is the reply to a command.
type outcome struct {
	value any
	err   error
	index uint64 // of the batch that it rests on
}

// proposal is a batch of decisions on its way into the log.
type proposal struct {
	term    uint64
	calls   []*command
	replies []machine.Reply
	data    []byte
	sends   []machine.Send
}

var (
	errRetry   = errors.New("it did not happen")
	errUnknown = errors.New("it may have happened")
)

const (
	quorumTick    = 50 * time.Millisecond
	sessionTime   = 3 * time.Second // shorter than the default, so that more faults outlast it
	heartbeatTime = 500 * time.Millisecond
)

// firstControllerID is the id of the first dedicated controller, above those of all brokers.
const firstControllerID = 7

func (q *quorum) init(s *Sim) {
	q.s, q.image = s, controller.NewImage()
	q.timers, q.deadFor = map[string]*event{}, map[int32]int64{}
	q.voters, q.members = s.nodes[1:1+s.plan.nodes], slices.Clone(s.nodes[1:])
	for i := range s.plan.dedicatedControllers() {
		n := &node{id: firstControllerID + int32(i), dedicated: true}
		n.init(s)
		q.members = append(q.members, n)
		q.voters = q.members[len(s.nodes)-1:]
	}
	s.later(0, "quorum", q.tick)
}

func (q *quorum) dice() dice { return dice{q.s, streamQuorum, 0} }

// up reports whether a node currently takes part in Raft.
func up(n *node) bool { return n.process != nil && !n.paused }

// majority reports whether a node reaches more than half of the voters.
func (q *quorum) majority(n *node) bool {
	if !up(n) || !slices.Contains(q.voters, n) {
		return false
	}
	votes := 0
	for _, other := range q.voters {
		if up(other) && q.s.net.joined(n.id, other.id) {
			votes++
		}
	}
	return 2*votes > len(q.voters)
}

// active reports whether there is a leader that can commit.
func (q *quorum) active() bool { return q.leader != nil && q.leader.alive && q.majority(q.leader.n) }

// tick is called regularly. It begins an election if there is no leader, and sends everybody what is committed.
func (q *quorum) tick() {
	if !q.s.stoppedForGood() {
		q.s.later(quorumTick, "quorum", q.tick)
	}
	if !q.active() && !q.running {
		q.running = true
		q.s.later(q.dice().between(100*time.Millisecond, 900*time.Millisecond), "election", q.elect)
	}
	if q.leader == nil || !q.leader.alive {
		return
	}
	for _, n := range q.s.nodes[1:] {
		q.notify(n)
	}
	q.lookForDead()
}

// reaches reports whether the leader's messages get to a node.
func (q *quorum) reaches(n *node) bool {
	return q.leader != nil && q.leader.alive && up(q.leader.n) && up(n) && q.s.net.joined(q.leader.n.id, n.id)
}

// notify informs a node of the leader and the commit index.
func (q *quorum) notify(n *node) {
	if !q.reaches(n) {
		return
	}
	n.process.learnLeader(q.leader.n.id, q.term)
	n.process.receiveBatches()
}

// notifyAll calls notify for every node, each after its own delay.
func (q *quorum) notifyAll() {
	for _, n := range q.s.nodes[1:] {
		q.s.later(q.dice().latency(100*time.Microsecond, 30*time.Millisecond), "notify", func() { q.notify(n) })
	}
}

// elect makes a leader of one of those who can be.
func (q *quorum) elect() {
	forced := q.forced
	q.running, q.forced = false, false
	if !forced && q.active() && q.dice().percent(90) {
		return // it came back in time
	}
	var able []*node
	for _, n := range q.voters {
		if q.majority(n) {
			able = append(able, n)
		}
	}
	if len(able) == 0 {
		return
	}
	q.depose()
	n := able[q.dice().below(len(able))]
	predecessor := q.leader
	q.term += 1 + uint64(q.dice().below(2))
	q.leader = n.process
	if predecessor != nil {
		predecessor.contact = q.s.now()
	}
	q.since = q.s.now()
	q.s.note("quorum", "node %d leads in term %d", n.id, q.term)
	q.notifyAll()
	term := q.term
	q.s.later(q.dice().latency(time.Millisecond, 40*time.Millisecond), "barrier", func() {
		if q.term == term {
			q.takeOver(q.takeOverCommand(predecessor))
		}
	})
}

// depose ends a leadership. The batch on its way is committed before the next leader begins, or lost, or committed in the next term, where it
// must be ignored.
func (q *quorum) depose() {
	r := q.flight
	calls := q.waiting
	q.flight, q.waiting, q.ready, q.machine = nil, nil, false, nil
	for _, e := range q.timers {
		q.s.cancel(e)
	}
	clear(q.timers)
	fail(calls, errRetry)
	q.failHeld()
	if r == nil {
		return
	}
	fail(r.calls, errUnknown)
	switch d := q.dice(); d.below(4) {
	case 0:
		q.s.note("quorum", "the batch in flight in term %d is committed late", r.term)
		q.apply(r.data, r.term)
	case 1, 2:
		q.s.later(d.latency(time.Millisecond, 5*time.Second), "stale entry", func() {
			if err := q.apply(r.data, q.term); err == nil {
				q.s.check.fail("a batch of the controller that was deposed after term %d took effect in term %d", r.term, q.term)
			}
		})
	}
}

func (q *quorum) failHeld() {
	for _, ticket := range slices.Sorted(maps.Keys(q.held)) {
		q.held[ticket].reply(outcome{err: errUnknown})
	}
	q.held = map[machine.Ticket]*command{}
}

func fail(calls []*command, err error) {
	for _, c := range calls {
		if c.reply != nil {
			c.reply(outcome{err: err})
		}
	}
}

// apply puts an entry into the log and carries it out, as controller/quorum's FSM does.
func (q *quorum) apply(data []byte, term uint64) error {
	q.index++
	next, changes, err := q.image.ApplyBatch(q.index, term, data)
	if errors.Is(err, controller.ErrStale) {
		return err
	}
	if err != nil {
		q.s.check.fail("a committed batch can't be applied: %v", err)
		return err
	}
	batch, _ := controller.DecodeBatch(data) // ApplyBatch has read it
	q.s.check.metadata(q.image, next, batch.Events, changes)
	q.image = next
	q.log = append(q.log, committed{q.index, next, changes})
	q.notifyAll()
	return nil
}

// takeOver starts a controller's machine on the committed image.
func (q *quorum) takeOver(c controller.TakeOver) {
	q.failHeld()
	q.machine = controller.NewMachine(q.image, q.s.plan.defaults())
	q.step(controller.Input{Command: c})
	q.ready = true
	if q.image.ClusterID() == "" {
		q.waiting = append([]*command{{cmd: q.s.plan.bootstrapCommand()}}, q.waiting...)
	} else if q.term%3 == 0 { // as after a restart without some voter
		q.waiting = append([]*command{{cmd: controller.TakeOver{SkipEpochs: true}}}, q.waiting...)
	}
	q.decide()
}

// step has the machine decide, and sets its timers on the leader's clock.
func (q *quorum) step(in controller.Input) machine.Result[controller.Event] {
	clock := q.leader.clock
	now, paused := pause.Read(q.leader.watchedClock)
	in.Paused = paused
	res := q.machine.Step(now, in)
	for _, t := range res.Timers {
		if old := q.timers[t.Key]; old != nil {
			q.s.cancel(old)
			delete(q.timers, t.Key)
		}
		if t.At.IsZero() {
			continue
		}
		key, term := t.Key, q.term
		wait := clock.wait(t.At.Sub(now))
		q.timers[key] = q.s.after(wait, &event{owner: q.leader.n, process: q.leader, what: "controller timer", do: func() {
			if q.term == term && q.machine != nil {
				delete(q.timers, key)
				q.push(&command{timer: key})
			}
		}})
	}
	return res
}

func (q *quorum) push(c *command) {
	q.waiting = append(q.waiting, c)
	q.decide()
}

// decide gives all waiting commands to the machine, if no batch is on its way.
func (q *quorum) decide() {
	if q.flight != nil || !q.ready || len(q.waiting) == 0 {
		return
	}
	r, calls := &proposal{term: q.term}, q.waiting
	q.waiting = nil
	base := q.machine.Image()
	var events []controller.Event
	for _, c := range calls {
		q.ticket++
		if c.reply != nil {
			q.held[q.ticket] = c
		}
		res := q.step(controller.Input{Ticket: q.ticket, Command: c.cmd, Timer: c.timer})
		if c.timer != "" {
			q.s.check.sessionsExpired(res.Records)
		}
		q.s.check.moved(q.machine.Image(), c.cmd, res.Records)
		if err := q.machine.Replay(res.Records); err != nil {
			q.s.check.fail("the controller's decision on %T does not fit its own image: %v", c.cmd, err)
			return
		}
		events = append(events, res.Records...)
		r.sends = append(r.sends, res.Sends...)
		for _, reply := range res.Replies {
			if held := q.held[reply.Ticket]; held != nil {
				delete(q.held, reply.Ticket)
				r.calls = append(r.calls, held)
				r.replies = append(r.replies, reply)
			}
		}
	}
	took := q.dice().latency(300*time.Microsecond, 15*time.Millisecond) + 2*q.s.net.latency
	if len(events) == 0 {
		q.send(r)
		q.s.later(took, "verify", func() { q.verified(r, base.LastIndex()) })
		return
	}
	r.data = base.Batch(q.term, events).Encode(nil)
	q.flight = r
	q.s.later(took, "commit", func() { q.commit(r) })
	if q.atFlight {
		q.atFlight = false
		q.electNow()
	}
}

// verified replies to commands that changed nothing. It needs a majority that confirms the leader.
func (q *quorum) verified(r *proposal, index uint64) {
	if !q.active() || q.term != r.term {
		fail(r.calls, errRetry)
		return
	}
	q.noteContacts()
	r.sendReplies(index)
}

func (q *quorum) send(r *proposal) {
	for _, s := range r.sends {
		q.requestHandover(*s.Message.(*handover.Request))
	}
}

func (r *proposal) sendReplies(index uint64) {
	for i, c := range r.calls {
		if c.reply != nil {
			c.reply(outcome{r.replies[i].Value, r.replies[i].Err, index})
		}
	}
}

// commit completes a proposal once a majority has its batch.
func (q *quorum) commit(r *proposal) {
	if q.flight != r {
		return
	}
	if !q.active() {
		q.s.later(20*time.Millisecond, "commit", func() { q.commit(r) })
		return
	}
	q.flight = nil
	if err := q.apply(r.data, q.term); err != nil {
		fail(r.calls, errRetry)
		q.takeOver(controller.TakeOver{})
		return
	}
	q.machine.Committed(q.image)
	q.noteContacts()
	r.sendReplies(q.index)
	q.send(r)
	q.decide()
}

// lookForDead fences brokers whose process looks dead: its connections broke, and new ones get "connection refused".
func (q *quorum) lookForDead() {
	if !q.ready {
		return
	}
	for b := range q.image.Brokers() {
		n := q.s.node(b.ID)
		portClosed := n.process == nil && n.powered && q.s.net.joined(q.leader.n.id, b.ID)
		if b.Fenced || !portClosed && q.s.net.rejections[b.ID] == nil || !up(q.leader.n) || q.deadFor[b.ID] == b.Epoch {
			continue
		}
		q.deadFor[b.ID] = b.Epoch
		q.push(&command{cmd: controller.FenceBroker{ID: b.ID, Epoch: b.Epoch}, reply: func(o outcome) {
			if o.err != nil || n.process != nil { // a running broker is unfenced again in the same epoch
				delete(q.deadFor, b.ID)
			}
		}})
	}
}
