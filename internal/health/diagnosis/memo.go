package diagnosis

import "time"

// Memo is the part of a History that the next coordinator would need minutes to learn again. Times are relative to its creation, so clocks
// need not agree.
type Memo struct {
	Group   string           `json:"group"`
	Cadence time.Duration    `json:"cadence,omitempty"`
	Stuck   []stuckPartition `json:"stuck,omitempty"`
	Trend   trend            `json:"trend,omitempty"`
	Loop    *Loop            `json:"loop,omitempty"`
	Hang    *hang            `json:"hang,omitempty"`
	// Unjoined is set if the group's consumers commit without joining.
	Unjoined bool `json:"unjoined,omitempty"`
	// Polls is History.polls.
	Polls bool `json:"polls,omitempty"`
}

type stuckPartition struct {
	Topic     string        `json:"topic"`
	Partition int32         `json:"partition"`
	Owner     string        `json:"owner"`
	Committed int64         `json:"committed"`
	Completed int64         `json:"completed"`
	Next      int64         `json:"next"`
	Records   int64         `json:"records"`
	Wait      time.Duration `json:"wait"`
}

// IsEmpty reports whether a new History is as good as one that resumes from the memo.
func (m *Memo) IsEmpty() bool {
	return m.Cadence == 0 && len(m.Stuck) == 0 && len(m.Trend) == 0 && m.Loop == nil && m.Hang == nil && !m.Polls
}

// Memo returns the memo of the last observation.
func (h *History) Memo(group string) Memo {
	m := h.memo
	m.Group = group
	return m
}

func (h *History) newMemo(o *Observation, stuck []entry, loop Loop) Memo {
	m := Memo{Unjoined: len(o.Members) == 0 && (len(stuck) > 0 || len(h.trend) > 0), Polls: h.polls}
	if h.cadence*3/2 > minStuck {
		m.Cadence = h.cadence
	}
	for _, e := range stuck[:min(len(stuck), MaxListed)] {
		t := e.track
		m.Stuck = append(m.Stuck, stuckPartition{e.Topic, e.ID, t.owner, t.committed, t.completed, t.next, t.records, h.now - max(t.waitingSince, t.readSince)})
	}
	for _, p := range h.trend {
		p.At -= h.now
		m.Trend = append(m.Trend, p)
	}
	if loop.Count > 0 {
		m.Loop = new(loop)
	}
	return m
}

// resumed is what a History keeps of a Memo.
type resumed struct {
	behind, unjoined bool
	loop             Loop // as of the History's origin
}

// Resume starts the history of a group from a memo that is age old. Each part of the memo lasts only while observations agree with it.
func Resume(now time.Time, m *Memo, age time.Duration) *History {
	h := NewHistory(now)
	h.cadence = m.Cadence
	h.cadenceAt = h.now
	h.polls = m.Polls
	h.resumed = resumed{behind: len(m.Trend) > 1, unjoined: m.Unjoined}
	for _, s := range m.Stuck {
		since := max(h.now-age-s.Wait, 1)
		h.tracks[partitionKey{s.Topic, s.Partition}] = &track{
			known: true, stuck: true, committed: s.Committed, completed: s.Completed, start: s.Next, next: s.Next, records: s.Records,
			owner: s.Owner, ownedAt: since, readSince: since, waitingSince: since,
		}
	}
	if h.resumed.behind {
		for _, p := range m.Trend {
			p.At += h.now - age
			h.trend = append(h.trend, p)
		}
	}
	if m.Loop != nil {
		h.resumed.loop = *m.Loop
		h.resumed.loop.Ago += age
	}
	if m.Hang != nil {
		h.blocker = blocker{position: m.Hang.Position, committed: m.Hang.Committed, since: max(h.now-age-m.Hang.Wait, 1), inherited: m.Hang.Departure}
		h.blocker.inherited.Ago += age
	}
	return h
}

// apply initializes a track of the first observation.
func (r *resumed) apply(h *History, t *track) {
	if h.round > 1 {
		return
	}
	t.behind = r.behind
	if r.unjoined {
		t.committedAt = h.now
		t.commitGap = minStuck / 2
	}
}

// continueLoop returns the memo's loop, extended by the departures that this coordinator has seen, or the zero Loop once it has ended.
func (r *resumed) continueLoop(h *History, o *Observation) Loop {
	if r.loop.Count == 0 {
		return Loop{}
	}
	own := o.Restarts
	if r.loop.Cause.isFailure() {
		own = o.Failures
	}
	l := r.loop
	l.Ago += h.now - firstInstant
	if own.Count > 0 {
		own.Count += l.Count
		own.Cycle = max(own.Cycle, l.Cycle)
		l = own
	}
	due := l
	if own.Count == 0 && l.Cause == returned {
		// This coordinator cannot recognize the return of a member that joined the previous one, and the memo may lack the return before.
		due.Ago -= 2 * l.Cycle
	}
	if !due.continues() {
		r.loop = Loop{}
		return Loop{}
	}
	return l
}
