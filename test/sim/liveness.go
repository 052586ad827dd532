package sim

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// The liveness phase checks that the cluster keeps serving while faults stay in place (outage.go).
//
// What the cluster owes follows from the simulator's own knowledge of which processes run and which links work, and never from the kind of
// outage or from the product's opinion. The cluster gets adaptTime, and must then meet every obligation throughout steadyTime. A single
// success would prove too little: a lease expires only after a while, and an ISR that flaps is right half of the time.
//
//   - A broker that reaches the active controller is active.
//   - A partition has a leader that the controller hears from, if enough complete replicas are available (check_elections.go).
//   - The ISR of a leader that reaches the controller has the replicas that can fetch from it, and none that cannot.
//   - A leader serves all its requests if it reaches the controller, or if its ISR follows it. Writes also need min.insync.replicas.
//   - Writes do not wait for a slow disk that the ISR can spare.
//   - If all partitions of the movers are served, each mover ends a transaction.
//   - A leader that hears from neither the controller nor a follower responds to every request with an error, within isolationTime.

const (
	// adaptTime covers the longest chain: a one-way partition breaks its connections, and a follower falls behind. A session
	// timeout comes on top.
	adaptTime = breakMax + slowLag
	// slowDiskTime is the additional time to distinguish a slow disk from a short delay.
	slowDiskTime = 10 * time.Second
	// steadyTime is longer than a lease, and than the interval between two ISR checks.
	steadyTime = 8 * time.Second
	// responseTime is how long a service may be without a successful probe, not counting the network's latency.
	responseTime = 3 * time.Second
	// transactionTime is how long a mover may take for a transaction, with retries after stale metadata.
	transactionTime = time.Minute
	probeInterval   = 700 * time.Millisecond
)

// liveness has the state of these checks.
type liveness struct {
	s      *Sim
	prober prober
	steady bool // the time to adapt is over
	// commonFailure is when all brokers lost power while they were in sync; 0 if they have not.
	commonFailure time.Duration

	served        map[partitionService]time.Duration // when a probe last succeeded, or the service was last not owed
	lastError     map[partitionService]error
	attachedSince map[*process]time.Duration
	isolatedSince map[partitionLeader]time.Duration
}

type partitionService struct {
	id      kafkaproto.TopicPartition
	service service
}

type partitionLeader struct {
	id     kafkaproto.TopicPartition
	leader *process
}

// start begins to probe.
func (v *liveness) start() {
	s := v.s
	v.served = map[partitionService]time.Duration{}
	v.lastError = map[partitionService]error{}
	v.attachedSince = map[*process]time.Duration{}
	v.isolatedSince = map[partitionLeader]time.Duration{}
	v.prober.init(s, v.probed)
	s.check.live = v
	for _, id := range s.check.all() {
		if h := s.check.part(id); h.complete == nil { // it has not changed since its creation
			h.complete.update(s, registrations(s.quorum.image), s.known(id))
		}
	}
	v.tick()
}

func (v *liveness) stop() { v.s.check.live = nil }

// check lets the cluster adapt to the faults that are in place, and then checks its obligations.
func (v *liveness) check() {
	s := v.s
	wait := adaptTime + s.plan.session() + 10*s.net.latency
	if s.plan.outage.syncDelay > 0 {
		wait += slowDiskTime
	}
	s.runUntil(s.now()+wait, nil)
	s.note("check", "the cluster has had %v to adapt", wait)
	v.steady = true
	ended := len(s.check.txns.all)
	s.runUntil(s.now()+steadyTime+10*s.net.latency, nil)
	if !s.runUntil(s.now()+transactionTime, s.nowAndThen(func() bool { return v.stuckMover(ended) == nil })) && !s.check.failed() {
		s.check.fail("liveness: %s has ended no transaction in %v, although all its partitions are served", v.stuckMover(ended).id, transactionTime)
	}
	v.steady = false
}

// electUnclean follows the manual's remedy for the partitions that have no leader, but an available replica. Each must get a leader.
func (v *liveness) electUnclean() {
	s := v.s
	offline := func() []kafkaproto.TopicPartition {
		return slices.DeleteFunc(s.check.all(), func(id kafkaproto.TopicPartition) bool {
			p := s.known(id)
			return p.Leader != controller.NoLeader || !slices.ContainsFunc(p.Replicas, func(r int32) bool { return v.attached(s.node(r)) })
		})
	}
	ids := offline()
	if len(ids) == 0 || s.check.failed() {
		return
	}
	for _, id := range ids {
		s.check.part(id).forced = true
	}
	s.note("operator", "requests an unclean election of %d partitions", len(ids))
	for end := s.now() + sessionTime; len(offline()) > 0 && s.now() < end && !s.check.failed(); { // the election may wait for reports
		s.quorum.push(&command{cmd: controller.ElectLeaders{Unclean: true}})
		s.runUntil(s.now()+probeInterval+2*s.net.latency, nil)
	}
	if len(offline()) > 0 && !s.check.failed() {
		s.check.fail("liveness: %s has no leader after an unclean election, although a replica is available", s.name(offline()[0]))
	}
	for _, id := range ids {
		s.check.part(id).forced = false
	}
}

