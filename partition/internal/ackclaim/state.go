// Package ackclaim is a replica's side of ack claims, which controller/ack_claims.go defines. It is pure, and partition/ack_claims.go
// drives it.
//
// A leader without a claim acknowledges an acks=1 append only once the high watermark has passed it, or the controller has stored the
// claim, whichever comes first. If neither happens soon, it notes the claim on its disk.
//
// A former leader compares its log with its successor's in its first fetch. If it has to truncate acknowledged records, it waits until the
// controller knows. Otherwise it could crash in between, and would find nothing to truncate after its restart.
package ackclaim

import (
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// A leader closes its claim after MinIdle without an acks=1 write. If it needs another one within maxIdle, it keeps that idleGrowth times
// as long, so that a slow but steady producer soon stops changing the metadata.
const (
	MinIdle    = 5 * time.Second
	maxIdle    = 20 * time.Minute
	idleGrowth = 4
)

// phase is the state of a claim in one leader epoch.
type phase int8

const (
	unneeded phase = iota // a follower without a claim, or a leader that has not opened one; it may have inherited one

	opening      // a leader withholds its acks until the controller has stored the claim
	openingNoted // it acknowledges because its disk has the claim, and still repeats its update
	open

	unverified // a follower with a claim has yet to compare its log with the leader's
	closing    // it truncates no acknowledged record until the controller has stored the result
)

// State is what a replica knows about its claim.
type State struct {
	phase phase
	// noted is set while the log directories have, or are about to get, a claim that the controller may not know of. It outlasts the epoch.
	noted bool
	// update is what the controller must learn while the claim is opening or closing. Its leader epoch is that of the current role.
	update controller.ClaimUpdate
	// end is the end of the records that this replica may have acknowledged as the leader, or counted as a follower, in an earlier epoch.
	end kafkaproto.Offset

	acknowledged kafkaproto.Offset // Replica.Acknowledged since idleSince
	idleSince    time.Duration
	idleLimit    time.Duration
	closedAt     time.Duration // 0 if it has closed none as the leader
}

// Replica is the state of the replica's role and log.
type Replica struct {
	Leads, Follows bool
	Serves         bool // it leads, and its directory has not failed
	HighWatermark  kafkaproto.Offset
	Acknowledged   kafkaproto.Offset // no record from here on has been acknowledged with acks=1
	LogEnd         kafkaproto.Offset
}

// New returns the state of a replica without a role. noted is set if the previous process has noted its claim.
func New(id kafkaproto.TopicPartition, logEnd kafkaproto.Offset, noted bool) State {
	return State{update: controller.ClaimUpdate{ID: id}, end: logEnd, idleLimit: MinIdle, noted: noted}
}

// Active reports whether the replica has opened a claim in this epoch, or has yet to close one.
func (s *State) Active() bool { return s.phase != unneeded }

// Noted reports whether the note in the log directories must list the replica.
func (s *State) Noted() bool { return s.noted }

// Covers reports whether the leader may acknowledge records above its high watermark.
func (s *State) Covers() bool { return s.phase == open || s.phase == openingNoted }

func (s *State) isOpening() bool { return s.phase == opening || s.phase == openingNoted }

// EndRole must precede Lead and Follow. r still has the role that ends.
func (s *State) EndRole(r Replica) {
	switch {
	case r.Leads:
		s.end = max(min(r.Acknowledged, r.LogEnd), r.HighWatermark)
	case r.Follows && s.phase == unneeded:
		s.end = r.LogEnd
	}
	s.phase = unneeded
	s.idleSince = 0
}

// Lead begins an epoch as the leader, and reports whether an update has become due.
func (s *State) Lead(epoch kafkaproto.LeaderEpoch) (due bool) {
	s.update = controller.ClaimUpdate{ID: s.update.ID, LeaderEpoch: epoch, Change: controller.ClaimOpened}
	if s.noted {
		s.phase = opening
	}
	return s.noted
}

// Open requests a claim for an append that it does not cover, and reports whether an update has become due. Times are never 0.
func (s *State) Open(now time.Duration) (due bool) {
	if s.phase != unneeded {
		return false
	}
	s.phase = opening
	if s.closedAt != 0 && now-s.closedAt < maxIdle {
		s.idleLimit = min(s.idleLimit*idleGrowth, maxIdle)
	} else {
		s.idleLimit = MinIdle
	}
	return true
}

// BeginNote reports whether the replica is a leader that waits for its claim. If so, the caller writes the note, and then calls NoteWritten.
func (s *State) BeginNote() bool {
	s.noted = s.noted || s.phase == opening
	return s.phase == opening
}

// NoteWritten lets the leader acknowledge without the controller.
func (s *State) NoteWritten() {
	if s.phase == opening && s.noted {
		s.phase = openingNoted
	}
}

// Follow begins an epoch as a follower. stored is set if the metadata has a claim of the replica.
func (s *State) Follow(epoch kafkaproto.LeaderEpoch, stored bool) {
	s.update.LeaderEpoch = epoch
	if stored || s.noted {
		s.phase = unverified
	}
}

// Verify handles a fetch at an offset in which the leader has found no divergence, and reports whether an update has become due. deleted is
// set if the leader no longer has the preceding record, and so could not compare it.
func (s *State) Verify(offset kafkaproto.Offset, deleted bool) (due bool) {
	if deleted || offset < s.end {
		return s.close(controller.ClaimUnverified, s.end)
	}
	return s.close(controller.ClaimKept, s.end)
}

// Truncate reports whether a follower may truncate its log to an offset now, or restart it there if reset is set, and whether an update has
// become due.
func (s *State) Truncate(to kafkaproto.Offset, reset bool) (allowed, due bool) {
	switch {
	case to < s.end && !planted.Is(planted.TruncationUnreported):
		due = s.close(controller.ClaimTruncated, to)
	case reset:
		due = s.close(controller.ClaimUnverified, s.end)
	default:
		return true, false
	}
	return s.phase != closing, due
}

// close makes the update due, unless there has been one in this epoch.
func (s *State) close(change controller.ClaimChange, offset kafkaproto.Offset) (due bool) {
	if s.phase != unverified {
		return false
	}
	s.phase = closing
	s.update.Change = change
	s.update.Offset = offset
	s.update.Noted = s.noted
	return true
}

// Next returns the update to send, if any. It also closes the claim of an idle leader, so it must be called periodically while the metadata
// has one. stored looks that up, and is called last because it is slow.
func (s *State) Next(now time.Duration, r Replica, stored func() bool) (_ controller.ClaimUpdate, due bool) {
	if s.phase == closing || (r.Serves && s.isOpening()) {
		return s.update, true
	}
	if !r.Serves {
		return controller.ClaimUpdate{}, false
	}
	if s.idleSince == 0 || s.acknowledged != r.Acknowledged {
		s.idleSince = now
		s.acknowledged = r.Acknowledged
	}
	committed := r.HighWatermark >= min(r.Acknowledged, r.LogEnd)
	if !committed || now-s.idleSince < s.idleLimit || !stored() {
		return controller.ClaimUpdate{}, false
	}
	if s.phase == open {
		s.closedAt = now
	}
	s.phase = unneeded // before the update is sent, because it may take effect without a response
	kept := s.update
	kept.Change = controller.ClaimKept
	return kept, true
}

// Responded handles an update that the controller has stored. It ignores one of another epoch.
func (s *State) Responded(u controller.ClaimUpdate) {
	switch {
	case u.LeaderEpoch != s.update.LeaderEpoch:
	case s.isOpening() && u.Change == controller.ClaimOpened:
		s.phase = open
		s.noted = false
		s.idleSince = 0
	case s.phase == closing:
		s.phase = unneeded
		s.noted = false
	}
}
