package log

import "github.com/streambus/streambus/log/internal/index"

// How retention uses the stored part of a log's first segment. internal/index/first_segment.go has the design.

// segmentRules returns a hash of the settings that determine the boundaries of segments.
func (c *LogConfig) segmentRules() uint64 {
	return index.HashRules(uint64(c.SegmentBytes), uint64(c.segmentTime()), uint64(c.SegmentJitter))
}

// isValid reports whether f describes the log as it is now. A truncation that is not sealed yet has lowered r.sealed.
func (r *retention) isValid(f index.FirstSegment) bool {
	return f.Bytes > 0 && f.Incarnation == r.incarnation && f.Start == r.logStart && f.Next <= r.sealed && f.Rules == r.cfg.segmentRules()
}

// skipByFirstSegment is skipUntilDue for the stored part of the first segment.
func (r *retention) skipByFirstSegment() bool {
	f := r.l.e.index.FirstSegmentOf(r.l.id)
	return r.isValid(f) && r.skipUntilDue(f.MaxTime, f.Bytes, max(r.size-f.Bytes, 0))
}

// noteFirstSegment is called after the walk has added batches. Compaction would change the result.
func (r *retention) noteFirstSegment() {
	if r.start == r.logStart && r.next <= r.sealed && !r.cfg.Compact {
		r.first = index.FirstSegment{Incarnation: r.incarnation, Rules: r.cfg.segmentRules(), Start: r.logStart, Next: r.next, Bytes: r.segment.Bytes - r.below, MaxTime: r.segment.MaxTime}
	}
}

// storeFirstSegments stores the results of walks that have deleted nothing.
func (s *sealer) storeFirstSegments(walks []*retention) error {
	return s.runJob(func() error {
		b := s.newChange()
		changed := false
		for _, r := range walks {
			l := r.l
			l.mu.Lock()
			unchanged := !l.dead && l.truncations == r.truncations && l.cfg == r.cfg
			l.mu.Unlock()
			if unchanged && s.e.index.HasSummary(l.id) {
				b.SetFirstSegment(l.id, r.first)
				changed = true
			}
		}
		if !changed {
			return nil
		}
		s.worker.Resume()
		return b.commit()
	})
}

// isWorthStoring reports whether a walk that has deleted nothing has found something new.
func (r *retention) isWorthStoring() bool {
	x := r.l.e.index
	return r.first.Bytes > 0 && x.HasSummary(r.l.id) && x.FirstSegmentOf(r.l.id) != r.first
}
