package partition

// The replica's side of claims, which controller/ack_claims.go defines.
//
// A leader without a claim acknowledges an acks=1 append only once the high watermark has passed it, or the controller has stored the
// claim, whichever comes first. If neither happens within claimSweepInterval or two, it notes the claim on its disk (ack_claims_note.go).
//
// A former leader compares its log with its successor's in its first fetch. If it has to truncate acknowledged records, it waits until the
// controller knows. Otherwise it could crash in between, and would find nothing to truncate after its restart.

import (
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition/replication"
)

// A leader closes its claim after minClaimIdle without an acks=1 write. If it needs another one within maxClaimIdle, it keeps that
// claimIdleGrowth times as long, so that a slow but steady producer soon stops changing the metadata.
const (
	minClaimIdle    = 5 * time.Second
	maxClaimIdle    = 20 * time.Minute
	claimIdleGrowth = 4
)

// claimPhase is the state of a replica's claim in one leader epoch.
type claimPhase int8

const (
	// claimUnneeded is the phase of a follower without a claim, and of a leader that has not opened one. It may have inherited one.
	claimUnneeded claimPhase = iota
	claimOpening
	claimOpen
	// claimUnverified is the phase of a follower with a claim, until it has compared its log with the leader's.
	claimUnverified
	claimClosing
)

// claimState is what a replica knows about its claim. Partition.mu guards it.
type claimState struct {
	phase claimPhase
	// proceeds is set if the replica no longer waits for the controller, although it still repeats its update: in claimOpening once the
	// claim is noted, and in claimClosing if the controller runs release 0.8.0.
	proceeds bool
	// noted is set while the log directories have a claim that the controller may not know of (ack_claims_note.go). It outlasts the epoch.
	noted   bool
	closing controller.ClaimUpdate // in claimClosing
	// end is the end of the records that this replica may have acknowledged as the leader, or counted as a follower, in an earlier epoch.
	end kafkaproto.Offset

	acknowledged kafkaproto.Offset // Partition.acknowledged since idleSince
	idleSince    time.Duration
	idleLimit    time.Duration
	closedAt     time.Duration // 0 if it has closed none as the leader
}

// awaitsClaim reports whether an acks=1 append must wait for the claim, and then requests it. p.mu is held.
func (p *Partition) awaitsClaim(pd *pendingAppend) bool {
	c := &p.claim
	if c.phase == claimOpen || p.isrState == nil || pd.nextOffset <= p.leader.HighWatermark() || planted.Is(planted.AcksWithoutClaim) {
		return false
	}
	if c.phase == claimUnneeded {
		c.phase = claimOpening
		if c.closedAt != 0 && p.manager.elapsed()-c.closedAt < maxClaimIdle {
			c.idleLimit = min(c.idleLimit*claimIdleGrowth, maxClaimIdle)
		} else {
			c.idleLimit = minClaimIdle
		}
		p.manager.claims.add(p)
	}
	return !c.proceeds
}

// endClaimEpoch is part of clearRole. p.mu is held.
func (p *Partition) endClaimEpoch() {
	c := &p.claim
	switch {
	case p.leading:
		c.end = max(min(p.acknowledged, p.writtenEnd), p.leader.HighWatermark())
	case p.follower != nil && c.phase == claimUnneeded:
		c.end = p.writtenEnd
	}
	c.phase = claimUnneeded
	c.proceeds = false
	c.idleSince = 0
}

// resumeNotedClaim is called when a replica begins to lead. p.mu is held.
func (p *Partition) resumeNotedClaim() {
	if p.claim.noted {
		p.claim.phase = claimOpening
		p.manager.claims.add(p)
	}
}

// beginVerification is called when a replica begins to follow.
func (f *followerState) beginVerification() {
	m := f.p.manager
	stored := controller.AckClaims{Image: m.image.Load()}.Has(f.p.id, m.nodeID)
	f.p.mu.Lock()
	defer f.p.mu.Unlock()
	if f.p.follower == f && (stored || f.p.claim.noted) {
		f.p.claim.phase = claimUnverified
		f.claimed.Store(true)
	}
}

