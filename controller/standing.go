package controller

// Who may lead
//
// Each replica has a standing, which says what the metadata proves about its log. This file has the standings, the choice of a leader
// (chooseLeader), and the logs that a partition waits for if that finds none (logComparison.outage).
//
// A candidate is a member of the ISR or the ELR or, if both are empty, the last known leader. It had all committed records when it was
// last running. Only a proven candidate is elected. Any other replica first has to win a comparison of the logs (log_comparison.go):
//
//	standing   the replica                                       if it is the best candidate running, the comparison waits for
//	proven     is in sync, kept running or stopped cleanly       nothing: there is no comparison
//	behind     has all committed records, but maybe not acks=1   the replicas with claims (ack_claims.go), for ReturnWait
//	crashed    has all records, unless its disk is a snapshot    a second candidate or a witness, if there is one
//	unsynced   may have lost records that it had not synced      the replicas that may have synced them
//	restored   has metadata that is older than its log           all candidates
//	stale      is known to be an older copy                      all replicas
//
// An unclean election (unclean_election.go) waits only for the running replicas. possible_loss.go records each election that may have
// lost records.

import (
	"slices"
	"strconv"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// standing is ordered: a higher one promises more.
type standing int8

const (
	// standingLost is a replica whose log directory is missing (lost_replicas.go).
	standingLost standing = iota
	standingOutOfSync
	// standingWitness is not a candidate, but its log can confirm a candidate's (silent_brokers.go).
	standingWitness

	// The remaining ones are candidates.
	standingStale
	standingRestored
	standingUnsynced
	standingCrashed
	standingBehind
	standingProven
)

func (s standing) candidate() bool { return s >= standingStale }

// unproven reports whether a candidate needs a log comparison.
func (s standing) unproven() bool { return s.candidate() && s != standingProven }

// candidates returns the replicas that a clean election chooses from.
func (p *Partition) candidates() []int32 {
	if len(p.ISR)+len(p.ELR) == 0 {
		return p.LastKnownELR[:min(1, len(p.LastKnownELR))]
	}
	return slices.Concat(p.ISR, p.ELR)
}

// standingOf returns the standing of a broker's replica, apart from claims: it is never standingBehind.
func (img *Image) standingOf(topic kafkaproto.TopicID, p *Partition, broker int32) standing {
	if p.inSync(broker) {
		return standingProven
	}
	mark := img.mark(topic, p, broker)
	switch {
	case slices.Contains(p.candidates(), broker):
		return mark.standing(p.isProtector(broker))
	case img.replicaEmpty(topic, p, broker):
		return standingLost
	case mark == markWitness:
		return standingWitness
	}
	return standingOutOfSync
}

// standing returns that of a candidate with this mark. A protector may have counted unsynced records (protectors.go).
func (m replicaMark) standing(protector bool) standing {
	switch m {
	case markStale:
		return standingStale
	case markRestored:
		return standingRestored
	case markUnsynced:
		return standingUnsynced
	case markUnclean:
		if protector && !planted.Is(planted.UnsyncedReplicaTrusted) {
			return standingUnsynced
		}
		return standingCrashed
	case markKilled:
		return standingCrashed
	}
	return standingProven
}

// standing returns that of a replica after the change that causes the election.
func (e election) standing(topic kafkaproto.TopicID, p *Partition, broker int32) standing {
	s := e.img.standingOf(topic, p, broker)
	restarting := broker == e.registering && slices.Contains(p.candidates(), broker)
	if restarting {
		s = e.mark.standing(p.isProtector(broker))
	}
	leaderGone := p.Leader == NoLeader || (p.Leader == e.leaving && !e.leavingServes) // otherwise it hands its records over
	if s == standingProven && leaderGone && (restarting || !p.inSync(broker)) && e.claims().behind(p, e.claims().of(topic, p), broker, restarting) {
		return standingBehind
	}
	return s
}

// chooseLeader returns the leader for a partition whose ISR and ELR are already updated, while p.Leader is still the
// previous leader. It corresponds to Kafka's electAnyLeader, and returns the first of:
//
//  1. The successor that a handover has chosen (planned_changes.go).
//  2. The current leader, if it still serves.
//  3. The best proven candidate that is available (electable).
//  4. The registering broker, which is still fenced, if it is a proven candidate.
//  5. The result of an unclean election, if the topic allows one.
//  6. NoLeader.
func (e election) chooseLeader(p *Partition, rules topicRules) int32 {
	if e.successor != NoLeader {
		return e.successor
	}
	if slices.Contains(p.ISR, p.Leader) && (e.active(p.Leader) || p.Leader != e.leaving && e.img.brokerServes(p.Leader)) {
		return p.Leader
	}
	if electable := e.electable(rules.topic, p); len(electable) > 0 {
		return electable[0]
	}
	if e.registering != NoLeader && e.standing(rules.topic, p, e.registering) == standingProven {
		return e.registering
	}
	if !rules.unclean {
		return NoLeader
	}
	leader, _ := e.uncleanLeader(p, rules.topic)
	e.noteUncleanChoice(rules, p, leader)
	return leader
}

// electable returns the proven candidates on active brokers: the ISR, then the ELR, then the last known leader, each in assignment
// order. Within each list, drained brokers and replicas on slow disks come last.
//
// A leaderless partition does not elect a silent broker, because that would undo a suspension (silent_brokers.go). A failover may
// choose one, and mustSuspend then checks the result.
func (e election) electable(topic kafkaproto.TopicID, p *Partition) (brokers []int32) {
	lists := [2][]int32{p.ISR, p.ELR}
	if len(p.ISR)+len(p.ELR) == 0 {
		lists[0] = p.candidates()
	}
	for _, list := range lists {
		var avoided []int32
		for _, r := range p.Replicas {
			switch {
			case !slices.Contains(list, r), !e.active(r), p.Leader == NoLeader && e.silent(r), e.standing(topic, p, r) != standingProven:
			case e.avoids(topic, p, r):
				avoided = append(avoided, r)
			default:
				brokers = append(brokers, r)
			}
		}
		brokers = append(brokers, avoided...)
	}
	return brokers
}

// OfflineReason says why a partition has no leader.
type OfflineReason int8

// The reasons. An unclean election ends each of them, if any replica is running.
const (
	// Electing means that the running replicas suffice, unless one of them has corrupt records.
	Electing OfflineReason = iota
	// NoCandidate means that no replica that was in sync is running with its log.
	NoCandidate
	// AwaitsLastLeader means that a replica which is down may have the last acks=1 records. It ends after Defaults.ReturnWait.
	AwaitsLastLeader
	// AwaitsSecondLog means that the disk of the only running candidate could be a snapshot. TrustCrashedReplicas ends it.
	AwaitsSecondLog
	// AwaitsSyncedLog means that the running candidates may have lost unsynced records, which another replica may have.
	AwaitsSyncedLog
	// AwaitsAllLogs means that the running candidates are older copies, or that the metadata is older than the logs.
	AwaitsAllLogs
)

// Outage says what a partition without a leader waits for.
type Outage struct {
	Reason OfflineReason
	// Awaited are the replicas that are down or offline. Lost are those whose brokers have started without their log directories.
	Awaited, Lost []int32
	// Temporary is set if the wait ends after Defaults.ReturnWait, with or without those replicas.
	Temporary bool
}

// OutageOf applies the rules of elections to a partition without a leader. running reports whether a broker runs and can read its replica.
func (d Defaults) OutageOf(img *Image, t *Topic, p *Partition, running func(broker int32) bool) Outage {
	return d.outageOf(newClaimRules(img, d), rulesOf(img, d, t), p, running)
}

func (d Defaults) outageOf(claims claimRules, rules topicRules, p *Partition, running func(broker int32) bool) Outage {
	c := newLogComparison(claims, rules.topic, p, func(r int32) (reportedLog, bool) { return reportedLog{broker: r}, running(r) })
	return c.outage(d, rules)
}

// outage returns what the comparison waits for, which depends on the best standing among the candidates that have reported.
func (c *logComparison) outage(d Defaults, rules topicRules) Outage {
	p := c.partition
	missing := func(keep func(r int32) bool) []int32 {
		return removeIf(c.missing, func(r int32) bool { return !keep(r) })
	}
	candidates := missing(func(r int32) bool { return c.standings[r].candidate() })
	lost := removeIf(p.Replicas, func(r int32) bool { return !c.img.ReplicaLost(c.topic, p, r) })
	var o Outage
	switch {
	case c.best == standingProven, rules.unclean && len(c.usable) > 0:
	case !c.best.candidate():
		return Outage{Reason: NoCandidate, Awaited: removeIf(p.candidates(), c.reported), Lost: lost}
	case c.best == standingBehind:
		o = Outage{Reason: AwaitsLastLeader, Awaited: c.missingClaimants(), Temporary: true}
	case c.best == standingCrashed:
		if !c.corroborated() && !slices.ContainsFunc(c.trusted, func(l reportedLog) bool { return c.trustedAlone(d, rules, l.broker) }) {
			o = Outage{Reason: AwaitsSecondLog, Awaited: candidates}
		}
	case c.best == standingUnsynced:
		o = Outage{Reason: AwaitsSyncedLog, Awaited: missing(func(r int32) bool { return slices.Contains(c.reliedOn, r) }), Lost: c.lostProtectors()}
		if len(o.Awaited)+len(o.Lost) == 0 && c.lacksProtectors {
			o.Awaited = c.missing // any replica may have kept records that it fetched while it was in sync
			o.Temporary = true
		}
	case c.best == standingRestored:
		o = Outage{Reason: AwaitsAllLogs, Awaited: candidates}
		if len(lost) >= p.MinISR(rules.minISR) { // otherwise one of the others has each committed record
			o.Lost = lost
		}
	default:
		o = Outage{Reason: AwaitsAllLogs, Awaited: c.missing, Lost: append(minus(c.lostProtectors(), lost), lost...)}
	}
	if len(o.Awaited)+len(o.Lost) == 0 {
		return Outage{}
	}
	return o
}

// missingClaimants returns the replicas without a report that may have acknowledged records which the others lack.
func (c *logComparison) missingClaimants() []int32 {
	complete := removeIf(c.partition.Replicas, func(r int32) bool { return !c.reported(r) || c.standings[r] < standingCrashed })
	return removeIf(c.claims.lackedBy(complete), c.reported)
}

func (p *Partition) ledLast(broker int32) bool {
	return p.Leader == broker || slices.Contains(p.LastKnownELR, broker)
}

// corroborated reports whether the best log is complete even if one disk was rolled back. That takes two logs that
// should each have all committed records. At least one must be a candidate's, because a witness may lack the last of
// them (silent_brokers.go).
func (c *logComparison) corroborated() bool {
	return len(c.trusted) > 0 && len(c.trusted)+len(c.witnesses) >= 2
}

// TrustCrashedReplicas is the name of the config that lets a crashed candidate lead without a second log to compare
// with.
const TrustCrashedReplicas = "leader.election.trust.crashed.replicas"

// trustsCrashedReplicas returns the cluster-wide dynamic value of TrustCrashedReplicas, or else the static one.
func (d Defaults) trustsCrashedReplicas(img *Image) bool {
	if trust, err := strconv.ParseBool(config.Canonical(img.Config(BrokerConfig, ""), TrustCrashedReplicas)); err == nil {
		return trust
	}
	return d.TrustCrashedReplicas
}

// trustedAlone reports whether a crashed candidate may lead while other candidates are down. There are two cases:
//
//   - With TrustCrashedReplicas, the operator has ruled out disk rollbacks.
//   - With a minimum ISR of 1 or without the ELR feature, an ISR shrinks to a sole candidate, which would be
//     trusted. A suspension (silent_brokers.go) keeps more candidates, but must not make the partition less available.
//     So the member that would have been left, which it records as the last known leader, is still trusted.
func (c *logComparison) trustedAlone(d Defaults, rules topicRules, broker int32) bool {
	shrinksToOne := c.partition.MinISR(rules.minISR) == 1 || c.img.Features()[EligibleReplicas] == 0
	return d.trustsCrashedReplicas(c.img) || shrinksToOne && slices.Contains(c.partition.LastKnownELR, broker)
}
