package index

// What retention has learnt about the first segment of a log, kept for the next startup
//
// A segment's end depends on the timestamps and sizes of single batches, so finding it takes about six disk reads. Log.retentionSkip avoids
// those until the segment is due, but a startup would repeat them for every log. So the index stores the part of the first segment that the
// last walk has found in sealed runs. That gives lower bounds of the segment's size and largest timestamp, and can therefore only show that
// the segment is kept. A deletion always rests on a new walk.
//
// The keys belong to the summaries (summary.go): only logs with a summary have one, the same checksum guards them against older
// releases, and a change that removes records of a log removes its key.

import (
	"encoding/binary"
	"errors"

	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/varint"
)

// FirstSegment describes the batches from a log's start offset up to next, which all belong to one segment.
type FirstSegment struct {
	Incarnation uint64
	Rules       uint64 // see HashRules
	Start, Next offset
	Bytes       int64 // 0: nothing is known
	MaxTime     int64
}

// HashRules returns FirstSegment.Rules for the settings that determine the boundaries of segments.
func HashRules(bytes, age, jitter uint64) uint64 { return mix(mix(mix(bytes)+age) + jitter) }

// FirstSegmentOf returns what is stored for a log, or the zero value.
func (x *Index) FirstSegmentOf(id tp) FirstSegment {
	a := &x.summaries
	a.mu.RLock()
	defer a.mu.RUnlock()
	return a.firstSegments[id]
}

// SetFirstSegment stores the known part of a log's first segment. The log must have a summary.
func (b *Batch) SetFirstSegment(id tp, f FirstSegment) { b.summaries.firstSegments[id] = f }

// DropFirstSegment removes what is stored about a log's first segment.
func (b *Batch) DropFirstSegment(id tp) {
	if b.x.FirstSegmentOf(id).Bytes > 0 {
		b.summaries.firstSegments[id] = FirstSegment{}
	}
}

// encode returns nil if nothing is known.
func (f *FirstSegment) encode() (b []byte) {
	if f.Bytes == 0 {
		return nil
	}
	for _, v := range [...]uint64{f.Incarnation, f.Rules, uint64(f.Start), uint64(f.Next), uint64(f.Bytes)} {
		b = binary.AppendUvarint(b, v)
	}
	return binary.AppendVarint(b, f.MaxTime)
}

func (f *FirstSegment) decode(v []byte) error {
	r := varint.Reader{Rest: v}
	*f = FirstSegment{r.Uint(), r.Uint(), offset(r.Uint()), offset(r.Uint()), int64(r.Uint()), r.Int()}
	if r.Bad || len(r.Rest) > 0 {
		return indexkey.ErrMalformed
	}
	return nil
}

func (x *Index) storedFirstSegments() (map[tp]FirstSegment, error) {
	logs := map[tp]FirstSegment{}
	err := x.scan([]byte{indexkey.FirstSegment}, []byte{indexkey.FirstSegment + 1}, func(k, v []byte) (bool, error) {
		var f FirstSegment
		id, err := indexkey.DecodeLog(k)
		err = errors.Join(err, f.decode(v))
		logs[id] = f
		return true, err
	})
	return logs, err
}