// verifyClaim is called with each response in which the leader has found no divergence.
func (f *followerState) verifyClaim(leaderStart kafkaproto.Offset) {
	if !f.claimed.Load() {
		return
	}
	f.p.mu.Lock()
	defer f.p.mu.Unlock()
	end := f.p.claim.end
	if deleted := f.sent.LastEpoch >= 0 && f.sent.Offset <= leaderStart; deleted || f.sent.Offset < end {
		f.closeClaim(controller.ClaimUnverified, end)
	} else {
		f.closeClaim(controller.ClaimKept, end)
	}
}

// mayTruncate reports whether a DoTruncate or DoReset may go ahead, and otherwise tells the controller what it would remove.
func (f *followerState) mayTruncate(a replication.Action) bool {
	if !f.claimed.Load() {
		return true
	}
	f.p.mu.Lock()
	defer f.p.mu.Unlock()
	switch end := f.p.claim.end; {
	case a.To < end && !planted.Is(planted.TruncationUnreported):
		f.closeClaim(controller.ClaimTruncated, a.To)
	case a.Do == replication.DoReset:
		f.closeClaim(controller.ClaimUnverified, end)
	default:
		return true
	}
	return f.p.claim.proceeds || f.p.claim.phase != claimClosing
}

// closeClaim queues the update, unless there has been one in this epoch. p.mu is held.
func (f *followerState) closeClaim(change controller.ClaimChange, offset kafkaproto.Offset) {
	p := f.p
	if p.follower == f && p.claim.phase == claimUnverified {
		p.claim.phase = claimClosing
		p.claim.closing = controller.ClaimUpdate{ID: p.id, LeaderEpoch: f.metadataLeader.epoch, Change: change, Offset: offset, Noted: p.claim.noted}
		p.manager.claims.add(p)
	}
}

// claimUpdate returns the update that is due, if any.
func (p *Partition) claimUpdate(stored controller.AckClaims, now time.Duration) (_ controller.ClaimUpdate, due bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c := &p.claim
	switch {
	case c.phase == claimClosing:
		return c.closing, true
	case p.unavailable != nil:
		return controller.ClaimUpdate{}, false
	}
	update := controller.ClaimUpdate{ID: p.id, LeaderEpoch: p.leader.Epoch(), Change: controller.ClaimOpened}
	if c.phase == claimOpening {
		return update, true
	}
	if c.idleSince == 0 || c.acknowledged != p.acknowledged {
		c.idleSince = now
		c.acknowledged = p.acknowledged
	}
	committed := p.leader.HighWatermark() >= min(p.acknowledged, p.writtenEnd)
	if !committed || now-c.idleSince < c.idleLimit || !stored.Has(p.id, p.manager.nodeID) { // the lookup is last, because it is slow
		return update, false
	}
	if c.phase == claimOpen {
		c.closedAt = now
	}
	c.phase = claimUnneeded // before the update is sent, because it may take effect without a response
	update.Change = controller.ClaimKept
	return update, true
}

// claimUpdated handles an update that the controller has stored, or does not support.
func (p *Partition) claimUpdated(u controller.ClaimUpdate, stored bool) {
	p.mu.Lock()
	c := &p.claim
	opened := c.phase == claimOpening && u.Change == controller.ClaimOpened
	if p.metadataLeader.epoch == u.LeaderEpoch && (opened || c.phase == claimClosing) {
		switch {
		case !stored:
			c.proceeds = c.proceeds || !opened
		case opened:
			c.phase = claimOpen
			c.idleSince = 0
		default:
			c.phase = claimUnneeded
			p.follower.claimed.Store(false)
		}
		c.noted = c.noted && !stored
		c.proceeds = c.proceeds && !stored
	}
	p.unlockAndNotify(false)
}