func (v *liveness) tick() {
	s := v.s
	if s.check.live != v {
		return
	}
	s.later(probeInterval, "liveness", v.tick)
	for _, n := range s.nodes[1:] {
		v.checkBroker(n)
	}
	for _, id := range s.check.all() {
		v.trackIsolation(id)
		v.checkPartition(id, s.known(id))
	}
	for _, p := range v.prober.inFlight {
		if v.isolatedFor(p) > v.isolationTime() && s.now()-p.sent > responseTime {
			v.fail(p.id, "node %d has been isolated for %v, and its %s has waited for %v", p.to.n.id, v.isolatedFor(p), p.service, s.now()-p.sent)
		}
	}
	v.prober.probeAll()
}

func (v *liveness) fail(id kafkaproto.TopicPartition, format string, args ...any) {
	p := v.s.known(id)
	if p == nil {
		return // its topic was deleted
	}
	v.s.check.fail("liveness: %s (leader %d, replicas %v, ISR %v, ELR %v): %s", v.s.name(id), p.Leader, p.Replicas, p.ISR, p.ELR, fmt.Sprintf(format, args...))
}

// running reports whether the node's broker handles requests.
func (n *node) running() bool { return up(n) && n.process.serving && !n.process.closed }

func (n *node) slow() bool { return n.syncDelay.Load() > 0 }

// attached reports whether a broker runs, and it and an active controller reach each other.
func (v *liveness) attached(n *node) bool {
	return n.running() && v.s.quorum.active() && v.s.quorum.reaches(n)
}

// heard reports whether a broker's heartbeats reach an active controller.
func (v *liveness) heard(n *node) bool {
	return up(n) && v.s.quorum.active() && v.s.net.delivers(n.id, v.s.quorum.leader.n.id)
}

func (v *liveness) canFetch(follower, leader *node) bool {
	return follower.running() && v.s.net.connects(follower.id, leader.id)
}

// current reports whether a broker runs and knows the committed state of a partition.
func current(n *node, id kafkaproto.TopicPartition, p *controller.Partition) bool {
	if !n.running() {
		return false
	}
	known, ok := n.process.image.Partition(id)
	return ok && known.PartitionEpoch == p.PartitionEpoch
}

func (v *liveness) checkBroker(n *node) {
	s := v.s
	if !v.attached(n) {
		delete(v.attachedSince, n.process)
	} else if _, ok := v.attachedSince[n.process]; !ok {
		v.attachedSince[n.process] = s.now()
	}
	if v.steady && !n.lost && !n.slow() && s.quorum.active() && s.quorum.reaches(n) && !(n.running() && s.quorum.image.Active(n.id)) {
		s.check.fail("liveness: node %d reaches the active controller, but does not serve", n.id)
	}
}

func (v *liveness) checkPartition(id kafkaproto.TopicPartition, p *controller.Partition) {
	s := v.s
	for _, service := range v.prober.services(id) {
		key := partitionService{id, service}
		if !v.steady || !v.owes(id, p, service) {
			v.served[key] = s.now()
		} else if idle := s.now() - v.served[key]; idle > v.maxIdle(id, p, service) {
			v.fail(id, "no %s has succeeded for %v; last error: %v", service, idle, v.lastError[key])
		}
	}
	if !v.steady || !s.quorum.active() {
		return
	}
	switch leader := s.node(p.Leader); {
	case leader == nil && v.owesLeader(id, p):
		v.fail(id, "no leader is elected, although enough of the complete replicas %v are available", s.check.part(id).complete)
	case leader != nil && !v.heard(leader):
		v.fail(id, "the controller does not hear from the leader, and has not replaced it")
	case leader != nil && v.attached(leader):
		v.checkISR(id, p, leader)
	}
}

func (v *liveness) checkISR(id kafkaproto.TopicPartition, p *controller.Partition, leader *node) {
	written := v.s.check.part(id).ours // as in Kafka, a follower of an idle partition stays in sync without fetching
	for _, r := range p.Replicas {
		n, member := v.s.node(r), slices.Contains(p.ISR, r)
		switch {
		case !member && written && !slices.Contains(p.ELR, r) && slices.Contains(p.Protectors, r) && v.count(p, (*node).slow) == 0:
			v.fail(id, "node %d has left the ISR, and is still a protector", r)
		case member && written && !v.canFetch(n, leader):
			v.fail(id, "node %d cannot fetch from the leader, and is in the ISR", r)
		case !member && v.canFetch(n, leader) && v.attached(n) && !n.slow():
			v.fail(id, "node %d can fetch from the leader, and is not in the ISR", r)
		}
	}
}

