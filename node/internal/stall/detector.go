// Package stall detects disks that do not complete writes, and takes the node out of service until they do. Nothing in it waits for a
// disk, or for a lock that a write may hold.
//
// detector.go measures, probation.go decides when a broker may return, withdraw.go hands over the node's roles, redirect.go sends its
// clients elsewhere, and steps.go bounds a shutdown. slow.go is for disks that are only slow. Package node drives all of them.
package stall

import (
	"context"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/system/pause"
)

// The sampling interval is a tenth of the limit, within these bounds.
const (
	minInterval = 10 * time.Millisecond
	maxInterval = 500 * time.Millisecond
)

// Detector watches the writes that pass through FS.
type Detector struct {
	FS       *env.WatchedFS
	Redirect *Redirect // set by Withdraw

	roles    Roles // set by Withdraw
	clock    env.Clock
	limit    time.Duration // zero: no write counts as stalled
	interval time.Duration
	slow     chan struct{} // signalled after each sample that found an old write, and after the next one

	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu        sync.Mutex
	probation probation
}

// Start begins to watch dirs. A directory is stalled while it has an unfinished write that is at least limit old.
func Start(e env.Env, limit time.Duration, dirs ...string) *Detector {
	d := &Detector{
		FS: env.NewWatchedFS(e.FS, dirs...), clock: e.Clock, limit: limit, interval: maxInterval,
		slow: make(chan struct{}, 1), probation: probation{limit: limit},
	}
	d.ctx, d.cancel = context.WithCancel(context.Background())
	if limit > 0 {
		d.interval = min(max(limit/10, minInterval), maxInterval)
	}
	d.running.Go(d.run)
	return d
}

// Close stops the detector, and the goroutine that Withdraw has started.
func (d *Detector) Close() {
	d.cancel()
	d.running.Wait()
}

// run samples the age of the unfinished writes, in running time.
func (d *Detector) run() {
	var previous time.Duration
	sampled := pause.RunningTime(d.clock)
	for env.Sleep(d.ctx, d.clock, d.interval) {
		now := pause.RunningTime(d.clock)
		passed := now.Sub(sampled)
		sampled = now
		d.FS.Advance(passed)
		if d.limit == 0 {
			continue
		}
		oldest := d.oldest()
		d.mu.Lock()
		d.probation.observe(oldest, passed)
		d.mu.Unlock()
		if oldest > 0 || previous > 0 {
			select {
			case d.slow <- struct{}{}:
			default:
			}
		}
		previous = oldest
	}
}

func (d *Detector) oldest() (age time.Duration) {
	for _, a := range d.FS.Ages() {
		age = max(age, a.Age)
	}
	return age
}

// Stalls returns the stalled directories.
func (d *Detector) Stalls() (stalls []health.Stall) {
	for _, a := range d.FS.Ages() {
		if d.limit > 0 && a.Age >= d.limit {
			stalls = append(stalls, health.Stall{Path: a.Dir, Age: a.Age})
		}
	}
	return stalls
}

// Stalled reports whether any directory is stalled.
func (d *Detector) Stalled() bool { return len(d.Stalls()) > 0 }
