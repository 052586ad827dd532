package log

// What retention has learnt about the first segment of a log, kept for the next startup
//
// A segment's end depends on the timestamps and sizes of single batches, so finding it takes about six disk reads. Log.retentionSkip avoids
// those until the segment is due, but a startup would repeat them for every log. So the index stores the part of the first segment that the
// last walk has found in sealed runs. That gives lower bounds of the segment's size and largest timestamp, and can therefore only show that
// the segment is kept. A deletion always rests on a new walk.
//
// The keys belong to the summaries (index_summary.go): only logs with a summary have one, the same checksum guards them against older
// releases, and a change that removes records of a log removes its key.

import (
	"encoding/binary"
	"errors"

	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/varint"
)

// firstSegment describes the batches from a log's start offset up to next, which all belong to one segment.
type firstSegment struct {
	incarnation uint64
	rules       uint64 // see LogConfig.segmentRules
	start, next offset
	bytes       int64 // 0: nothing is known
	maxTime     int64
}

// segmentRules returns a hash of the settings that determine the boundaries of segments.
func (c *LogConfig) segmentRules() uint64 {
	return mix(mix(mix(uint64(c.SegmentBytes))+uint64(c.segmentTime())) + uint64(c.SegmentJitter))
}

func (a *summaries) firstSegmentOf(id tp) firstSegment {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return a.firstSegments[id]
}

// isValid reports whether f describes the log as it is now. A truncation that is not sealed yet has lowered r.sealed.
func (r *retention) isValid(f firstSegment) bool {
	return f.bytes > 0 && f.incarnation == r.incarnation && f.start == r.logStart && f.next <= r.sealed && f.rules == r.cfg.segmentRules()
}

// skipByFirstSegment is skipUntilDue for the stored part of the first segment.
func (r *retention) skipByFirstSegment() bool {
	f := r.l.e.index.summaries.firstSegmentOf(r.l.id)
	return r.isValid(f) && r.skipUntilDue(f.maxTime, f.bytes, max(r.size-f.bytes, 0))
}

// noteFirstSegment is called after the walk has added batches. Compaction would change the result.
func (r *retention) noteFirstSegment() {
	if r.start == r.logStart && r.next <= r.sealed && !r.cfg.Compact {
		r.first = firstSegment{r.incarnation, r.cfg.segmentRules(), r.logStart, r.next, r.segment.Bytes - r.below, r.segment.MaxTime}
	}
}

// storeFirstSegments stores the results of walks that have deleted nothing.
func (s *sealer) storeFirstSegments(walks []*retention) error {
	return s.runJob(func() error {
		b := s.newChange()
		for _, r := range walks {
			l := r.l
			l.mu.Lock()
			unchanged := !l.dead && l.truncations == r.truncations && l.cfg == r.cfg
			l.mu.Unlock()
			if unchanged && s.e.index.summaries.of(l.id) != nil {
				b.summaries.firstSegments[l.id] = r.first
			}
		}
		if len(b.summaries.firstSegments) == 0 {
			return nil
		}
		s.worker.Resume()
		return b.commit()
	})
}

// isWorthStoring reports whether a walk that has deleted nothing has found something new.
func (r *retention) isWorthStoring() bool {
	all := &r.l.e.index.summaries
	return r.first.bytes > 0 && all.of(r.l.id) != nil && all.firstSegmentOf(r.l.id) != r.first
}

func (b *indexChange) dropFirstSegment(id tp) {
	if b.s.e.index.summaries.firstSegmentOf(id).bytes > 0 {
		b.summaries.firstSegments[id] = firstSegment{}
	}
}

// encode returns nil if nothing is known.
func (f *firstSegment) encode() (b []byte) {
	if f.bytes == 0 {
		return nil
	}
	for _, v := range [...]uint64{f.incarnation, f.rules, uint64(f.start), uint64(f.next), uint64(f.bytes)} {
		b = binary.AppendUvarint(b, v)
	}
	return binary.AppendVarint(b, f.maxTime)
}

func (f *firstSegment) decode(v []byte) error {
	r := varint.Reader{Rest: v}
	*f = firstSegment{r.Uint(), r.Uint(), offset(r.Uint()), offset(r.Uint()), int64(r.Uint()), r.Int()}
	if r.Bad || len(r.Rest) > 0 {
		return indexkey.ErrMalformed
	}
	return nil
}

func (x *index) storedFirstSegments() (map[tp]firstSegment, error) {
	logs := map[tp]firstSegment{}
	err := x.scan([]byte{indexkey.FirstSegment}, []byte{indexkey.FirstSegment + 1}, func(k, v []byte) (bool, error) {
		var f firstSegment
		id, err := indexkey.DecodeLog(k)
		err = errors.Join(err, f.decode(v))
		logs[id] = f
		return true, err
	})
	return logs, err
}
