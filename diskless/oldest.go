package diskless

import (
	"context"
	"errors"
	"math"
	"sync/atomic"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// OldestReferenced returns the oldest upload epoch among a log's references below an offset, or math.MaxUint32 if it has
// none. It reads them all, because epochs need not increase with offsets, for example after a restore of the metadata.
func OldestReferenced(l *log.Log, end kafkaproto.Offset) (uint32, error) {
	return new(ReferenceSearch).Oldest(context.Background(), l, end)
}

// ReferenceSearch repeats OldestReferenced for one replica. It reads the ordinary batches before the first reference only once, because
// a topic that has become diskless may have terabytes of them. The zero value is ready to use.
type ReferenceSearch struct {
	inline atomic.Pointer[logPosition] // no reference precedes it
}

// logPosition is the end of a batch. Its leader epoch shows whether the log has been truncated below it.
type logPosition struct {
	next  kafkaproto.Offset
	epoch kafkaproto.LeaderEpoch
}

// start returns an offset that no reference precedes.
func (s *ReferenceSearch) start(l *log.Log) kafkaproto.Offset {
	from := l.Ends().Local
	if at := s.inline.Load(); at != nil {
		if epoch, epochEnd := l.EndOfEpoch(at.epoch); epoch == at.epoch && epochEnd >= at.next {
			from = max(from, at.next)
		}
	}
	return from
}

// Oldest is OldestReferenced. If ctx ends, the next call continues the search.
func (s *ReferenceSearch) Oldest(ctx context.Context, l *log.Log, end kafkaproto.Offset) (uint32, error) {
	oldest := uint32(math.MaxUint32)
	for b, err := range l.Batches(s.start(l), end) {
		if errors.Is(err, kafkaproto.ErrOffsetMovedToTieredStorage) { // retention has overtaken the scan
			return s.Oldest(ctx, l, end)
		}
		if err := errors.Join(err, ctx.Err()); err != nil {
			return 0, err
		}
		if b.IsReference() {
			r, err := decode(b)
			if err != nil {
				return 0, err
			}
			oldest = min(oldest, r.in.wal.epoch)
		} else if oldest == math.MaxUint32 {
			s.inline.Store(&logPosition{b.NextOffset(), b.PartitionLeaderEpoch()})
		}
	}
	return oldest, nil
}
