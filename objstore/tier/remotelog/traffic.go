package remotelog

import (
	"context"
	"errors"
	"sync/atomic"
	"time"
)

// Traffic holds the tiered storage counters of a topic.
type Traffic struct {
	Copies, FailedCopies, CopiedBytes    atomic.Uint64 // segment uploads
	Fetches, FailedFetches, FetchedBytes atomic.Uint64 // downloads for consumers
	Deletes, FailedDeletes               atomic.Uint64
}

// countAttempt counts a request and, unless it succeeded or became obsolete, a failure. It returns err.
func countAttempt(all, failed *atomic.Uint64, err error) error {
	all.Add(1)
	if err != nil && !errors.Is(err, ErrMoved) && !errors.Is(err, context.Canceled) {
		failed.Add(1)
	}
	return err
}

// Stock holds the tiered storage gauges of a log: the size of its tiered part, and the complete segments that are
// waiting for upload.
type Stock struct {
	Objects, Bytes                uint64
	WaitingSegments, WaitingBytes uint64
	// Unavailable counts logs for which Lead.Err is set, that wait for the right store, or in which a read has found a
	// missing or corrupt object. Failing counts those with a request that is being retried.
	Unavailable, Failing uint64
}

// Stock returns the log's gauges. The waiting segments may have been counted several seconds ago.
func (l *Lead) Stock() (s Stock) {
	if w := l.waiting.Load(); w != nil {
		s = *w
	}
	if view := l.view.Load(); view != nil {
		s.Objects, s.Bytes = view.Count(), view.Bytes()
	}
	if l.Err() != nil || !l.loads.unreadable.empty() || l.retrying.Load() > 0 && l.c.wrongStore.Load() {
		s.Unavailable = 1
	}
	if l.retrying.Load() > 0 {
		s.Failing = 1
	}
	return s
}

// countInterval is how often a lagging Lead counts its waiting segments.
const countInterval = 10 * time.Second

// countWaiting updates the count of the segments that are waiting for upload.
func (l *Lead) countWaiting() {
	view := l.view.Load()
	if view == nil {
		return
	}
	from := view.Next()
	if l.next() == from { // no upload is pending
		l.waiting.Store(nil)
		return
	}
	if now := l.c.o.Env.Clock.Now(); l.waiting.Load() == nil || now.Sub(l.countedAt) >= countInterval {
		l.countedAt = now
		if segments, bytes, err := l.closedSegments(from); err == nil {
			l.waiting.Store(&Stock{WaitingSegments: uint64(segments), WaitingBytes: uint64(bytes)})
		}
	}
}
