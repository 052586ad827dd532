package lag

import (
	"context"
	"time"
)

const (
	// freshTimeout limits the wait of Fresh. Two such waits fit into that for a node's status, so a frozen leader does not make this node
	// look unreachable too.
	freshTimeout = time.Second
	// restFactor limits the load that callers of Fresh can cause: a sample is reused for this multiple of its duration.
	restFactor = 20
	// maxAge is the age from which Fresh withholds a sample.
	maxAge = 30 * time.Second
)

// Run takes a sample at each interval and then calls sampled, until ctx ends. It also serves Fresh. Take must not be called meanwhile.
func (s *Sampler) Run(ctx context.Context, interval time.Duration, sampled func()) {
	timer := s.o.Clock.NewTimer(interval)
	defer timer.Stop()
	var restUntil time.Time
	take := func() {
		start := s.o.Clock.Now()
		s.Take(ctx)
		now := s.o.Clock.Now()
		restUntil = now.Add(restFactor * now.Sub(start))
	}
	for {
		select {
		case <-ctx.Done():
			return
		case done := <-s.requests:
			if !s.o.Clock.Now().Before(restUntil) {
				take()
			}
			close(done)
		case <-timer.C():
			take()
			sampled()
			timer.Reset(interval)
		}
	}
}

// Fresh returns a sample that Run takes after the call, or the last one if that is slow. If even that is outdated, the result is
// incomplete and has no groups.
func (s *Sampler) Fresh(ctx context.Context) *Sample {
	ctx, cancel := context.WithTimeout(ctx, freshTimeout)
	defer cancel()
	done := make(chan struct{})
	select {
	case s.requests <- done:
		select {
		case <-done:
		case <-ctx.Done():
		}
	case <-ctx.Done():
	}
	sample := s.Last()
	if s.o.Clock.Now().Sub(sample.At) > maxAge {
		return &Sample{At: sample.At, Incomplete: true}
	}
	return sample
}
