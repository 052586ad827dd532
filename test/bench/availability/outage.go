package main

import (
	"fmt"
	"time"
)

// successes has the times of each partition's successful writes or reads, in order.
type successes [partitionCount][]time.Time

// outage is the time without service during an observation.
type outage struct {
	Seconds float64 `json:"seconds"`
	// Ongoing is set if some partition was still without service at the end. Seconds is then a lower bound.
	Ongoing bool `json:"ongoing"`
}

func (o outage) String() string {
	if o.Ongoing {
		return fmt.Sprintf("≥ %.1f", o.Seconds)
	}
	return fmt.Sprintf("%.1f", o.Seconds)
}

// worstOutage adds up, for each series of successes, the gaps that are longer than maxGap, and returns the largest total.
// Such a gap counts in full. The start and the end of the observation delimit the first and the last gap.
func worstOutage(series [][]time.Time, start, end time.Time, maxGap time.Duration) outage {
	var worst outage
	for _, times := range series {
		var total time.Duration
		previous := start
		for _, t := range times {
			if t.Before(start) || t.After(end) {
				continue
			}
			if gap := t.Sub(previous); gap > maxGap {
				total += gap
			}
			previous = t
		}
		if gap := end.Sub(previous); gap > maxGap {
			total += gap
			worst.Ongoing = true
		}
		worst.Seconds = max(worst.Seconds, total.Seconds())
	}
	return worst
}

// longestGap returns the longest time between start and end in which one of the series has no success.
func longestGap(series [][]time.Time, start, end time.Time) (longest time.Duration) {
	for _, times := range series {
		previous := start
		for _, t := range times {
			if t.After(start) && t.Before(end) {
				longest = max(longest, t.Sub(previous))
				previous = t
			}
		}
		longest = max(longest, end.Sub(previous))
	}
	return longest
}

// outages returns the time without writes and without reads. A consumer that cannot commit counts as being without reads.
func (h history) outages(start, end time.Time, maxGap time.Duration) (writes, reads outage) {
	return worstOutage(h.writes[:], start, end, maxGap), worstOutage(append(h.reads[:], h.commits), start, end, maxGap)
}

// steady reports whether there was no outage in the period before now.
func (h history) steady(now time.Time, period, maxGap time.Duration) bool {
	writes, reads := h.outages(now.Add(-period), now, maxGap)
	return writes == outage{} && reads == outage{}
}
