package controller

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/minisr"
	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// election computes the new leader, ISR and ELR of partitions when a broker is fenced, shuts down, registers or is
// unfenced. It corresponds to Kafka's PartitionChangeBuilder, but one value serves all partitions of a decision. Start
// with election.nextState.
//
// The election code uses these terms:
//
//   - The ELR (eligible leader replicas, KIP-966) holds replicas that left the ISR when that made it smaller than
//     min.insync.replicas. The high watermark cannot advance in that state, so they still have all committed records. A
//     cluster without the ELR feature keeps the last member in the ISR instead.
//   - standing.go defines candidates, says which of them are proven, and chooses the leader.
//   - A broker is active if it is registered, unfenced and not in controlled shutdown.
//   - A broker is silent if it has sent no recent message, although its session may not have expired yet
//     (silent_brokers.go).
//   - A partition is suspended if the controller has deliberately left it without a leader, rather than shrink its ISR
//     to silent brokers.
//   - A witness is a replica that has left such an ISR. It is not a candidate, but its log can corroborate a
//     candidate's (witnesses.go).
type election struct {
	img           *Image
	defaults      Defaults
	assumesClaims bool           // see claimRules
	activeBrokers map[int32]bool // Broker.Active in img, looked up once for all partitions
	drained       map[int32]bool // brokers that are elected only as a last resort (drain.go)
	resigning     map[int32]bool // drained brokers that must also give up their current leaderships
	// forced is set if an operator has requested an unclean election, which does not wait for the comparison of
	// unproven candidates.
	forced bool

	// The controller's in-memory state, which is not replicated.
	now        time.Time // decision.runningTime
	sessions   sessionTable
	alive      map[int32]bool // brokers with an unexpired session (decision.alive)
	liveness   map[int32]liveness
	reports    logReports
	departures *[]departure

	uncleanChoices map[kafkaproto.TopicPartition]uncleanChoice // of the decision (possible_loss.go)
	successor      int32                                       // the leader that a handover has chosen, or NoLeader

	// The broker whose change causes the election. It may have several of these roles. NoLeader means that no broker
	// has the role.
	leaving     int32 // may no longer lead, and leaves the ISR (see withoutLeaving)
	registering int32 // is still fenced, and leads only where no other candidate can
	unfenced    int32 // counts as active, although img does not show that yet

	// The state of the leaving broker.
	leavingServes  bool // it is still running, so it keeps the leaderships that cannot move
	mayLackRecords bool // it may have lost acknowledged records, so it leaves the ELR too
	emptyDisk      bool // its log directories are new, so only an unclean election can choose it (lost_replicas.go)

	mark replicaMark // of the registering broker's replica of the current partition (replica_marks.go)
}

// election returns an election on d.img in which no broker has a role yet.
func (d *decision) election() election {
	activeBrokers := map[int32]bool{}
	alive := map[int32]bool{}
	livenessByBroker := map[int32]liveness{}
	for b := range d.img.Brokers() {
		activeBrokers[b.ID] = b.Active()
		alive[b.ID] = d.alive(b)
		livenessByBroker[b.ID] = d.sessions.liveness(b.ID, d.runningTime, d.sessionTimeout())
	}
	return election{
		img: d.img, defaults: d.defaults, assumesClaims: newClaimRules(d.img, d.defaults).assumes, activeBrokers: activeBrokers, drained: d.img.avoidedLeaders(),
		resigning: parseBrokerIDs(d.img.Config(BrokerConfig, "")[drainLeadersKey]),
		now:       d.runningTime, sessions: d.sessions, alive: alive, liveness: livenessByBroker, reports: d.reports, departures: &d.departures,
		uncleanChoices: d.uncleanChoices, successor: NoLeader, leaving: NoLeader, registering: NoLeader, unfenced: NoLeader,
	}
}

// sharedElection is election for a command that needs one for each of many partitions, and changes no session in between.
func (d *decision) sharedElection() election {
	if d.shared.img != d.img {
		d.shared = d.election()
	}
	return d.shared
}

// electForBroker emits the changes to all partitions that have a replica on the broker, like Kafka's
// generateLeaderAndIsrUpdates. Where the broker leaves an ISR of silent brokers, it also records a departure, which may
// become a witness (witnesses.go).
func (d *decision) electForBroker(broker int32, e election) {
	for t := range d.img.Topics() {
		var rules topicRules
		for _, p := range t.Partitions {
			if !slices.Contains(p.Replicas, broker) || !e.affects(p) {
				continue
			}
			if e.leavingServes && p.Leader == broker {
				began := d.changeLeader(e, t, p, causeShutdown)
				if began {
					continue
				}
			}
			if rules == (topicRules{}) {
				rules = rulesOf(d.img, d.defaults, t)
			}
			next := e.nextState(p, rules)
			if next == nil {
				continue
			}
			d.emit(&PartitionChanged{Topic: t.ID, Partition: *next})
			if e.leavesSilentISR(p, next) && next.markApplies(markWitness, broker) {
				d.departures = append(d.departures, departure{kafkaproto.TopicPartition{Topic: t.ID, Partition: p.ID}, broker, next.PartitionEpoch})
			}
		}
	}
}

