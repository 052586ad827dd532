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
	rules       uint64 // see hashRules
	start, next offset
	bytes       int64 // 0: nothing is known
	maxTime     int64
}

// hashRules returns firstSegment.rules for the settings that determine the boundaries of segments.
func hashRules(bytes, age, jitter uint64) uint64 { return mix(mix(mix(bytes)+age) + jitter) }

// firstSegmentOf returns what is stored for a log, or the zero value.
func (x *index) firstSegmentOf(id tp) firstSegment {
	a := &x.summaries
	a.mu.RLock()
	defer a.mu.RUnlock()
	return a.firstSegments[id]
}

// setFirstSegment stores the known part of a log's first segment. The log must have a summary.
func (b *indexBatch) setFirstSegment(id tp, f firstSegment) { b.summaries.firstSegments[id] = f }

// dropFirstSegment removes what is stored about a log's first segment.
func (b *indexBatch) dropFirstSegment(id tp) {
	if b.x.firstSegmentOf(id).bytes > 0 {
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
