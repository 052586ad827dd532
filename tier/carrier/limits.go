package carrier

import (
	"context"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/internal/ratelimit"
	"github.com/streambus/streambus/objstore"
)

// Limits bound the work of a node. They may change while it runs.
type Limits struct {
	// Copiers, Readers and Clerks are how many uploads, reads, and requests for manifests and deletions may be under way at once.
	Copiers, Readers, Clerks int
	// CopyRate and ReadRate are bytes a second to and from the store (KIP-956).
	CopyRate, ReadRate int64
}

// SetLimits changes the limits.
func (c *Carrier) SetLimits(l Limits) {
	for p, maxSize := range map[*pool]int{&c.copiers: l.Copiers, &c.readers: l.Readers, &c.metadataWorkers: l.Clerks} {
		p.mu.Lock()
		p.maxSize = max(maxSize, 1)
		p.mu.Unlock()
	}
	c.copyPace.set(l.CopyRate)
	c.readPace.set(l.ReadRate)
}

// pace is a rate limit in bytes that concurrent transfers share and wait for.
type pace struct {
	clock env.Clock
	burst time.Duration

	mu      sync.Mutex
	rate    int64 // bytes per second; 0: unlimited
	limiter ratelimit.Limiter
}

func (p *pace) set(rate int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rate = rate
}

// take waits until the bytes may be transferred. They stay charged if ctx ends first.
func (p *pace) take(ctx context.Context, bytes int64) error {
	p.mu.Lock()
	wait := p.limiter.Take(p.clock.Now(), bytes, p.rate, p.burst)
	p.mu.Unlock()
	if wait > 0 && !env.Sleep(ctx, p.clock, wait) {
		return ctx.Err()
	}
	return nil
}

// evenBurst is how far uploads may get ahead of Options.EvenRate.
const evenBurst = 5 * time.Millisecond

// even is the content of an upload that is read at Options.EvenRate, together with all others.
type even struct {
	objstore.Content
	ctx          context.Context
	pace         *pace
	checksumPace *pace
}

// ForChecksum paces the store's checksum pass separately, so that it does not lower the upload rate.
func (e even) ForChecksum() objstore.Content {
	e.pace = e.checksumPace
	return e
}

func (e even) ReadAt(p []byte, off int64) (int, error) {
	if err := e.pace.take(e.ctx, int64(len(p))); err != nil {
		return 0, err
	}
	return e.Content.ReadAt(p, off)
}
