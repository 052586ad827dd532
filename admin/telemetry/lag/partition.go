package lag

import (
	"time"

	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// Partition is a group's position in a log. Each sample starts from a copy of the last one, and calls Commit, Prepare, SetLookup if the
// leader has searched, and Group.Observe. None of it depends on the member, so a rebalance resets nothing. It has no pointers, because a
// coordinator may have a million.
type Partition struct {
	ID kafkaproto.PartitionID
	// Member is 1 plus the index in Membership.Members, or 0.
	Member    int32
	Committed kafkaproto.Offset // or the start offset of a share partition, or -1
	End       kafkaproto.Offset // -1 if the leader did not respond, and then the next two mean nothing unless Stale is set
	// Records is the lag. Without a committed offset, it counts the records that have arrived since the group subscribed.
	Records int64
	Since   kafkaproto.Timestamp // of the first unread record, but not before its arrival; -1 if there is none
	Fetch   kafkaproto.Offset    // where the member's client fetches, or -1
	// Stale means that Records and Since are from an earlier sample with the same committed offset. The lag can only have grown since.
	Stale bool
	// Unconfirmed is set while a share coordinator has not sent Committed.
	Unconfirmed bool

	search    partition.Search
	condition condition
	moved     bool // the committed offset was seen to change
	expiring  bool
	warns     bool
	completed int32 // records of a share partition that follow Committed, and need no further delivery

	next      kafkaproto.Offset    // the first unread record, or where its search continues; -1 until it is known
	firstEnd  kafkaproto.Offset    // of the log when the group was first seen at this position or an earlier one; -1 until it is known
	base      int64                // Records minus End, so a growing log needs no further lookup
	deleted   int64                // offsets between Committed and next that were deleted
	timestamp kafkaproto.Timestamp // see Lookup.Since

	positionedAt monotime.Instant // no record has waited for the group before this time
	movedAt      monotime.Instant // Committed has not changed after this time
	waitingSince monotime.Instant // of the record at next, or 0
	stalledAt    monotime.Instant // since when unread records, a member of the group and the same Committed have coincided, or 0
}

// condition is the State of a partition, in the order in which they decide the State of the group.
type condition int8

const (
	current condition = iota
	unknown
	notCommitting
	behind
	stuck
)

var conditionStates = [...]diagnosis.State{diagnosis.Current, diagnosis.Unknown, diagnosis.NotCommitting, diagnosis.Behind, diagnosis.Stuck}

// NewPartition returns a partition without a committed offset.
func NewPartition(id kafkaproto.PartitionID) Partition {
	return Partition{ID: id, Committed: -1, End: -1, Since: -1, Fetch: -1, next: -1, firstEnd: -1, timestamp: -1}
}

// Known reports whether the leader returned the partition's end offset.
func (p *Partition) Known() bool { return p.End >= 0 }

// Behind is the age of the first unread record. A record from a clock that is ahead has no age.
func (p *Partition) Behind(now time.Time) time.Duration {
	if p.Since < 0 {
		return 0
	}
	return max(now.Sub(time.UnixMilli(int64(p.Since))), 0)
}

// Commit sets the committed offset, which was written at the given time, and returns the group's progress in records.
func (p *Partition) Commit(now time.Time, offset kafkaproto.Offset, completed int32, written kafkaproto.Timestamp) (progress int64) {
	offset = max(offset, -1)
	if offset == p.Committed && completed == p.completed {
		return 0
	}
	before := *p
	*p = NewPartition(p.ID)
	p.Member = before.Member
	p.Committed = offset
	p.completed = completed
	p.next = offset
	p.base = -int64(offset)
	p.moved = before.next >= 0
	p.movedAt = monotime.Of(monotime.Past(now, time.UnixMilli(int64(written))))
	p.positionedAt = p.movedAt
	if before.next < 0 || offset < max(before.Committed, 0) {
		return 0
	}
	p.firstEnd = before.firstEnd
	p.positionedAt = before.positionedAt
	if before.Committed < 0 {
		return 0
	}
	return int64(offset-before.Committed) + int64(completed-before.completed)
}

// Prepare returns the offset that the leader should look up, or -1. Once the first unread record is found, it needs no further read. The
// lookup is urgent if the diagnosis depends on it, and otherwise only corrects the lag of records that have just arrived.
//
// l must be from the previous sample. A log start offset that is newer than the committed offset would make records that were consumed
// and then deleted look unread.
func (p *Partition) Prepare(now monotime.Instant, l *Log, o Objective) (from kafkaproto.Offset, urgent bool) {
	if p.next >= 0 && p.next < l.Start {
		if gap := int64(l.Start - p.next); p.Committed >= 0 && (gap > 1 || p.search != partition.SearchPending) { // a single offset may have been a marker
			p.deleted += gap
		}
		p.moveTo(l.Start)
	}
	if p.next < 0 || p.search == partition.SearchFound || (p.search == partition.SearchProvisional && l.Described && p.next >= l.Stable) {
		return -1, false
	}
	since := p.waitingSince
	if since == 0 && p.next < l.End {
		since = l.arrivalOf(p.next).by
	}
	return p.next, p.firstEnd < 0 || p.next < p.firstEnd || (since != 0 && now.Sub(since) > o.tolerance()/2)
}

func (p *Partition) moveTo(next kafkaproto.Offset) {
	p.next = next
	p.search = partition.SearchPending
	p.timestamp = -1
	p.waitingSince = 0
}

// SetLookup stores the result for the offset that Prepare has returned. l must already have the leader's response.
func (p *Partition) SetLookup(l *Log, found partition.Lookup) {
	if found.Records < 0 || p.next < l.Start { // the next Prepare counts what was deleted
		return
	}
	if found.Next != p.next {
		p.moveTo(found.Next)
	}
	p.search = found.Search
	p.base = p.deleted + found.Records - int64(max(l.End, p.next))
	if found.Since > p.timestamp {
		p.timestamp = found.Since
		p.Since = -1
	}
}

// measure updates the lag and the wait.
func (p *Partition) measure(now time.Time, at monotime.Instant, l *Log) {
	if !l.Responded {
		p.Stale = p.Stale || p.Known()
		p.End = -1
		return
	}
	switch {
	case p.Committed < 0 && (p.next < 0 || p.next > l.End): // auto.offset.reset decides about the older records
		p.restartAt(l.End)
		p.positionedAt = at
		p.firstEnd = l.End
	case p.next > max(l.End, p.Committed) || l.End < p.firstEnd || (p.search != partition.SearchPending && p.next >= l.End): // truncated
		p.restartAt(max(p.Committed, min(p.next, l.End)))
		p.firstEnd = l.End
	case p.firstEnd < 0:
		p.firstEnd = l.End
	}
	p.End = l.End
	p.Stale = false
	p.Records = max(int64(l.End)+p.base, 0)
	if p.next >= l.End {
		p.Since = -1
		p.waitingSince = 0
		return
	}
	if p.waitingSince != 0 && p.Since >= 0 {
		return
	}
	a := l.arrivalOf(p.next)
	if p.waitingSince == 0 {
		p.waitingSince = max(a.by, p.positionedAt)
	}
	arrived := a.after
	if p.timestamp < 0 {
		arrived = a.by
	}
	p.Since = max(p.timestamp, kafkaproto.Timestamp(now.Add(arrived.Sub(at)).UnixMilli()))
}

func (p *Partition) restartAt(next kafkaproto.Offset) {
	p.moveTo(next)
	p.base = p.deleted - int64(next)
}

// unread returns the records that still exist, and that the group has not committed.
func (p *Partition) unread() int64 {
	if p.waitingSince == 0 {
		return 0
	}
	return max(p.Records-p.deleted-int64(p.completed), 1)
}

func (p *Partition) wait(now monotime.Instant) time.Duration {
	if p.waitingSince == 0 {
		return 0
	}
	return now.Sub(p.waitingSince)
}

// predates reports whether the first unread record is older than the observations, so that its real wait may be much longer.
func (p *Partition) predates() bool { return p.waitingSince != 0 && p.next < p.firstEnd }

// unplaced reports whether the log has records from before the subscription, which may or may not be meant for the group.
func (p *Partition) unplaced(l *Log) bool { return p.Committed < 0 && p.firstEnd > l.Start }

// classify returns the partition's condition. commits is false for a group that has shown no intention to commit.
func (p *Partition) classify(now monotime.Instant, l *Log, tolerance time.Duration, commits bool) condition {
	late := p.wait(now) > tolerance
	stalled := p.stalledAt != 0 && now.Sub(p.stalledAt) > tolerance
	unplaced := p.unplaced(l)
	switch {
	case !p.Known() || p.Unconfirmed || (!l.Described && (p.waitingSince != 0 || unplaced)):
		return unknown
	case p.Committed > p.End: // it does not say which records the group has read
		return unknown
	case p.search == partition.SearchPending && (late || p.predates()): // there may be only markers and aborted records
		return unknown
	case (stalled && p.Fetch > p.next) || (!stalled && unplaced && p.Fetch >= p.next):
		return notCommitting
	case stalled && commits:
		return stuck
	case stalled || unplaced:
		return unknown
	case late || (p.predates() && p.moved):
		return behind
	case p.predates():
		return unknown
	}
	return current
}