// changed is called for each change of a partition, because a replica may join and leave between two ticks.
func (v *liveness) changed(id kafkaproto.TopicPartition, old, p *controller.Partition) {
	for _, r := range p.ISR {
		if v.steady && p.Leader == old.Leader && p.Leader >= 0 && !slices.Contains(old.ISR, r) && !v.canFetch(v.s.node(r), v.s.node(p.Leader)) {
			v.fail(id, "node %d cannot fetch from the leader, and joins the ISR", r)
		}
	}
}

// owes reports whether the leader of a partition must provide a service now.
func (v *liveness) owes(id kafkaproto.TopicPartition, p *controller.Partition, service service) bool {
	leader := v.s.node(p.Leader)
	switch {
	case leader == nil:
		return false // checkPartition decides whether that is acceptable
	case v.attached(leader):
		return !service.replicated() || v.count(p, func(n *node) bool { return v.attached(n) && v.canFetch(n, leader) }) >= v.minISR(id, p)
	}
	return current(leader, id, p) && v.followed(id, p, leader, service) && (!service.replicated() || len(p.ISR) >= v.minISR(id, p))
}

// followed reports whether a leader must provide a service without the controller: every member of its ISR can fetch from it. If the leader
// is alone in the ISR, every replica must, because any of them could have been elected. A replica that refuses connections cannot lead, so
// it only holds up the requests that wait for it.
//
// A replica outside the ISR counts like a member if the leader has proposed to add it and has got no response. That is ruled out only
// if it failed well before the quorum did.
func (v *liveness) followed(id kafkaproto.TopicPartition, p *controller.Partition, leader *node, service service) bool {
	settled := v.s.plan.outage.staged
	fetching := v.count(p, func(n *node) bool { return n != leader && v.canFetch(n, leader) })
	if fetching == 0 && v.minISR(id, p) > 1 {
		return false // an eligible replica may have replaced the leader
	}
	following, stopped := 0, 0
	for _, r := range p.Replicas {
		switch n, member := v.s.node(r), slices.Contains(p.ISR, r); {
		case current(n, id, p) && v.canFetch(n, leader):
			if member {
				following++
			}
		case !member && settled && (len(p.ISR) > 1 || v.portClosed(n, leader)):
		case v.portClosed(n, leader) && !service.replicated():
			stopped++
		default:
			return false
		}
	}
	return stopped == 0 || following > 1
}

// portClosed reports whether a node's host runs without a process, so that another node gets "connection refused".
func (v *liveness) portClosed(n, from *node) bool {
	return n.process == nil && n.powered && v.s.net.connects(from.id, n.id)
}

// needsSlowDisk reports whether a service may wait for a slow disk. A replica on one stays in the ISR unless
// min.insync.replicas fast ones remain, and at least two: speed is not worth being left with a single copy. It also
// keeps leading if an operator has drained the leaderships of all others.
func (v *liveness) needsSlowDisk(id kafkaproto.TopicPartition, p *controller.Partition, service service) bool {
	drained := strings.Split(v.s.quorum.image.Config(controller.BrokerConfig, "")[drainLeadersKey], ",")
	if v.count(p, func(n *node) bool { return !n.slow() && !slices.Contains(drained, fmt.Sprint(n.id)) }) == 0 && p.Leader >= 0 && v.s.node(p.Leader).slow() {
		return true
	}
	slow := v.count(p, (*node).slow)
	return service.replicated() && slow > 0 && len(p.Replicas)-slow < max(v.minISR(id, p), 2)
}

// maxIdle is how long a service that is owed may be without a successful probe.
func (v *liveness) maxIdle(id kafkaproto.TopicPartition, p *controller.Partition, service service) time.Duration {
	const syncsPerWrite = 4 // the one in progress, its own, and those of a new WAL file
	idle := responseTime + 10*v.s.net.latency
	if v.needsSlowDisk(id, p, service) {
		idle += syncsPerWrite * v.s.plan.outage.syncDelay
	}
	return idle
}

func (v *liveness) minISR(id kafkaproto.TopicPartition, p *controller.Partition) int {
	return min(v.s.check.part(id).rules.minISR, len(p.Replicas))
}

func (v *liveness) count(p *controller.Partition, is func(*node) bool) (replicas int) {
	for _, r := range p.Replicas {
		if is(v.s.node(r)) {
			replicas++
		}
	}
	return replicas
}

