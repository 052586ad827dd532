package sim

import (
	"fmt"
	"strings"
	"time"
)

// fault is a kind of fault.
type fault uint8

const (
	faultKill fault = iota
	faultPower
	faultPause
	faultStop
	faultIsolate
	faultCutOneWay
	faultCutPair
	faultSlowLink
	faultDrop
	faultSlowDisk
	faultFullDisk
	faultClockJump
	faultElection
	faultKillAll
	faultMemberDies
	faultMoverDies
	faultMarkers
	faultStable
	faultSlowVerification
	faultKinds
)

var faultNames = [faultKinds]string{
	"kill", "power", "pause", "stop", "isolate", "cut one way", "cut pair", "slow link", "drop", "slow disk", "full disk",
	"clock jump", "election", "kill all", "member dies", "mover dies", "die at markers", "die at a stable offset",
	"slow verification",
}

// faultMix specifies the frequency of each kind of fault, and their total number.
type faultMix struct {
	weight [faultKinds]int
	count  int

	// The faults with random streams of their own (featureDice).
	lateRequests int              // periods in which requests between nodes arrive late
	rejections   int              // periods in which a running node's connections are refused
	rackCuts     int              // power cuts of several racks, under the flush policy `adaptive`
	shrink       *unsyncedShrink  // follows the random faults, unless it is nil
	directories  *directoryFaults // nil: each broker has one log directory, which does not fail
}

func (m faultMix) String() string {
	out := []string{fmt.Sprint(m.count)}
	for f, w := range m.weight {
		if w > 0 {
			out = append(out, fmt.Sprintf("%s*%d", faultNames[f], w))
		}
	}
	return strings.Join(out, " ")
}

func makeFaults(d *planDice, p *plan) (m faultMix) {
	m.count = 5 + d.below(12)
	for f := range m.weight {
		if d.percent(55) {
			m.weight[f] = 1 + d.below(4)
		}
	}
	if m.weight[faultKillAll] > 1 {
		m.weight[faultKillAll] = 1
	}
	if p.policy != always && d.percent(50) {
		m.weight[faultPower] = 0 // so that the promises of the other policies are checked to the end
	}
	m.weight[faultElection]++ // so that there is a kind to choose
	return m
}

// pick chooses a kind by the weights.
func (m *faultMix) pick(d dice) fault {
	sum := 0
	for _, w := range m.weight {
		sum += w
	}
	at := d.below(sum)
	for f, w := range m.weight {
		if at -= w; at < 0 {
			return fault(f)
		}
	}
	return faultElection
}

// scheduleFaults spreads the faults over the run.
func (s *Sim) scheduleFaults(from, until time.Duration) {
	d := dice{s, streamFault, 0}
	for range s.plan.faults.count {
		s.later(d.between(from, until)-s.now(), "fault", func() { s.causeFault(s.plan.faults.pick(d)) })
	}
	for range s.plan.successions {
		s.later(d.between(from, until)-s.now(), "replace a leader", s.replaceAtAcks)
	}
	for range s.plan.moves {
		s.later((dice{s, streamMoves, 0}).between(from, until)-s.now(), "move a partition", s.movePartition)
	}
	for range s.plan.faults.lateRequests {
		s.later((dice{s, streamProxy, 0}).between(from, until)-s.now(), "fault", s.net.proxy.begin)
	}
	for i := 0; s.plan.faults.directories != nil && i < s.plan.faults.directories.random; i++ {
		s.later((dice{s, streamDirectories, 0}).between(from, until)-s.now(), "fault", s.failRandomDirectory)
	}
	for range s.plan.faults.rejections {
		s.later((dice{s, streamRejections, 0}).between(from, until)-s.now(), "fault", s.rejectRandomNode)
	}
	s.scheduleAdaptiveFaults(from, until)
	if s.stranded != nil {
		d := dice{s, streamStranded, 0}
		s.later(d.between(from, until)-s.now(), "fault", func() { s.stranded.strand(randomStranding(d)) })
	}
	if s.plan.powered {
		s.later(d.between(from+(until-from)/3, until)-s.now(), "power failure", func() {
			if d.percent(30) {
				s.powerFailure()
			} else {
				s.armed.atAck = func(*node) { s.powerFailure() }
			}
		})
	}
}

