package remotelog

// The times of a Carrier are those of objstore/tier/store_time.go: monotonic for intervals, the wall clock for the timestamps of records, and the
// later of that and the store's clock for the age of dropped objects.

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/concurrency/fifolock"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
)

const (
	// storeTimeTTL is how long a reading of the store's clock is extrapolated.
	storeTimeTTL = time.Hour
	// storeTimePrecision allows for stores that report whole seconds.
	storeTimePrecision = 2 * time.Second
	// storeTimeBackoff is the pause after a failed reading that no caller waits for.
	storeTimeBackoff = 10 * time.Second
)

// wallTime returns the time with which the timestamps of records are compared.
func (c *Carrier) wallTime() kafkaproto.Timestamp {
	return kafkaproto.Timestamp(c.o.Env.Clock.Now().UnixMilli())
}

// now returns the time of the machines. It starts at the wall clock's, and ignores its steps.
func (c *Carrier) now() kafkaproto.Timestamp { return c.started.at(c.o.Env.Clock.Now()) }

// clockReading is the time that a clock showed at an instant.
type clockReading struct {
	shown   time.Time
	instant time.Time
}

// at extrapolates the reading by the monotonic clock.
func (r *clockReading) at(now time.Time) kafkaproto.Timestamp {
	return kafkaproto.Timestamp(r.shown.Add(now.Sub(r.instant)).UnixMilli())
}

// valid reports whether the reading is recent, and the wall clock has not stepped since. A directory's clock would have stepped with it,
// and a suspended machine's monotonic clock would be behind.
func (r *clockReading) valid(now time.Time) bool {
	if r == nil {
		return false
	}
	age := now.Sub(r.instant)
	step := now.Round(0).Sub(r.instant) - age
	return age < storeTimeTTL && step.Abs() < storeTimePrecision
}

// storeClock caches the reading of the store's clock. That takes three requests, so it happens only while a log has dropped objects.
type storeClock struct {
	last      atomic.Pointer[clockReading]
	previous  atomic.Pointer[clockReading] // the one that last has replaced
	requested atomic.Bool

	reading fifolock.Mutex // held during the requests; guards name
	name    string         // of the temporary object

	mu        sync.Mutex
	keepLabel time.Time // the last result of Options.KeepUntil
	keepUntil time.Time // the same by the monotonic clock
}

// storeTime returns the time by the store's clock. It may block on the store.
func (c *Carrier) storeTime(ctx context.Context) (kafkaproto.Timestamp, error) {
	s := &c.storeClock
	if !s.reading.LockContext(ctx) {
		return 0, ctx.Err()
	}
	defer s.reading.Unlock()
	if !s.last.Load().valid(c.o.Env.Clock.Now()) {
		r, err := c.readStoreClock(ctx)
		if err != nil {
			return 0, fmt.Errorf("read the store's clock: %w", err)
		}
		s.previous.Store(s.last.Load())
		s.last.Store(r)
	}
	return s.last.Load().at(c.o.Env.Clock.Now()), nil
}

// latestDate returns the latest time by which a stored manifest may date a drop that happens now. A machine follows a step back of a clock
// only with its next write, so the previous reading counts too.
func (c *Carrier) latestDate(storeNow kafkaproto.Timestamp) kafkaproto.Timestamp {
	latest := max(storeNow, c.wallTime())
	r := c.storeClock.previous.Load()
	if r == nil {
		return latest
	}
	now, wall := c.o.Env.Clock.Now(), clockReading{shown: r.instant, instant: r.instant}
	return max(latest, r.at(now), wall.at(now))
}

// readStoreClock writes and lists a temporary object. If the wall clock agrees with its time, that is used, because it is more precise.
func (c *Carrier) readStoreClock(ctx context.Context) (*clockReading, error) {
	s := &c.storeClock
	if s.name == "" { // a store that denies deletions thus gets only one object
		s.name = fmt.Sprintf("%s/time-%016x", c.lineage[0], c.o.Env.Rand.Uint64())
	}
	before := c.o.Env.Clock.Now()
	if _, err := c.o.Store.Put(ctx, s.name, strings.NewReader("x"), objstore.Any); err != nil {
		return nil, err
	}
	after := c.o.Env.Clock.Now()
	var written time.Time
	err := errors.New("a listing lacks the object that was just written")
	for o, listErr := range c.o.Store.List(ctx, s.name) {
		written, err = o.Modified.Round(0), listErr
	}
	_ = c.o.Store.Delete(ctx, s.name) // the next reading tries again, and audits must continue while deletions are denied
	if err != nil {
		return nil, err
	}
	if written.After(before.Add(-storeTimePrecision)) && written.Before(after.Add(storeTimePrecision)) {
		written = after
	}
	return &clockReading{shown: written, instant: after}, nil
}

// deleteFrom returns the earliest time at which a dropped object may be deleted. Like storeNow, it is by the store's clock.
func (c *Carrier) deleteFrom(storeNow kafkaproto.Timestamp) kafkaproto.Timestamp {
	pause := max(c.o.DeleteFrom.Sub(c.o.Env.Clock.Now()), c.quarantineLeft(storeNow))
	if pause <= 0 {
		return 0
	}
	return storeNow + kafkaproto.Timestamp(pause.Milliseconds())
}

// quarantineLeft returns the time until Options.KeepUntil. It compares each value once with the node's clock or the store's, whichever
// is behind. It limits the result to a whole quarantine, because the controller's clock may have been ahead.
func (c *Carrier) quarantineLeft(storeNow kafkaproto.Timestamp) time.Duration {
	if c.o.KeepUntil == nil {
		return 0
	}
	s := &c.storeClock
	label, now := c.o.KeepUntil(), c.o.Env.Clock.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !label.Equal(s.keepLabel) {
		left := max(label.Sub(now), label.Sub(time.UnixMilli(int64(storeNow))), 0)
		if c.o.Quarantine > 0 {
			left = min(left, c.o.Quarantine)
		}
		s.keepLabel = label
		s.keepUntil = now.Add(left)
	}
	return max(s.keepUntil.Sub(now), 0)
}

// shareStoreTime gives the machine a reading of the store's clock that it does not have yet. If there is no valid one, it requests one for
// a log with dropped objects, and returns false. l.reconciling is held.
func (l *Lead) shareStoreTime(m *tier.Machine, view *tier.Manifest) bool {
	c := l.c
	r, now := c.storeClock.last.Load(), c.o.Env.Clock.Now()
	switch {
	case r.valid(now) && r != l.storeReading:
		l.storeReading = r
		l.step(m, tier.StoreTime{Now: r.at(now), DeleteFrom: c.deleteFrom(r.at(now)), WallTime: c.wallTime()})
	case !r.valid(now) && len(view.Dropped) > 0 && !l.readOnly.Load():
		l.requestStoreTime()
		return false
	}
	return true
}

func (l *Lead) requestStoreTime() {
	c := l.c
	if !c.storeClock.requested.CompareAndSwap(false, true) {
		return
	}
	c.manifestWorkers.run(func() {
		_, err := c.storeTime(c.ctx)
		if err == nil || c.ctx.Err() != nil {
			c.storeClock.requested.Store(false)
			return
		}
		c.failed(l.src.Log().ID(), "delete", err)
		c.o.Env.Clock.AfterFunc(storeTimeBackoff, func() { c.storeClock.requested.Store(false) })
	})
}