// probed is called with the outcome of each probe.
func (v *liveness) probed(p *probe, err error) {
	s := v.s
	known := s.known(p.id)
	if s.check.live != v || known == nil {
		return
	}
	key, took := partitionService{p.id, p.service}, s.now()-p.sent
	if isolated := v.isolatedFor(p); isolated-took > v.isolationTime() && !redirects(err) {
		v.fail(p.id, "node %d has been isolated for %v, and does not redirect %s: %v", p.to.n.id, isolated, p.service, err)
	}
	owed := v.steady && known.Leader == p.to.n.id && v.owes(p.id, known, p.service)
	if err != nil {
		v.lastError[key] = err
		if owed && (errors.Is(err, kafkaproto.ErrNotLeaderOrFollower) || errors.Is(err, kafkaproto.ErrNotCoordinator)) {
			v.fail(p.id, "the leader sends its clients away, if only for a moment: %s: %v", p.service, err)
		}
		return
	}
	v.served[key] = s.now()
	if owed {
		s.check.served++
	}
	delay := s.plan.outage.syncDelay
	if v.steady && delay > 0 && took >= delay && !v.needsSlowDisk(p.id, known, p.service) {
		v.fail(p.id, "%s took %v, although enough replicas have fast disks", p.service, took)
	}
}

// redirects reports whether an error makes a client look for another broker.
func redirects(err error) bool {
	return errors.Is(err, kafkaproto.ErrNotLeaderOrFollower) || lostCoordinator(err)
}

// isolationTime is enough for a lease to expire, and for the last fetches to stop counting.
func (v *liveness) isolationTime() time.Duration { return 2*v.s.plan.session() + 2*time.Second }

// trackIsolation notes since when each broker that takes itself for the leader has heard from neither the controller nor a follower. One that
// is alone in the ISR, and finds all other replicas stopped, is not isolated.
func (v *liveness) trackIsolation(id kafkaproto.TopicPartition) {
	for _, n := range v.s.nodes[1:] {
		key := partitionLeader{id, n.process}
		if !v.isolated(n, id) {
			delete(v.isolatedSince, key)
		} else if _, ok := v.isolatedSince[key]; !ok {
			v.isolatedSince[key] = v.s.now()
		}
	}
}

func (v *liveness) isolated(n *node, id kafkaproto.TopicPartition) bool {
	q := &v.s.quorum
	if !n.running() || q.active() && v.s.net.connects(n.id, q.leader.n.id) {
		return false
	}
	p, ok := n.process.image.Partition(id)
	if !ok || p.Leader != n.id {
		return false
	}
	fetching := v.count(p, func(other *node) bool { return other != n && up(other) && v.s.net.delivers(other.id, n.id) })
	silent := v.count(p, func(other *node) bool { return other != n && !v.portClosed(other, n) })
	return fetching == 0 && (silent > 0 || len(p.ISR) > 1)
}

func (v *liveness) isolatedFor(p *probe) time.Duration {
	if since, ok := v.isolatedSince[partitionLeader{p.id, p.to}]; ok && v.isolated(p.to.n, p.id) {
		return v.s.now() - since
	}
	return 0
}

// stuckMover returns a mover that is owed progress, and has ended none of the transactions from the given one on.
func (v *liveness) stuckMover(first int) *mover {
	s := v.s
	if s.check.txns.waived() {
		return nil
	}
	var leaders []*node
	for _, id := range s.check.all() {
		if !slices.Contains([]kafkaproto.TopicID{s.moved, s.doomed, s.offsets, s.transactions}, id.Topic) {
			continue
		}
		if !v.owes(id, s.known(id), serviceProduceAll) || v.needsSlowDisk(id, s.known(id), serviceProduceAll) {
			return nil
		}
		leaders = append(leaders, s.node(s.known(id).Leader))
	}
	for _, a := range leaders { // coordinators and partitions send each other requests
		for _, b := range leaders {
			if !s.net.connects(a.id, b.id) || a.process.seen != b.process.seen && !(v.attached(a) && v.attached(b)) {
				return nil
			}
		}
	}
	for _, m := range s.movers {
		if !slices.ContainsFunc(s.check.txns.all[first:], func(t *transaction) bool { return t.m == m && t.acknowledged && t.requested == commits }) {
			return m
		}
	}
	return nil
}

// allInSync reports whether every partition has a leader and a full ISR.
func allInSync(image *controller.Image) bool {
	for t := range image.Topics() {
		if slices.ContainsFunc(t.Partitions, func(p *controller.Partition) bool { return p.Leader < 0 || len(p.ISR) < len(p.Replicas) }) {
			return false
		}
	}
	return true
}