// electLeaderless returns the events that elect a leader for each leaderless partition that can have one now.
func (e election) electLeaderless() (events []Event) {
	for t := range e.img.Topics() {
		for _, p := range t.Partitions {
			if p.Leader != NoLeader || !slices.ContainsFunc(p.Replicas, e.active) {
				continue
			}
			if next := e.nextState(p, rulesOf(e.img, e.defaults, t)); next != nil && next.Leader != NoLeader {
				events = append(events, &PartitionChanged{Topic: t.ID, Partition: *next})
			}
		}
	}
	return events
}

// affects reports whether the broker's change can matter to a partition. It is a cheap filter that saves most calls of
// election.nextState.
func (e election) affects(p *Partition) bool {
	if e.unfenced != NoLeader {
		return p.Leader == NoLeader
	}
	return p.Leader == e.leaving || slices.Contains(p.ISR, e.leaving) || slices.Contains(p.ELR, e.leaving) ||
		slices.Contains(p.LastKnownELR, e.leaving)
}

// uncleanElectionKey is the config that allows an out-of-sync replica to become the leader.
const uncleanElectionKey = "unclean.leader.election.enable"

// topicRules are the configs of a topic that affect elections.
type topicRules struct {
	topic   kafkaproto.TopicID
	minISR  minisr.Setting
	unclean bool
}

// rulesOf resolves the configs in this order: the topic's, the cluster-wide dynamic default, the static default.
func rulesOf(img *Image, d Defaults, t *Topic) topicRules {
	r := topicRules{topic: t.ID, minISR: d.minISR(img, t.Name), unclean: d.UncleanElection}
	if b, err := strconv.ParseBool(dynamicConfig(img, t.Name, uncleanElectionKey)); err == nil {
		r.unclean = b
	}
	return r
}

// dynamicConfig returns the value that is set on the topic, or else the cluster-wide dynamic default, or else "".
func dynamicConfig(img *Image, topic, key string) string {
	return cmp.Or(config.Canonical(img.Config(TopicConfig, topic), key), config.Canonical(img.Config(BrokerConfig, ""), key))
}

// nextState returns the partition with its new leader, ISR and ELR, or nil if nothing changes. It corresponds to
// Kafka's PartitionChangeBuilder.build, and has these steps:
//
//  1. Remove the leaving broker from the ISR (withoutLeaving).
//  2. Choose the leader (chooseLeader). A leader from outside the ISR becomes its only member.
//  3. If the result depends on silent brokers alone, suspend the partition instead (mustSuspend).
//  4. Bump the epochs, and complete a reassignment that has become ready.
//
// For example, with replicas [1 2 3] and min.insync.replicas=2, and brokers that fail one at a time:
//
//	event           leader  ISR      ELR    last known leader
//	(start)         1       [1 2 3]  []
//	1 is fenced     2       [2 3]    []                        2 and 3 commit records without 1
//	2 is fenced     3       [3]      [2]                       under min ISR, so nothing is committed
//	3 is fenced     none    []       [2 3]  3
//	1 is unfenced   none    []       [2 3]  3                  1 is not a candidate
//	2 is unfenced   2       [2]      [3]
func (e election) nextState(p *Partition, rules topicRules) *Partition {
	n := *p
	n.ISR, n.ELR, n.LastKnownELR = e.withoutLeaving(p, rules)
	n.Leader = e.chooseLeader(&n, rules)
	// A leader that is still running is better than none.
	if n.Leader == NoLeader && e.leavingServes && p.Leader == e.leaving {
		return nil
	}
	if n.Leader != NoLeader && !slices.Contains(n.ISR, n.Leader) {
		clean := slices.Contains(n.ELR, n.Leader)
		n.ISR, n.ELR, n.LastKnownELR = []int32{n.Leader}, without(n.ELR, n.Leader), nil
		if !clean || !n.underMinISR(rules.minISR) {
			// After an unclean election, the new leader's log is authoritative, and the logs of the ELR may diverge
			// from it. If the new ISR satisfies min.insync.replicas, the leader commits records without the ELR. In
			// both cases its members are no longer eligible.
			n.ELR = nil
		}
	}
	if n.Leader != NoLeader && e.img.Features()[EligibleReplicas] == 0 {
		n.ELR, n.LastKnownELR = nil, nil // left from a suspension, or from when the feature was enabled
	}
	if e.mustSuspend(rules.topic, p, &n) {
		n = e.suspended(p)
	}
	// A leader that has restarted needs a new leader epoch even if it stays the leader. It may have lost the end of its
	// log, and would otherwise write different records at the same offsets in the same epoch, which followers could not
	// detect.
	restarted := e.registering != NoLeader && n.Leader == e.registering && !planted.Is(planted.EpochReused)
	if n.Leader != p.Leader || restarted {
		n.LeaderEpoch++
	} else if slices.Equal(n.ISR, p.ISR) && slices.Equal(n.ELR, p.ELR) && slices.Equal(n.LastKnownELR, p.LastKnownELR) {
		return nil
	}
	n.PartitionEpoch++
	// If the completion removes a leader that has been serving, or that a handover has chosen, it is a planned change.
	if done := n.reassigned(e.active, rules.minISR); done != nil && (done.Leader == n.Leader || n.Leader != p.Leader && e.successor == NoLeader) {
		return done
	}
	return &n
}

