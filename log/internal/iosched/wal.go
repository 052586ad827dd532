package iosched

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/system/env"
)

const (
	// largeWriteBytes is the size from which the time of a write depends on the disk's bandwidth, and not only on its latency.
	largeWriteBytes = 256 << 10
	// The disk is saturated if large writes have taken saturatedShare of about the last shareTime.
	saturatedShare = 0.7
	shareTime      = time.Second
	// latencyCreep is the inverse of the rate at which the estimate of the latency may rise with each sync.
	latencyCreep = 256
	// awaitedTime is how long after such a sync producers count as waiting for syncs.
	awaitedTime = time.Second
)

// WAL measures how much of the disk the producers need.
//
// That the disk is always syncing means nothing: with group commit, a light load has that effect too. But as the load approaches the disk's
// bandwidth, the syncs grow, and their time is spent on data instead of latency.
type WAL struct {
	clock     env.Clock
	meanBytes atomic.Int64 // of recent writes

	mu      sync.Mutex
	began   time.Time     // of the running write; zero if there is none
	bytes   int64         // likewise
	ended   chan struct{} // closed when it ends; nil unless a reader waits
	latency time.Duration // close to the shortest recent small sync, because longer ones may have waited for reads
	share   float64       // moving average
	updated time.Time     // of share
	awaited time.Time     // end of the last sync that an append has waited for
}

// Begin reports the start of a sync or a write-back. They must not overlap.
func (w *WAL) Begin(bytes int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.began = w.advance()
	w.meanBytes.Store((15*w.meanBytes.Load() + bytes) / 16)
	w.bytes = bytes
}

// End reports its end.
func (w *WAL) End() {
	w.mu.Lock()
	defer w.mu.Unlock()
	took := w.advance().Sub(w.began)
	switch {
	case w.bytes >= largeWriteBytes:
		w.share -= float64(min(took, w.latency)) / float64(shareTime)
	case w.bytes > 0 || w.latency == 0:
		// Only small syncs raise the estimate again, and under load a slow disk may have none. So an outlier must not lower it by much.
		w.latency = shortest(w.latency, max(took, w.latency/2))
	}
	w.began = time.Time{}
	w.bytes = 0
	if w.ended != nil {
		close(w.ended)
		w.ended = nil
	}
}

// NoteAwaited reports that appends were waiting for the sync that has just ended.
func (w *WAL) NoteAwaited() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.awaited = w.updated
}

func (w *WAL) isAwaited() bool {
	now := w.clock.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	return now.Sub(w.awaited) < awaitedTime
}

// shortest updates an estimate of the shortest recent time, which is 0 before the first sample.
func shortest(estimate, took time.Duration) time.Duration {
	if estimate == 0 {
		return took
	}
	return min(took, estimate+estimate/latencyCreep+time.Microsecond)
}

// advance updates share, and returns the time. The lock is held.
func (w *WAL) advance() time.Time {
	now := w.clock.Now()
	kept := math.Exp(-float64(now.Sub(w.updated).Abs()) / float64(shareTime))
	w.share *= kept
	if w.bytes >= largeWriteBytes {
		w.share += 1 - kept
	}
	w.updated = now
	return now
}

// Saturated reports whether other writes would lower the producers' rate.
func (w *WAL) Saturated() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.advance()
	return w.share >= saturatedShare
}

func (w *WAL) smallSyncTime() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.latency
}

// awaitEnd waits for the running write, if there is one.
func (w *WAL) awaitEnd(timeout time.Duration) {
	w.mu.Lock()
	if !w.began.IsZero() && w.ended == nil {
		w.ended = make(chan struct{})
	}
	ended := w.ended
	w.mu.Unlock()
	if ended == nil {
		return
	}
	timer := w.clock.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-ended:
	case <-timer.C():
	}
}
