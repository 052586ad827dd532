package log

import (
	"time"
)

// The byte rates of jobs, which apply in addition to the scheduler's pauses (background.go). They do not use a ratelimit.Limiter, whose
// debt is fixed once charged: a pause depends on the backlog and the free space, and is recomputed while it lasts.

const (
	burstBytes = 256 << 10
	// minPause is the shortest pause that is worth a timer.
	minPause = 2 * time.Millisecond
	// maxBacklogSpeed is the largest factor by which a backlog raises the rate.
	maxBacklogSpeed = 8
)

// burst is the work since the last pause.
type burst struct {
	began   time.Time
	bytes   int64
	appends int64 // of the engine when it began
}

func (j *job) beginBurst() {
	j.burst = burst{began: j.e.env.Clock.Now(), appends: j.e.counts.appends.Load()}
}

// pace accounts for processed bytes, and pauses at the end of a slice or a burst. It fails if the engine is closed or has failed.
func (j *job) pace(bytes int64) error {
	if err := j.e.usable(); err != nil {
		return err
	}
	j.worker.Yield()
	j.burst.bytes += bytes
	if !j.background || j.burst.bytes < burstBytes {
		return nil
	}
	clock := j.e.env.Clock
	// A low rate causes long pauses. They are taken in parts, so that a full disk or a new rate takes effect soon.
	took := clock.Now().Sub(j.burst.began)
	if d := j.pause(j.burst.bytes, took); d > 0 && d < minPause {
		return nil // the burst continues
	}
	for paused := time.Duration(0); ; paused += time.Second {
		left := j.pause(j.burst.bytes, took) - paused
		if left <= 0 {
			break
		}
		t := clock.NewTimer(min(left, time.Second))
		select {
		case <-t.C():
		case <-j.e.compact.stop:
			t.Stop()
			return errStop
		}
	}
	j.worker.Resume()
	j.beginBurst()
	return nil
}

// pause returns how long to wait after a burst.
func (j *job) pause(bytes int64, took time.Duration) time.Duration {
	e := j.e
	atRate := func(rate float64) time.Duration { return time.Duration(float64(bytes) / rate * float64(time.Second)) }
	if j.kind == jobClean {
		limit := e.tuned.cleanRate.Load()
		if limit <= 0 || e.Full() { // reclamation may be waiting for the claimed runs
			return 0
		}
		return atRate(float64(limit) / float64(max(e.compact.cleaner.running.Load(), 1)))
	}
	if e.disk.low.Load() {
		return 0
	}
	if e.counts.appends.Load() == j.burst.appends { // no producer competes for the disk
		return atRate(float64(e.opts.CompactBytesPerSecond)*maxBacklogSpeed) - took
	}
	speed := min(1+float64(j.backlog)/(1<<30), maxBacklogSpeed)
	return atRate(float64(e.opts.CompactBytesPerSecond)*speed) - took
}