// withoutLeaving returns the ISR, ELR and last known leader after the leaving broker has been removed.
//
// Without the ELR feature, the last member stays in the ISR, as in Kafka before KIP-966, unless its disk is empty. A
// suspended partition keeps its candidates in the ELR even without the feature, so the ELR rules apply to it.
func (e election) withoutLeaving(p *Partition, rules topicRules) (isr, elr, lastKnown []int32) {
	isr, elr, lastKnown = p.ISR, p.ELR, p.LastKnownELR
	if e.leaving == NoLeader {
		return isr, elr, lastKnown
	}
	isr = without(p.ISR, e.leaving)
	if suspended := len(p.ISR) == 0 && len(p.ELR) > 0; e.img.Features()[EligibleReplicas] == 0 && !suspended {
		if e.emptyDisk {
			return isr, without(elr, e.leaving), without(lastKnown, e.leaving)
		}
		if len(isr) == 0 {
			isr = p.ISR
		}
		return isr, elr, lastKnown
	}
	isr, elr, lastKnown = updateELR(p, isr, e.leaving, e.mayLackRecords, rules.minISR)
	if e.emptyDisk {
		lastKnown = without(lastKnown, e.leaving)
	}
	return isr, elr, lastKnown
}

// updateELR returns the ISR, ELR and last known leader of a partition whose ISR becomes isr. It corresponds to Kafka's
// maybePopulateTargetElr.
//
//   - If the ISR satisfies the effective minimum (package minisr), the leader commits records without
//     the other replicas, so the ELR is empty.
//   - Otherwise the high watermark cannot advance, so all previous members of the ISR and ELR stay eligible. The
//     exception is a leaving broker that may have lost records.
//   - If the ISR is empty, the last leader is remembered. It becomes the only candidate if the ELR is empty too. If
//     there is no last leader, or its disk is lost, the last candidate takes its place.
func updateELR(p *Partition, isr []int32, leaving int32, mayLackRecords bool, minISR minisr.Setting) (_, elr, lastKnown []int32) {
	if len(isr) >= p.MinISR(minISR) {
		return isr, nil, nil
	}
	for _, r := range p.Replicas {
		wasEligible := slices.Contains(p.ISR, r) || slices.Contains(p.ELR, r)
		if wasEligible && !slices.Contains(isr, r) && (r != leaving || !mayLackRecords) {
			elr = append(elr, r)
		}
	}
	if len(isr) > 0 {
		return isr, elr, nil
	}
	if p.Leader != NoLeader {
		return isr, elr, []int32{p.Leader}
	}
	// A restored or recovered partition has an ISR, but no leader yet.
	if len(p.LastKnownELR) == 0 && (slices.Contains(p.ISR, leaving) || len(elr) == 0 && slices.Contains(p.ELR, leaving)) {
		return isr, elr, []int32{leaving}
	}
	return isr, elr, p.LastKnownELR
}

// active reports whether a broker is active once the change that causes the election has been applied.
func (e election) active(id int32) bool {
	return id == e.unfenced || id != e.leaving && e.activeBrokers[id]
}

// without returns a copy of list without id, or list itself if it does not contain id.
func without(list []int32, id int32) []int32 {
	if !slices.Contains(list, id) {
		return list
	}
	return slices.DeleteFunc(slices.Clone(list), func(r int32) bool { return r == id })
}
