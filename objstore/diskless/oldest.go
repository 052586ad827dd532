package diskless

import (
	"context"
	"errors"
	"math"
	"sync/atomic"

	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// ReferenceSearch repeats a search in the log of one replica. It reads the ordinary batches before the first reference only once, because
// a topic that has become diskless may have terabytes of them. It reads references again only when the oldest ones have been deleted.
// The zero value is ready to use.
type ReferenceSearch struct {
	inline  atomic.Pointer[logPosition] // no reference precedes it
	scanned atomic.Pointer[scanResult]  // of the last search that has found a reference
}

// scanResult has the oldest epoch below a position.
type scanResult struct {
	logPosition
	crc      uint32 // of the batch that ends there
	oldest   uint32
	oldestAt kafkaproto.Offset // the last reference to that epoch
}

// describes reports whether the result is still valid. A mirror can be truncated and written again within a leader epoch, so it also
// compares the last batch: the CRC of a reference covers the name of its object.
func (r *scanResult) describes(l *log.Log) bool {
	if r.oldestAt < l.Ends().Local || !r.existsIn(l) {
		return false
	}
	for b, err := range l.Batches(r.next-1, r.next) {
		return err == nil && b.CRC() == r.crc
	}
	return false
}

// logPosition is the end of a batch. Its leader epoch shows whether the log has been truncated below it.
type logPosition struct {
	next  kafkaproto.Offset
	epoch kafkaproto.LeaderEpoch
}

func (at *logPosition) existsIn(l *log.Log) bool {
	epoch, epochEnd := l.EndOfEpoch(at.epoch)
	return epoch == at.epoch && epochEnd >= at.next
}

// start returns an offset that no reference precedes.
func (s *ReferenceSearch) start(l *log.Log) kafkaproto.Offset {
	from := l.Ends().Local
	if at := s.inline.Load(); at != nil && at.existsIn(l) {
		from = max(from, at.next)
	}
	return from
}

// Oldest returns the oldest upload epoch among a log's references below an offset, or math.MaxUint32 if it has none. It considers
// them all, because epochs need not increase with offsets, for example after a restore of the metadata. If ctx ends, the next call
// continues the search.
func (s *ReferenceSearch) Oldest(ctx context.Context, l *log.Log, end kafkaproto.Offset) (uint32, error) {
	found := scanResult{logPosition: logPosition{next: s.start(l)}, oldest: math.MaxUint32}
	if last := s.scanned.Load(); last != nil && last.next <= end && last.describes(l) {
		found = *last
	}
	defer func() {
		if found.oldest != math.MaxUint32 {
			s.scanned.Store(&found)
		}
	}()
	for b, err := range l.Batches(found.next, end) {
		if errors.Is(err, kafkaproto.ErrOffsetMovedToTieredStorage) { // retention has overtaken the scan
			found.oldest = math.MaxUint32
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
			if r.in.wal.epoch <= found.oldest {
				found.oldest = r.in.wal.epoch
				found.oldestAt = b.LastOffset()
			}
		}
		found.logPosition = logPosition{b.NextOffset(), b.PartitionLeaderEpoch()}
		found.crc = b.CRC()
		jobs.AddProgress(ctx, 1)
		if found.oldest == math.MaxUint32 {
			s.inline.Store(new(found.logPosition))
		}
	}
	return found.oldest, nil
}

// StrayLog is a log that has references although the metadata does not say so.
type StrayLog struct {
	ID     kafkaproto.TopicPartition
	Oldest uint32 // upload epoch
}
