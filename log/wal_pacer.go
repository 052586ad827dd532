package log

import "time"

const (
	// paceInterval is the time between the starts of two paced syncs.
	paceInterval = 1500 * time.Microsecond
	// maxPaceDelay limits one wait. An idle Go process sleeps in whole milliseconds, so a longer one would take two, and two wake-ups.
	maxPaceDelay = time.Millisecond
	// A sync with this many appends or bytes does not wait, because its fixed cost no longer matters.
	maxPacedAppends = 16
	maxPacedBytes   = 1 << 20
	// paceWindow is the number of syncs between two decisions.
	paceWindow = 32
	// After pacing has stalled producers, the next attempt is made after a backoff in this range.
	minPaceBackoff = 250 * time.Millisecond
	maxPaceBackoff = 8 * time.Second
	// The disk is near its limit if syncs of at most smallSyncBytes take throttledRatio times as long as usual, and so leave it no
	// idle time, in throttledWindows windows in a row.
	smallSyncBytes   = 32 << 10
	throttledRatio   = 2
	throttledWindows = 16
	// usualWindows is the number of windows over which the usual time of a sync adapts to a slower disk: about a minute's.
	usualWindows = 2048
	// limitHold is how long a limit counts as reached after its last sign. Pacing itself removes those signs.
	limitHold = 10 * time.Second
)

// pacer decides whether syncs are spaced by paceInterval. It does no I/O, and belongs to the syncer.
//
// A sync costs about as much CPU and as many disk operations for one append as for ten. If appends arrive independently
// of acknowledgements, fewer syncs therefore save both, and add about a millisecond of latency. That pays only while the
// processors or the disk are near their limit. And producers that wait for their acknowledgements would lose most of
// their throughput.
//
// The pacer distinguishes these cases by the appends that arrive during a paced sync. Independent appends arrive at the
// same rate as before the sync, whereas waiting producers have reached their limit of in-flight requests by then. An
// idle or lightly loaded WAL is never paced.
type pacer struct {
	paced    bool
	lastSync time.Time // when it began
	retryAt  time.Time
	backoff  time.Duration
	window   syncWindow

	cpuBusy      bool          // set by the syncer
	usual        time.Duration // of a small sync: a minimum that rises slowly
	slowWindows  int
	limitedUntil time.Time
}

// syncWindow holds the totals of consecutive syncs.
type syncWindow struct {
	start   time.Time
	syncs   int
	syncing time.Duration
	appends int64
	bytes   int64 // made durable
	arrived int64 // appended during the syncs
}

// delay returns how long the next sync should wait.
func (p *pacer) delay(now time.Time) time.Duration {
	if !p.paced {
		return 0
	}
	return min(paceInterval-now.Sub(p.lastSync), maxPaceDelay)
}

// observe records a sync that made the given numbers of appends and bytes durable. arrived is the number of bytes that
// were appended during it.
func (p *pacer) observe(end time.Time, took time.Duration, appends, bytes, arrived int64) {
	w := &p.window
	began := end.Add(-took)
	if began.Sub(p.lastSync) > paceWindow*paceInterval { // after a pause
		p.paced, *w = false, syncWindow{start: began}
	}
	p.lastSync = began
	w.syncing += took
	w.appends += appends
	w.bytes += bytes
	w.arrived += arrived
	if w.syncs++; w.syncs < paceWindow {
		return
	}
	elapsed := end.Sub(w.start)
	independent := float64(w.arrived)*elapsed.Seconds() > 0.6*float64(w.bytes)*w.syncing.Seconds()
	switch mean, size := elapsed/paceWindow, w.appends/paceWindow; {
	case !p.nearLimit(end):
		p.paced = false
	case !p.paced:
		p.paced = independent && mean < paceInterval*3/4 && size < maxPacedAppends/2 && !end.Before(p.retryAt)
	case independent:
		p.paced, p.backoff = mean < 2*paceInterval && size < maxPacedAppends, 0
	default:
		p.paced, p.backoff = false, min(max(2*p.backoff, minPaceBackoff), maxPaceBackoff)
		p.retryAt = end.Add(p.backoff)
	}
	*w = syncWindow{start: end}
}

// nearLimit reports whether the processors or the disk are near their limit. It is called at the end of each window.
func (p *pacer) nearLimit(now time.Time) bool {
	w := &p.window
	took, slow := w.syncing/paceWindow, false
	if w.bytes/paceWindow <= smallSyncBytes {
		slow = took > throttledRatio*p.usual && w.syncing > now.Sub(w.start)*9/10
		if p.usual == 0 || took < p.usual {
			p.usual = took
		}
		p.usual += (took - p.usual) / usualWindows
	}
	if p.slowWindows++; !slow {
		p.slowWindows = 0
	}
	if p.cpuBusy || p.slowWindows >= throttledWindows {
		p.limitedUntil = now.Add(limitHold)
	}
	return now.Before(p.limitedUntil)
}
