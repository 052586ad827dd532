package iosched

import (
	"sync/atomic"
	"time"
)

const (
	// feedbackWindow is the number of syncs between two changes of the level.
	feedbackWindow = 64
	// minSamples is how many syncs of a window must overlap background I/O to give evidence of a slowdown.
	minSamples = 4
	// Overlapping syncs may take toleratedRatio times as long as others, plus toleratedDelay.
	toleratedRatio = 1.5
	toleratedDelay = 100 * time.Microsecond
	// outlierRatio caps a sample at this multiple of the usual time, so that one stall of the device decides nothing.
	outlierRatio = 8
	// quietSamples is the number of syncs over which the usual time is averaged.
	quietSamples = 32
)

// feedback derives a level from the durations of the WAL's syncs. It compares syncs that overlap background I/O with
// those that do not, so it needs no knowledge of the device, and does not blame background work for a heavier load.
type feedback struct {
	level             atomic.Int32
	started, finished atomic.Uint64 // pieces of background I/O

	// Used only by observe.
	finishedBefore uint64        // finished at the end of the previous sync
	quiet          time.Duration // moving average of the syncs without overlap; 0 before the first
	syncs          int           // in the current window
	overlapping    int
	overlapTime    time.Duration
}

func (f *feedback) observe(took time.Duration) {
	// A piece that ended just before the sync counts too, because the sync flushes it from the device's cache.
	overlaps := f.started.Load() != f.finishedBefore
	f.finishedBefore = f.finished.Load()
	if f.quiet > 0 {
		took = min(took, outlierRatio*f.quiet+toleratedDelay)
	}
	switch {
	case overlaps:
		f.overlapping++
		f.overlapTime += took
	case f.quiet == 0:
		f.quiet = took
	default:
		f.quiet += (took - f.quiet) / quietSamples
	}
	if f.syncs++; f.syncs < feedbackWindow {
		return
	}
	// If all syncs overlap, quiet is outdated or unknown. A lower level then leaves some syncs alone, which updates it.
	l := level(f.level.Load())
	tolerated := time.Duration(toleratedRatio*float64(f.quiet)) + toleratedDelay
	if f.overlapping >= minSamples && f.overlapTime > time.Duration(f.overlapping)*tolerated {
		l = max(l-1, 0)
	} else {
		l = min(l+1, maxSharedLevel)
	}
	f.level.Store(int32(l))
	f.syncs, f.overlapping, f.overlapTime = 0, 0, 0
}
