package jobs

// A job that makes progress can still be too slow. The age of its oldest due work shows that, but not alone: all of an old backlog becomes
// due at once, so its age rises until the job has caught up. And no job has a trustworthy date for its work, because clients set the
// timestamps of records. So the Watcher dates work by when it first saw it, and a job falls behind if
//
//   - its oldest due work is older than MaxAge, and
//   - the waiting work has reached a new high in minRises periods, while the age was above half of that. One jump does not suffice, so
//     neither does an outage, nor a new backlog.
//
// It stops when the age is below half of MaxAge, or the waiting work is well below its high in minFalls consecutive periods. A backlog that
// stays level, as when retention limits it, is still reported.
//
// Waiting work rises during each unit of work, such as a round, and drops at its end. A period therefore ends only when a unit does.
// Amounts are compared with the job's own throughput, so the rule does not depend on their unit.

import (
	"slices"
	"time"
)

// MaxAge is how long due work may wait, beyond Queue.Grace, while the backlog grows.
const MaxAge = time.Minute

const (
	minPeriod = 25 * time.Second
	minRises  = 3
	minFalls  = 2
	// A change of the waiting work counts if the job needs this long for the difference.
	riseTime = 10 * time.Second
	fallTime = time.Minute
	// Work that arrives within this fraction of the age shares a date, which bounds the memory.
	arrivalsPerAge    = 16
	minArrivalSpacing = 5 * time.Second
)

// Queue is the work of a job that must keep up with the traffic. All amounts have the same unit. The zero value has no work.
type Queue struct {
	// Done is the total that has left the queue.
	Done int64
	// Waiting is all that is not done. Due is the part that the job would do now, if it were fast enough.
	Waiting, Due int64
	// Grace is how long due work may wait by design.
	Grace time.Duration
}

// arrival says that the work below a value of Queue.Done was due at a time.
type arrival struct {
	end int64
	at  time.Time
}

// queueHistory is what a Watcher knows of a queue since it last had no due work.
type queueHistory struct {
	arrivals []arrival // of the work that is not done, oldest first

	periodStart time.Time
	periodDone  int64 // Queue.Done at periodStart
	lastDone    int64 // in the previous sample

	high         int64 // the level with which Queue.Waiting is compared
	rises, falls int
	behind       bool
}

// observe applies the rule to a sample with due work, and returns the age of the oldest.
func (h *queueHistory) observe(now time.Time, q Queue) time.Duration {
	age := h.age(now, q)
	switch {
	case age-q.Grace <= MaxAge/2:
		*h = queueHistory{arrivals: h.arrivals, periodStart: now, periodDone: q.Done, high: q.Waiting}
	case q.Done != h.lastDone && now.Sub(h.periodStart) >= minPeriod:
		h.endPeriod(now, q, age)
	}
	h.lastDone = q.Done
	return age
}

// age updates the arrivals, assuming that the oldest work is done first. q.Due is positive.
func (h *queueHistory) age(now time.Time, q Queue) time.Duration {
	h.arrivals = slices.DeleteFunc(h.arrivals, func(a arrival) bool { return a.end <= q.Done })
	end := q.Done + q.Due
	if len(h.arrivals) == 0 {
		h.arrivals = append(h.arrivals, arrival{end, now})
		return 0
	}
	age := now.Sub(h.arrivals[0].at)
	last := &h.arrivals[len(h.arrivals)-1]
	covering := slices.IndexFunc(h.arrivals, func(a arrival) bool { return a.end >= end })
	switch {
	case covering >= 0: // nothing has arrived, and some work may no longer be due
		h.arrivals = h.arrivals[:covering+1]
		h.arrivals[covering].end = end
	case now.Sub(last.at) < max(age/arrivalsPerAge, minArrivalSpacing):
		last.end = end
	default:
		h.arrivals = append(h.arrivals, arrival{end, now})
	}
	return age
}

func (h *queueHistory) endPeriod(now time.Time, q Queue, age time.Duration) {
	perSecond := float64(max(q.Done-h.periodDone, 0)) / now.Sub(h.periodStart).Seconds()
	change := float64(q.Waiting - h.high)
	h.periodStart = now
	h.periodDone = q.Done
	switch {
	case change > perSecond*riseTime.Seconds():
		h.high = q.Waiting
		h.rises++
		h.falls = 0
		h.behind = h.behind || (h.rises >= minRises && age-q.Grace > MaxAge)
	case -change <= perSecond*fallTime.Seconds():
		h.falls = 0
	case h.falls+1 < minFalls:
		h.falls++
	default: // it is catching up
		h.high = q.Waiting
		h.rises = 0
		h.falls = 0
		h.behind = false
	}
}
