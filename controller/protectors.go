package controller

import (
	"slices"

	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// Under the flush policy "adaptive", a record may be committed before any replica has synced it (partition/replication/adaptive.go). A partition's
// protectors are the replicas on which its leader relies for that. Only the leader replaces them, with AlterPartition: before it begins
// to rely on an ISR, and only when the whole ISR has synced all committed records. No election or reassignment removes one. So:
//
//   - A candidate that is not a protector has synced all committed records, as under "always".
//   - A protector that has crashed may lack the last of them, and any other protector may be the only one that has synced them.
//
// Kafka's rule for such a replica does not suit: it leaves the ELR, and when no candidate remains the last known leader is elected,
// whatever the other replicas have. Here it stays an unproven candidate (standing.go). If the comparison has no other kind of candidate,
// it waits for all candidates and all protectors:
//
//	event                          leader  ISR      ELR    protectors
//	offset 99 is committed         1       [1 2 3]  []     [1 2 3]
//	3 syncs it, and shuts down     1       [1 2]    []     [1 2 3]
//	1 and 2 lose power, and 99     1       [1 2]    []     [1 2 3]
//	1 and 2 register and report    none    []       [1 2]  [1 2 3]
//	3 registers and reports        3       [3]      [1 2]  [1 2 3]     its log contains theirs
//
// Had 1 and 2 synced after 3 left, the leader would have cleared the protectors, and they would recover without 3. It also clears them
// while the partition is idle.
//
// The policies "interval" and "never" have no protectors. The candidates and the witnesses take their place.

func (p *Partition) isProtector(broker int32) bool { return slices.Contains(p.Protectors, broker) }

// checkProtectors checks those of a proposal. A reassignment allows no new ones, because it could not remove them when it is cancelled.
func (d *decision) checkProtectors(p *Partition, proposed []int32) error {
	if len(minus(proposed, p.Protectors)) == 0 {
		return nil
	}
	if d.level < FlushPolicyLevel || p.Moving() || !slices.Equal(proposed, p.ISR) {
		return kafkaproto.ErrInvalidRequest
	}
	return nil
}

// replaceProtectors changes a copy of a partition. A former protector in the ELR may not have synced all committed records, and nothing
// would show that after its crash, so it stops being eligible.
func (p *Partition) replaceProtectors(next []int32) {
	p.ELR = minus(p.ELR, minus(p.Protectors, next))
	p.Protectors = slices.Clone(next)
}

// removesProtector reports whether a reassignment must wait until the leader has cleared the protectors.
func (p *Partition) removesProtector() bool {
	return slices.ContainsFunc(p.Removing, p.isProtector) && !planted.Is(planted.ProtectorRemoved)
}

// ReliedOn returns the replicas of a leaderless partition that may have committed records which a crashed candidate had not synced. It
// returns nil if there is no such candidate.
func (u UnprovenReplicas) ReliedOn(topic kafkaproto.TopicID, p *Partition) []int32 {
	img := u.Image
	if p.Leader != NoLeader || !slices.ContainsFunc(p.Replicas, func(r int32) bool { return img.standingOf(topic, p, r) == standingUnsynced }) {
		return nil
	}
	unprotected := img.lacksProtectors(topic, p)
	return removeIf(p.Replicas, func(r int32) bool {
		s := img.standingOf(topic, p, r)
		return !p.isProtector(r) && !s.candidate() && !(unprotected && (s == standingWitness || img.ReplicaLost(topic, p, r)))
	})
}

// lacksProtectors reports whether a candidate has crashed under a policy that does not say which replicas have its unsynced records.
func (img *Image) lacksProtectors(topic kafkaproto.TopicID, p *Partition) bool {
	return slices.ContainsFunc(p.candidates(), func(r int32) bool { return img.mark(topic, p, r) == markUnsynced })
}

// lostProtectors returns the replicas that may have the last records, but whose directories are absent. Only an operator may give those
// records up.
func (c *logComparison) lostProtectors() []int32 {
	return removeIf(c.reliedOn, func(r int32) bool { return c.standings[r] != standingLost })
}

// longestIsCorrupt reports whether a replica that may have the last records cannot lead with them, because its log has corrupt ranges.
func (c *logComparison) longestIsCorrupt() bool {
	if len(c.corrupt) == 0 {
		return false
	}
	best := c.bestReplicas()
	return slices.ContainsFunc(c.corrupt, func(l reportedLog) bool {
		shorter := func(other reportedLog) bool { return slices.Contains(best, other.broker) && l.extends(other) }
		return slices.Contains(c.reliedOn, l.broker) && slices.ContainsFunc(c.usable, shorter)
	})
}

// extends is contains for a longer log of a replica that was in sync.
//
// If the other log has no record left to compare with, the longer one wins, because its high watermark proves nothing after a crash. It
// can have diverged only if a later leader has committed records and failed before it could replace the protectors. Those have
// then expired on the candidates (extendsCandidates).
func (l reportedLog) extends(other reportedLog) bool {
	return l.End > other.End && (len(other.Epochs) == 0 || l.contains(other))
}

// extendsCandidates reports whether the log of a protector, a witness or a trusted candidate extends that of the best candidate. If all
// its records have expired, the other candidates that end at the same offset stand in for it.
func (c *logComparison) extendsCandidates(l, best reportedLog) bool {
	contradicts := func(other reportedLog) bool {
		return best.Start == best.End && other.End == best.End && !l.extends(other)
	}
	s := c.standings[l.broker]
	wasInSync := s >= standingUnsynced || s == standingWitness || slices.Contains(c.reliedOn, l.broker)
	return wasInSync && l.extends(best) && !slices.ContainsFunc(c.trusted, contradicts)
}
