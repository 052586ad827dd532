package diagnosis

import (
	"slices"
	"time"
)

// blocker is the record that had waited longest when the group last had members. A member that hangs on it leaves after
// max.poll.interval.ms, and the group must not then look like a batch job between two runs. The zero value means that there is none.
type blocker struct {
	position  Position
	committed int64
	since     instant // without progress
	ownedAt   instant
	stuck     bool
	inherited Loop // the member's departure from the previous coordinator, as of the History's origin
}

// hang is a blocker in a Memo.
type hang struct {
	Position  Position      `json:"position"`
	Committed int64         `json:"committed"`
	Wait      time.Duration `json:"wait"`
	Departure Loop          `json:"departure"`
}

// noteBlocker remembers the record while there are members, and forgets it when it no longer waits.
func (v *verdict) noteBlocker() {
	b := &v.h.blocker
	if len(v.o.Members) == 0 {
		i := slices.IndexFunc(v.o.Partitions, func(p Partition) bool { return p.Topic == b.position.Topic && p.ID == b.position.Partition })
		if i >= 0 && (v.o.Partitions[i].Committed != b.committed || v.o.Partitions[i].Next > b.position.Offset) {
			*b = blocker{}
		}
		return
	}
	*b = blocker{}
	var rank instant
	for _, e := range v.unread {
		if e.Member != nil && (b.since == 0 || e.rank() < rank) {
			t := e.track
			since := max(t.waitingSince, t.readSince, t.fetches.at)
			rank = e.rank()
			*b = blocker{position: e.position(), committed: e.Committed, since: since, ownedAt: t.ownedAt, stuck: t.stuck}
		}
	}
}

// findHang returns the departure of the group's last member if that member hangs, or else nil. Churn remembers it for maxCycle. Only Java's
// classic consumer gives a reason, so other members count if they were stuck, and left just when max.poll.interval.ms had passed.
func (h *History) findHang(o *Observation) *Loop {
	b, timeout, left := &h.blocker, &o.Failures, &o.Restarts
	switch {
	case len(o.Members) > 0 || b.since == 0 || h.now-b.since < minStuck:
		return nil
	case b.inherited.Count > 0:
		l := b.inherited
		l.Ago += h.now - firstInstant
		if l.Ago <= maxCycle {
			return &l
		}
	case timeout.Cause == pollTimeout && (left.Count == 0 || timeout.Ago < left.Ago):
		return timeout
	case b.stuck && left.Cause == Left && left.Reason == "" && (h.now-left.Ago-max(b.since, b.ownedAt)-left.MaxPoll).Abs() <= pollSlack:
		return left
	}
	return nil
}

func (v *verdict) hanging(l *Loop) {
	v.State = Stuck
	v.Warning = true
	v.Partitions = []Position{v.h.blocker.position}
	exceeded := "exceeded"
	if l.Cause != pollTimeout {
		exceeded = "probably exceeded"
	}
	v.note("no progress for %s", span(v.h.now-v.h.blocker.since))
	v.note("%s ago, %s %s max.poll.interval.ms (%s) and left, so the group has no members",
		span(l.Ago), describeClient(l.Member.ClientID, l.Member.Host), exceeded, span(l.MaxPoll))
	v.noteRetention(v.unread)
}
