package remotelog

import (
	"context"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/concurrency/ratelimit"
	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/objstore"
)

// Limits bound the tiered storage work of a node. They can be changed at run time.
type Limits struct {
	// Copiers, Readers and Clerks are the sizes of the worker pools for uploads, for downloads, and for listings
	// and deletions.
	Copiers, Readers, Clerks int
	// CopyRate and ReadRate are the upload and download quotas in bytes per second (KIP-956).
	CopyRate, ReadRate int64
}

// SetLimits changes the limits.
func (c *Carrier) SetLimits(l Limits) {
	sizes := map[*pool]int{
		&c.copiers: l.Copiers, &c.resolvingCopiers: l.Copiers, &c.readers: l.Readers,
		&c.metadataWorkers: l.Clerks, &c.listers: l.Clerks, &c.logWorkers: l.Clerks,
	}
	for p, maxSize := range sizes {
		p.mu.Lock()
		p.maxSize = max(maxSize, 1)
		p.mu.Unlock()
	}
	c.copyThrottle.set(l.CopyRate)
	c.readThrottle.set(l.ReadRate)
}

// throttle is a byte rate limit that concurrent transfers share.
type throttle struct {
	clock env.Clock
	burst time.Duration

	mu        sync.Mutex
	rate      int64 // bytes per second; 0: unlimited
	limiter   ratelimit.Limiter
	longest   time.Duration // of the waits since the throttle was last idle
	busyUntil time.Time
}

// longestWait returns how long the throttle may hold back the current transfers.
func (p *throttle) longestWait() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.longestAt(p.clock.Now())
}

// longestAt requires mu.
func (p *throttle) longestAt(now time.Time) time.Duration {
	if now.After(p.busyUntil) {
		return 0
	}
	return p.longest
}

func (p *throttle) set(rate int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rate = rate
}

// take waits until the bytes may be transferred. They stay charged if ctx ends first.
func (p *throttle) take(ctx context.Context, bytes int64) error {
	p.mu.Lock()
	now := p.clock.Now()
	wait := p.limiter.Take(now, bytes, p.rate, p.burst)
	p.longest = max(p.longestAt(now), wait)
	if end := now.Add(wait); end.After(p.busyUntil) {
		p.busyUntil = end
	}
	p.mu.Unlock()
	if wait > 0 && !env.Sleep(ctx, p.clock, wait) {
		return ctx.Err()
	}
	return nil
}

// smoothBurst is how far uploads may get ahead of Options.EvenRate.
const smoothBurst = 5 * time.Millisecond

// throttledContent is the content of an upload. All uploads together are read at Options.EvenRate.
type throttledContent struct {
	objstore.Content
	ctx              context.Context
	throttle         *throttle
	checksumThrottle *throttle
}

// ForChecksum throttles the store's checksum pass separately, so that it does not lower the upload rate.
func (e throttledContent) ForChecksum() objstore.Content {
	e.throttle = e.checksumThrottle
	return e
}

func (e throttledContent) ReadAt(p []byte, off int64) (int, error) {
	if err := e.throttle.take(e.ctx, int64(len(p))); err != nil {
		return 0, err
	}
	jobs.AddProgress(e.ctx, int64(len(p)))
	return e.Content.ReadAt(p, off)
}
