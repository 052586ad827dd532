package partition

import (
	"sync"
	"time"

	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// Unread describes the lag of a reader, such as a group that has committed an offset.
type Unread struct {
	Records int64                // records up to the high watermark; includes only the markers and aborted records that are far from the reader
	Since   kafkaproto.Timestamp // the timestamp of the first unread record plus the delivery delay, or -1
}

// FindBacklog distinguishes markers and aborted records from others by reading the batch headers at the reader's offset. It reads
// unreadWindow bytes at a time until it finds a record, but at most unreadWindows times. After exactWindows, it skips to the end of the
// aborted transactions that it has met. That can miss records of other producers, so the skipped offsets still count as unread.
const (
	unreadWindow  = 16 << 10
	unreadWindows = 16
	exactWindows  = 8
)

// nearRetention is the fraction of retention.ms or retention.bytes from which a record is about to be removed.
const nearRetention = 0.9

var unreadBuffers = sync.Pool{New: func() any { return new([unreadWindow]byte) }}

// FindBacklog describes the records between the offset from and the high watermark high, which the caller has obtained from ListOffset,
// and returns the input for a group's diagnosis. If the log cannot be read, the result may count markers and lack a timestamp. A consumer
// that is stuck at an unreadable record must still show its lag, and its fetches report the error, so there is none here.
func (p *Partition) FindBacklog(from, high kafkaproto.Offset) (Unread, diagnosis.Log) {
	s, err := p.searchUnread(from, high)
	if next, ok := p.afterAcceptedLoss(&ReadRequest{Offset: s.next, SkipLost: true, ReplicaID: -1}, err); ok {
		s.next = next
	}
	start := p.log().Ends().Start
	l := diagnosis.Log{Start: int64(start), Next: int64(s.next), Stable: int64(p.lastStable(high)), Known: true}
	if s.next < high {
		left, near := p.retentionLeft(s.appended, float64(high-s.next)/float64(max(high-start, 1)))
		l.ExpiresIn = int32(min(left.Seconds(), 1<<30))
		l.Expiring = near
	}
	return s.Unread, l
}

// retentionLeft reports whether retention is about to remove a record, and the time until it can. following is the fraction of the
// log's offsets from that record on.
func (p *Partition) retentionLeft(appended kafkaproto.Timestamp, following float64) (left time.Duration, near bool) {
	topic := p.topic.Load()
	c := &topic.config
	if !c.CleanupDelete {
		return 0, false
	}
	if c.RetentionBytes >= 0 {
		size := p.Size()
		if t := p.tiering.Load(); t != nil {
			size = max(size, int64(t.lead.Stock().Bytes))
		}
		if following*float64(size) >= nearRetention*float64(c.RetentionBytes) {
			return 0, true
		}
	}
	if c.Retention < 0 || appended < 0 {
		return 0, false
	}
	retention := max(c.Retention, topic.minAge())
	age := p.manager.now().Sub(time.UnixMilli(int64(appended)))
	if age.Seconds() < nearRetention*retention.Seconds() {
		return 0, false
	}
	return max(retention-age, 0), true
}

// unreadSearch is the search for a reader's first record.
type unreadSearch struct {
	Unread
	next     kafkaproto.Offset // of that record, or where the search continues
	found    bool
	appended kafkaproto.Timestamp // of that record, or -1
	// abortedEnd follows the markers of the aborted transactions that were met.
	abortedEnd kafkaproto.Offset
}

func (p *Partition) searchUnread(from, high kafkaproto.Offset) (unreadSearch, error) {
	ends := p.log().Ends()
	s := unreadSearch{Unread: Unread{max(int64(high-from), 0), kafkaproto.NoTimestamp}, next: max(from, ends.Start), appended: kafkaproto.NoTimestamp}
	if s.next < ends.Local && s.next < high {
		if t := p.tiering.Load(); t != nil {
			s.appended = t.lead.About(s.next)
			s.Since = p.topic.Load().dueTime(s.appended)
		}
		if s.next == high-1 { // it may be a marker
			s.next = high
		}
		return s, nil
	}
	buf := unreadBuffers.Get().(*[unreadWindow]byte)
	defer unreadBuffers.Put(buf)
	skipped := false
	for window := 0; s.next < high && !s.found && window < unreadWindows; window++ {
		read, err := p.readLog(log.ReadRequest{From: s.next, UpTo: high, MaxBytes: unreadWindow, MinOneBatch: true})
		if err != nil {
			return s, p.readError(err)
		}
		err = s.scan(p.log(), read, buf)
		end := read.Next
		read.Release()
		if err != nil {
			return s, storageError(err)
		}
		if s.found || end == s.next {
			break
		}
		s.next = end
		if window >= exactWindows && s.abortedEnd > end {
			s.next = s.abortedEnd
			skipped = true
		}
	}
	if !s.found {
		if s.next >= high && !skipped {
			s.Records = max(int64(min(ends.Start, high)-from), 0) // records that were deleted unread remain lag, as in Kafka
		}
		s.next = max(s.next, high)
	}
	s.Since = p.topic.Load().dueTime(s.appended)
	return s, nil
}

// scan updates s with the batch headers of a read that begins at s.next.
func (s *unreadSearch) scan(l *log.Log, read *log.Read, buf *[unreadWindow]byte) error {
	from := s.next
	var aborted []log.AbortedTxn
	listed := false
	for _, span := range read.Spans {
		bytes := buf[:min(span.Len, unreadWindow)] // a larger span is a single batch, and only its header is needed
		if _, err := span.File.ReadAt(bytes, span.Pos); err != nil {
			return err
		}
		for len(bytes) >= kafkaproto.BatchHeaderLen {
			b := kafkaproto.Batch(bytes)
			if b.IsTransactional() && !b.IsControl() && !listed {
				var err error
				aborted, err = l.Aborted(from, read.Next)
				if err != nil {
					return err
				}
				listed = true
			}
			switch {
			case b.IsControl():
				s.Records--
			case log.IsAborted(b, aborted):
				s.Records -= int64(b.LastOffset() - max(b.BaseOffset(), from) + 1)
			case !s.found && b.NumRecords() > 0:
				s.found = true
				s.next = max(b.BaseOffset(), from)
				s.appended = timeAt(b, from)
			}
			bytes = bytes[min(12+int(b.Length()), len(bytes)):]
		}
	}
	for _, a := range aborted {
		s.abortedEnd = max(s.abortedEnd, a.Last+1)
	}
	return nil
}

// timeAt estimates the timestamp of the record at an offset, or of the next record. Within a batch, it interpolates
// between the first and the last timestamp, so that nothing must be decompressed.
func timeAt(b kafkaproto.Batch, o kafkaproto.Offset) kafkaproto.Timestamp {
	first, last := b.BaseTimestamp(), b.MaxTimestamp()
	switch {
	case b.TimestampType() == kafkaproto.LogAppendTime:
		return last
	case o <= b.BaseOffset() || b.LastOffsetDelta() <= 0:
		return first
	}
	return first + (last-first)*kafkaproto.Timestamp(min(o, b.LastOffset())-b.BaseOffset())/kafkaproto.Timestamp(b.LastOffsetDelta())
}
