package objstore

import (
	"errors"
	"io"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/system/env"
)

var errTimeout = errors.New("request timed out")

// watchdog cancels an attempt that has stalled, or is too slow as a whole.
type watchdog struct {
	s      *Store
	bulk   bool
	cancel func(error)
	// repeats counts the further requests that the attempt has sent. Only the attempt's goroutine uses it.
	repeats int

	mu      sync.Mutex
	timer   env.Timer // nil after stop
	timeout time.Duration
	stall   time.Duration // the limit without progress, if that is less than timeout; 0: none
	began   time.Time
	// sharers is the most bulk requests that have run together with this one. They share LeastSpeed, or on a slow link none would finish.
	sharers int
	movedAt time.Time
}

// stallTimeout returns watchdog.stall for an attempt, counted from 1. A new connection usually cures a stall, so the first limit is short.
// It doubles, and the last attempt has none, so that a store that is only slow still works. A directory has no connection to replace.
func (s *Store) stallTimeout(attempt int) time.Duration {
	if attempt == s.o.Attempts || s.IsDirectory() {
		return 0
	}
	return s.o.Patience / 3 << min(attempt-1, 8)
}

// expect resets the time limits, for a transfer of that size.
func (w *watchdog) expect(bytes int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timeout = w.s.o.Patience + time.Duration(float64(bytes)/float64(w.s.o.LeastSpeed)*float64(time.Second))
	w.movedAt = w.s.o.Env.Clock.Now()
	w.began = w.movedAt
	if w.timer == nil {
		w.timer = w.s.o.Env.Clock.AfterFunc(w.left(w.movedAt), w.check)
	} else {
		w.timer.Reset(w.left(w.movedAt))
	}
}

// allow replaces the time limits of a request that shows no progress before its response.
func (w *watchdog) allow(timeout time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timeout = timeout
	w.stall = 0
	w.timer.Reset(w.left(w.movedAt))
}

// left returns the time until the nearest limit. The caller holds mu.
func (w *watchdog) left(now time.Time) time.Duration {
	idle := w.timeout
	if w.stall > 0 {
		idle = min(idle, w.stall)
	}
	deadline := w.began.Add(w.timeout + time.Duration(w.sharers)*(w.timeout-w.s.o.Patience))
	return min(deadline.Sub(now), w.movedAt.Add(idle).Sub(now))
}

func (w *watchdog) check() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer == nil {
		return
	}
	now := w.s.o.Env.Clock.Now()
	if w.bulk {
		w.sharers = max(w.sharers, w.s.gate.bulkInFlight()-1)
	}
	if left := w.left(now); left >= time.Millisecond {
		w.timer.Reset(left)
	} else {
		w.cancel(errTimeout)
	}
}

func (w *watchdog) moved() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.movedAt = w.s.o.Env.Clock.Now()
}

// allRead extends the stall timeout at the end of an upload's content. Socket buffers then drain invisibly, and on a slow link that takes long.
func (w *watchdog) allRead() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.stall > 0 {
		w.stall += 2 * w.s.o.Env.Clock.Now().Sub(w.began)
	}
}

func (w *watchdog) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer.Stop()
	w.timer = nil
}

// watchedBody reports the progress of a download.
type watchedBody struct {
	io.Reader
	w *watchdog
}

func (b watchedBody) Read(p []byte) (int, error) {
	defer b.w.moved()
	return b.Reader.Read(p)
}

// watchedContent reports the progress of an upload.
type watchedContent struct {
	Content
	w *watchdog
}

func (c watchedContent) ReadAt(p []byte, off int64) (int, error) {
	defer c.w.moved()
	if off+int64(len(p)) >= c.Size() {
		c.w.allRead()
	}
	return c.Content.ReadAt(p, off)
}

// ForChecksum is described at Content.
func (c watchedContent) ForChecksum() Content { return watchedContent{forChecksum(c.Content), c.w} }