// causeFault begins a fault, and ends it after a while.
func (s *Sim) causeFault(f fault) {
	d := dice{s, streamFault, 1}
	n := s.quorum.members[d.below(len(s.quorum.members))]
	last := d.latency(50*time.Millisecond, 12*time.Second)
	s.check.faults++
	switch f {
	case faultKill, faultPower:
		if d.percent(50) {
			s.armed.atAck = func(n *node) { s.crash(n, f == faultPower, d) }
		} else {
			s.crash(n, f == faultPower, d)
		}
	case faultPause:
		s.pauseFor(n, last)
	case faultStop:
		s.restart(n, d)
	case faultKillAll:
		s.note("fault", "all processes are killed")
		for _, n := range s.quorum.members {
			s.check.crashed(false)
			n.kill(false)
			s.later(d.latency(20*time.Millisecond, 3*time.Second), "restart", n.start)
		}
	case faultIsolate, faultCutOneWay, faultCutPair:
		s.cutFor(f, n, d, last)
	case faultSlowLink, faultDrop, faultSlowDisk, faultFullDisk, faultSlowVerification:
		s.degrade(f, n, d, last)
	case faultClockJump:
		n.jump = d.between(-50*time.Minute, 50*time.Minute)
		s.note("fault", "the wall clock of node %d jumps to %v", n.id, n.jump)
		if n.process != nil {
			n.process.clock.jump.Store(int64(n.jump))
		}
	case faultElection:
		s.note("fault", "the controllers elect")
		s.quorum.forceElection()
	case faultMemberDies:
		if len(s.members) > 0 {
			m := s.members[d.below(len(s.members))]
			m.die(last)
		}
		if len(s.sharers) > 0 {
			s.sharers[d.below(len(s.sharers))].die(last)
		}
	case faultMoverDies:
		if len(s.movers) > 0 {
			s.movers[d.below(len(s.movers))].die(d.percent(60), d)
		}
	case faultMarkers:
		s.armed.atMarkers = func(from, to *node, m *mover) { s.dieAtMarkers(from, to, m, d) }
	case faultStable:
		s.armed.atStable = func(n *node) { s.crash(n, false, d) }
	}
}

// dieAtMarkers kills a node when it has sent the first of a transaction's markers, so that it never sends the others,
// or kills the node that receives them. The mover dies too, so its request is not retried: a lost decision is never
// made again, and the mover's next run aborts the transaction.
func (s *Sim) dieAtMarkers(from, to *node, m *mover, d dice) {
	power := (s.plan.policy == always || s.plan.policy == adaptive) && d.percent(30)
	if d.percent(60) {
		s.crash(from, power, d)
	} else {
		s.later(d.latency(100*time.Microsecond, 20*time.Millisecond), "die at markers", func() { s.crash(to, power, d) })
	}
	if m != nil {
		m.die(d.percent(30), d)
	}
}

// crash kills a process, or cuts its machine's power, and starts it again later. That start may crash too.
func (s *Sim) crash(n *node, power bool, d dice) {
	if n.process != nil && !s.tooManyDown() {
		s.check.crashed(power)
		n.kill(power)
		if d.percent(25) && !n.dedicated {
			crash := randomStartCrash(d)
			crash.power = crash.power && power
			n.startCrashes = append(n.startCrashes, crash)
		}
		s.later(d.latency(20*time.Millisecond, 10*time.Second), "restart", n.start)
	}
}

// tooManyDown reports whether to skip a fault that stops another node, because it would leave no majority. Some such
// faults are not skipped.
func (s *Sim) tooManyDown() bool {
	down := 0
	for _, n := range s.quorum.voters {
		if n.process == nil {
			down++
		}
	}
	return 2*(down+1) >= len(s.quorum.voters) && !(dice{s, streamFault, 2}).percent(30)
}

func (s *Sim) pauseFor(n *node, last time.Duration) {
	if n.process == nil || n.paused {
		return
	}
	s.note("fault", "node %d is paused for %v", n.id, last)
	n.pause()
	n.impair(last)
	l := n.process
	s.later(last, "resume", func() {
		if n.process == l && n.paused {
			s.note("fault", "node %d goes on", n.id)
			n.resume()
		}
	})
}

// restart stops a node cleanly and starts it again.
func (s *Sim) restart(n *node, d dice) {
	if n.process == nil || n.dedicated || s.tooManyDown() {
		return
	}
	n.stopFor(d.between(500*time.Millisecond, 4*time.Second))
}

// stopFor shuts a node down, and starts it after a delay or, if that is later, once it has stopped.
func (n *node) stopFor(delay time.Duration) {
	s, stopping := n.s, n.process
	n.shutDown()
	var again func()
	again = func() {
		if n.process == nil {
			n.start()
			return
		}
		if n.process == stopping {
			s.later(200*time.Millisecond, "restart", again)
		}
	}
	s.later(delay, "restart", again)
}

