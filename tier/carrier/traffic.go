package carrier

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/log"
)

// Traffic counts what was done with the store for the logs of a topic.
type Traffic struct {
	Copies, FailedCopies, CopiedBytes    atomic.Uint64 // of segments
	Fetches, FailedFetches, FetchedBytes atomic.Uint64 // of parts of them, for consumers
	Deletes, FailedDeletes               atomic.Uint64
}

// try counts something that was tried, and whether it has failed.
func try(all, failed *atomic.Uint64, err error) error {
	all.Add(1)
	if err != nil && !errors.Is(err, ErrMoved) && !errors.Is(err, context.Canceled) {
		failed.Add(1)
	}
	return err
}

// Stock is what the store has of a log, and what it has not got yet of the segments that are complete.
type Stock struct {
	Objects, Bytes                uint64
	WaitingSegments, WaitingBytes uint64
	// Unavailable counts logs for which Lead.Err is set or that wait for the right store, and Failing those with a request that is being retried.
	Unavailable, Failing uint64
}

// Stock returns what was found a few seconds ago.
func (l *Lead) Stock() (s Stock) {
	if w := l.waiting.Load(); w != nil {
		s = *w
	}
	if view := l.view.Load(); view != nil {
		s.Objects, s.Bytes = view.Count(), view.Bytes()
	}
	if l.Err() != nil || l.retrying.Load() > 0 && l.c.wrongStore.Load() {
		s.Unavailable = 1
	}
	if l.retrying.Load() > 0 {
		s.Failing = 1
	}
	return s
}

// countInterval is how often a Lead that is behind counts what waits, as that reads the log's index.
const countInterval = 10 * time.Second

// waitingCount is when countWaiting last ran, and where it continues.
type waitingCount struct {
	at   time.Time
	from log.Bookmark
}

// countWaiting notes what waits to be uploaded.
func (l *Lead) countWaiting() {
	view := l.view.Load()
	if view == nil {
		return
	}
	from := view.Next()
	if l.next() == from { // nothing is on its way
		l.waiting.Store(nil)
		return
	}
	if now := l.c.o.Env.Clock.Now(); l.waiting.Load() == nil || now.Sub(l.counted.at) >= countInterval {
		l.counted.at = now
		if segments, bytes, err := log.Carry(l.src.Log()).Complete(from, &l.counted.from); err == nil {
			l.waiting.Store(&Stock{WaitingSegments: uint64(segments), WaitingBytes: uint64(bytes)})
		}
	}
}
