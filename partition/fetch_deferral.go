package partition

import (
	"sync/atomic"
	"time"
)

// fetchDeferral decides when a follower that has appended records defers its next fetch until their sync has ended.
//
// An early fetch, which is sent before that (fetch_cycle.go), gets further records into the very next sync. But the
// report of the sync then needs a request of its own, so early fetches double the requests, and cost a quarter of a
// cluster's CPU. A deferred fetch is also the report. It delays only the records that reach the leader during the sync,
// by at most the remainder of that sync. A fetch is deferred in two cases:
//
//   - Recent early fetches returned no records, so few would be delayed. Every probeInterval-th fetch is still early,
//     which detects a change of the load.
//   - The processors are near their limit, so the saved CPU time outweighs the delay.
//
// fetchCycle.mu guards it, except for timerRuns.
type fetchDeferral struct {
	sinceOverlap int         // responses with records since an early fetch last returned any
	timerRuns    atomic.Bool // see maxDeferral
}

const (
	// probeInterval is prime, so that the probes do not always meet the same phase of a periodic load.
	probeInterval = 7
	// After a response of maxDeferredBytes, the cost of a request no longer matters, and the leader may have a backlog.
	maxDeferredBytes = 512 << 10
	// maxDeferral keeps a follower fetching while its disk stalls. Starting a timer can wake a thread, so all deferrals
	// within that time share one, and a fetch is deferred only while it runs.
	maxDeferral = 50 * time.Millisecond
)

// observe records a response with records, and whether its request was an early fetch.
func (d *fetchDeferral) observe(early bool) {
	if d.sinceOverlap++; early {
		d.sinceOverlap = 0
	}
}

// pays reports whether the fetch after a response with that many bytes of records should be deferred.
func (d *fetchDeferral) pays(bytes int, cpuBusy func() bool) bool {
	sparse := d.sinceOverlap > probeInterval && d.sinceOverlap%probeInterval != 0
	return bytes < maxDeferredBytes && (sparse || cpuBusy != nil && cpuBusy())
}

// deferFetch reports whether the next fetch waits for the sync of that many appended bytes, and if so starts the timer.
func (fc *fetchCycle) deferFetch(bytes int) bool {
	d := &fc.deferral
	if s := &fc.m.replica; !s.defersFetches || !d.pays(bytes, s.cpuBusy) {
		return false
	}
	if !d.timerRuns.Swap(true) {
		fc.m.env.Clock.AfterFunc(maxDeferral, func() {
			d.timerRuns.Store(false)
			signalOne(fc.wake)
		})
	}
	return true
}