// cutFor cuts links: all of a node's, with or without those to clients; one direction; or those between two nodes.
func (s *Sim) cutFor(f fault, n *node, d dice, last time.Duration) {
	other := s.quorum.members[d.below(len(s.quorum.members))]
	var links [][2]int32
	switch f {
	case faultIsolate:
		clients := d.percent(50)
		for _, o := range s.quorum.members {
			if o != n {
				links = append(links, [2]int32{n.id, o.id}, [2]int32{o.id, n.id})
			}
		}
		if clients {
			links = append(links, [2]int32{n.id, clientHost}, [2]int32{clientHost, n.id})
		}
		s.note("fault", "node %d is isolated for %v, from clients too: %v", n.id, last, clients)
	case faultCutOneWay:
		links = append(links, [2]int32{n.id, other.id})
		s.note("fault", "nothing gets from node %d to node %d for %v", n.id, other.id, last)
	default:
		links = append(links, [2]int32{n.id, other.id}, [2]int32{other.id, n.id})
		s.note("fault", "nodes %d and %d are cut for %v", n.id, other.id, last)
	}
	for _, l := range links {
		s.net.setCut(l[0], l[1], true)
	}
	s.later(last, "heal", func() {
		for _, l := range links {
			s.net.setCut(l[0], l[1], false)
		}
		s.note("fault", "healed: %v", links)
		s.net.heal()
	})
}

// degrade makes a link or a disk slow, unreliable or full for a while.
func (s *Sim) degrade(f fault, n *node, d dice, last time.Duration) {
	other := int32(d.below(len(s.nodes)))
	amount := d.latency(5*time.Millisecond, 2*time.Second)
	var undo func()
	switch f {
	case faultSlowLink:
		s.note("fault", "the link from node %d to %d is slow by up to %v for %v", n.id, other, amount, last)
		s.net.slow[[2]int32{n.id, other}] = amount
		undo = func() { delete(s.net.slow, [2]int32{n.id, other}) }
	case faultDrop:
		s.net.drop = 20 + d.below(1500)
		s.note("fault", "%d of 10,000 messages break their connection for %v", s.net.drop, last)
		undo = func() { s.net.drop = 0 }
	case faultSlowDisk:
		s.note("fault", "the disk of node %d is slow by up to %v for %v", n.id, amount, last)
		n.disk.setSlow(amount)
		n.impair(last)
		undo = func() { n.disk.setSlow(0) }
	case faultSlowVerification: // the transaction may end before its partition hears that it is open
		s.note("fault", "coordinators take up to %v to verify a transaction, for %v", amount, last)
		s.armed.maxVerificationDelay = amount
		undo = func() { s.armed.maxVerificationDelay = 0 }
	default:
		s.note("fault", "the disk of node %d is full for %v", n.id, last)
		n.disk.setFull(true)
		undo = func() { n.disk.setFull(false) }
	}
	s.later(last, "fault ends", undo)
}

func (d *disk) setSlow(by time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.slow = by
}

func (d *disk) setFull(full bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.full = full
}

// powerFailure cuts the power of all nodes at the same time.
func (s *Sim) powerFailure() {
	s.note("fault", "the power fails everywhere")
	d := dice{s, streamFault, 3}
	for _, n := range s.quorum.members {
		s.check.crashed(true)
		n.kill(true)
	}
	for _, n := range s.quorum.members {
		s.later(d.between(100*time.Millisecond, 3*time.Second), "restart", n.start)
	}
}

// endFaults ends all faults and starts all nodes that are down.
func (s *Sim) endFaults() {
	s.note("fault", "all faults end")
	s.armed = armed{}
	if s.stranded != nil {
		s.stranded.calm = true
	}
	clear(s.net.cut)
	clear(s.net.slow)
	clear(s.net.rejections)
	s.net.drop = 0
	s.net.proxy.end()
	s.net.heal()
	if s.store != nil {
		s.store.calm.Store(true)
	}
	for _, n := range s.quorum.members {
		n.startCrashes = nil
		n.disk.setSlow(0)
		n.disk.setFull(false)
		if n.paused {
			n.resume()
		}
		if n.disk.fails(secondDir + "/") {
			s.check.crashed(false)
			n.kill(false)
		}
		if n.process == nil {
			n.start()
		}
	}
}

// forceElection begins a new term, maybe with the same leader.
func (q *quorum) forceElection() {
	if q.dice().percent(60) {
		q.atFlight = true
		return
	}
	q.electNow()
}

func (q *quorum) electNow() {
	if q.running {
		return
	}
	q.running = true
	q.forced = true
	q.s.later(0, "election", q.elect)
}
