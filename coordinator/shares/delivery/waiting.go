package delivery

import (
	"math"
	"slices"
	"sort"
	"time"

	"github.com/streambus/streambus/coordinator/shares/internal/ranges"
	"github.com/streambus/streambus/internal/concurrency/backoff"
	"github.com/streambus/streambus/kafkaproto"
)

// waitingSet holds the available records of a share partition with a backoff, whether or not they are due. It has no
// entries for the completed records between them.
type waitingSet struct {
	list        ranges.List[entry, summary, entryTraits]
	records     int64
	undelivered int64     // those of records with a delivery count of 0
	origin      time.Time // the times of entries are relative to it, which halves their size
}

// entry is a range of waiting records. Its 32 bytes are most of the leader's memory for a backoff.
type entry struct {
	first, last       kafkaproto.Offset
	due               time.Duration // when the backoff ends, or ended
	firstDeliverySize int32
	count             int16
	jitter            uint8
	ending            ending
}

// Special values of entry.due and summary.nextDue.
const (
	ended time.Duration = math.MinInt64
	never time.Duration = math.MaxInt64
)

func (e *entry) records() int64 { return int64(e.last-e.first) + 1 }

// clip returns the part of the entry from first to last. Its first offset exceeds its last if there is none.
func (e *entry) clip(first, last kafkaproto.Offset) entry {
	part := *e
	part.first, part.last = max(e.first, first), min(e.last, last)
	return part
}

// delay returns the length of the entry's backoff. Jitter only lengthens it, so the configured backoff is a minimum.
func (e *entry) delay(o *Options) time.Duration {
	if o.Backoff == 0 {
		return 0
	}
	delay := backoff.Delay(o.Backoff, o.MaxBackoff, int(e.count)-1)
	return min(delay+delay/5*time.Duration(e.jitter)/maxJitter, o.MaxBackoff)
}

// summary describes a chunk of entries.
type summary struct {
	inBackoff int64         // records whose backoff has not ended
	nextDue   time.Duration // the earliest end of their backoffs
	anyEnded  bool
}

type entryTraits struct{}

func (entryTraits) Last(e entry) kafkaproto.Offset { return e.last }

func (entryTraits) Summarize(entries []entry) summary {
	s := summary{nextDue: never}
	for i := range entries {
		if e := &entries[i]; e.due == ended {
			s.anyEnded = true
		} else {
			s.inBackoff += e.records()
			s.nextDue = min(s.nextDue, e.due)
		}
	}
	return s
}

// relative converts a time to that of entries.
func (w *waitingSet) relative(t time.Time) time.Duration {
	if w.origin.IsZero() {
		w.origin = t
	}
	return t.Sub(w.origin)
}

// firstFrom returns the lowest waiting offset from an offset on, or the maximum offset if there is none.
func (w *waitingSet) firstFrom(from kafkaproto.Offset) kafkaproto.Offset {
	for e := range w.list.From(from) {
		return max(e.first, from)
	}
	return math.MaxInt64
}

// count adds an entry to the totals, or subtracts it if sign is -1.
func (w *waitingSet) count(e *entry, sign int64) {
	if w.records += sign * e.records(); e.count == 0 {
		w.undelivered += sign * e.records()
	}
}

func anyEntry(*entry) bool { return true }

// add inserts records that are not in the set.
func (w *waitingSet) add(e entry) {
	w.count(&e, 1)
	w.list.Edit(e.first, e.last, func(entries []entry) []entry {
		return slices.Insert(entries, sort.Search(len(entries), func(i int) bool { return entries[i].first > e.last }), e)
	})
}

// remove removes the records from first to last whose entries match, and returns them.
func (w *waitingSet) remove(first, last kafkaproto.Offset, matches func(*entry) bool) (removed []entry) {
	w.list.Edit(first, last, func(entries []entry) []entry {
		from := sort.Search(len(entries), func(i int) bool { return entries[i].last >= first })
		to := from
		var kept []entry
		for ; to < len(entries) && entries[to].first <= last; to++ {
			e := &entries[to]
			if !matches(e) {
				kept = append(kept, *e)
				continue
			}
			if e.first < first {
				kept = append(kept, e.clip(e.first, first-1))
			}
			if e.last > last {
				kept = append(kept, e.clip(last+1, e.last))
			}
			part := e.clip(first, last)
			w.count(&part, -1)
			removed = append(removed, part)
		}
		return slices.Replace(entries, from, to, kept...)
	})
	return removed
}

// firstEnded returns the first records at or after an offset whose backoff has ended.
func (w *waitingSet) firstEnded(from kafkaproto.Offset) (entry, bool) {
	chunks := w.list.Chunks(from)
	for i := range chunks {
		if !chunks[i].Summary.anyEnded {
			continue
		}
		for j := range chunks[i].Ranges {
			if e := &chunks[i].Ranges[j]; e.due == ended && e.last >= from {
				return e.clip(from, e.last), true
			}
		}
	}
	return entry{}, false
}

// nextDue returns the earliest end of a backoff, or zero if there is none.
func (w *waitingSet) nextDue() time.Time {
	next := never
	chunks := w.list.Chunks(0)
	for i := range chunks {
		next = min(next, chunks[i].Summary.nextDue)
	}
	if next == never {
		return time.Time{}
	}
	return w.origin.Add(next)
}

// update calls change for each entry whose backoff ends by a time, and reports whether there was one.
func (w *waitingSet) update(by time.Duration, change func(*entry)) (changed bool) {
	chunks := w.list.Chunks(0)
	for i := range chunks {
		c := &chunks[i]
		if c.Summary.inBackoff == 0 || c.Summary.nextDue > by {
			continue
		}
		for j := range c.Ranges {
			if e := &c.Ranges[j]; e.due != ended && e.due <= by {
				change(e)
			}
		}
		c.Summary, changed = entryTraits{}.Summarize(c.Ranges), true
	}
	return changed
}

// expire ends the backoffs that are due, and reports whether there were any.
func (w *waitingSet) expire(now time.Time) bool {
	return w.records > 0 && w.update(w.relative(now), func(e *entry) { e.due = ended })
}

// reschedule applies changed options to the backoffs that have not ended.
func (w *waitingSet) reschedule(old, current *Options) {
	w.update(never, func(e *entry) { e.due += e.delay(current) - e.delay(old) })
}

// inBackoff returns the number of records whose backoff ends after now, and the earliest of those ends.
func (w *waitingSet) inBackoff(now time.Time) (records int64, next time.Time) {
	after, first := now.Sub(w.origin), never
	for _, c := range w.list.Chunks(0) {
		if c.Summary.nextDue > after {
			records += c.Summary.inBackoff
			first = min(first, c.Summary.nextDue)
			continue
		}
		for i := range c.Ranges {
			if e := &c.Ranges[i]; e.due > after {
				records += e.records()
				first = min(first, e.due)
			}
		}
	}
	if records > 0 {
		next = w.origin.Add(first)
	}
	return records, next
}
