package log

// How compaction leaves the disk and the processors to others. It works in short stretches, with a pause after each.

import "time"

const (
	// maxBacklogSpeed is the largest factor by which compaction exceeds its rate when there is much to do.
	maxBacklogSpeed = 8
	// stretchFrames ends a stretch of small frames: each takes a read, so 128 of them are about a millisecond.
	stretchFrames = 128
	// restFactor is how much longer than its stretch a pause is, at least. The rate of bytes alone would not slow the copying of small frames at all.
	restFactor = 5
	// slowestFactor is how far below its rate of bytes that may bring compaction.
	slowestFactor = 64
)

// stretch is the work since the last pause.
type stretch struct {
	began  time.Time
	bytes  int64
	frames int
}

func (c *compactor) begin(paced, byKey bool) {
	c.paced, c.byKey, c.unpaced = paced, byKey, stretch{began: c.e.env.Clock.Now()}
}

// pace is called after each frame, with its size. It returns errStop when the engine is closed.
func (c *compactor) pace(bytes int64) error {
	select {
	case <-c.stop:
		return errStop
	default:
	}
	if err := c.e.writable(); err != nil {
		return err
	}
	s := &c.unpaced
	s.bytes, s.frames = s.bytes+bytes, s.frames+1
	if !c.paced || s.bytes < scrubChunk && s.frames < stretchFrames {
		return nil
	}
	clock := c.e.env.Clock
	if d := c.pause(s.bytes, clock.Now().Sub(s.began)); d > 0 {
		t := clock.NewTimer(d)
		defer t.Stop()
		select {
		case <-t.C():
		case <-c.stop:
			return errStop
		}
	}
	*s = stretch{began: clock.Now()}
	return nil
}

// pause is how long to wait after a stretch. It is shorter when there is much to do. Compaction by key keeps to its rate of bytes alone: it must
// not fall behind the producers, and does not know its backlog.
func (c *compactor) pause(bytes int64, took time.Duration) time.Duration {
	speed := min(1+float64(c.backlog.Load())/(1<<30), maxBacklogSpeed)
	rate := float64(c.e.opts.CompactBytesPerSecond) * speed
	if limit := c.e.tuned.cleanRate.Load(); c.byKey && limit > 0 {
		rate = float64(limit)
	}
	forBytes := time.Duration(float64(bytes) / rate * float64(time.Second))
	if c.byKey {
		return forBytes
	}
	return min(max(forBytes, time.Duration(restFactor*float64(took)/speed)), slowestFactor*forBytes)
}
