package partition

import (
	"sync"
	"time"

	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// A lookup distinguishes markers and aborted records from others by reading the batch headers at the reader's offset. It reads unreadWindow
// bytes at a time until it finds a record, but at most unreadWindows times. The caller can continue it later.
const (
	unreadWindow  = 16 << 10
	unreadWindows = 16
)

const (
	// MaxLookups limits the offsets that one request can look up in a partition.
	MaxLookups = 10_000
	// LookupTimeout is how long a leader spends on the lookups of one sample of a coordinator.
	LookupTimeout = time.Second
)

// nearRetention is the fraction of retention.ms or retention.bytes from which a record is about to be removed.
const nearRetention = 0.9

var unreadBuffers = sync.Pool{New: func() any { return new([unreadWindow]byte) }}

// DescribeUnread returns the input for the diagnosis of groups, up to the high watermark high, which the caller has obtained from ListOffset. It
// looks up offsets until the deadline, and starts to record the fetches of clients.
func (p *Partition) DescribeUnread(high kafkaproto.Offset, offsets []kafkaproto.Offset, clients []int64, deadline time.Time) *Unread {
	b := &Unread{Lookups: make([]Lookup, len(offsets)), Fetches: p.fetches.query(monotime.Of(p.manager.now()), clients)}
	for i, from := range offsets {
		b.Lookups[i].Records = -1
		if p.manager.now().Before(deadline) {
			b.Lookups[i] = p.FindUnread(from, high)
		}
	}
	b.Bounds = p.bounds(high) // last, so that its Start shows whether a lookup has skipped deleted records
	return b
}

func (p *Partition) bounds(high kafkaproto.Offset) UnreadBounds {
	b := UnreadBounds{Start: p.log().Ends().Start, Stable: p.lastStable(high), Producer: -1}
	if b.Stable < high {
		_, b.Producer, _ = p.log().FirstUnstable()
	}
	topic := p.topic.Load()
	c := &topic.config
	if !c.CleanupDelete {
		return b
	}
	if c.Retention >= 0 {
		b.ExpiringAge = max(time.Duration(nearRetention*float64(max(c.Retention, topic.minAge())))-topic.delay, 1)
	}
	if c.RetentionBytes >= 0 {
		size := p.Size()
		if t := p.tiering.Load(); t != nil {
			size = max(size, int64(t.lead.Stock().Bytes))
		}
		if safe := nearRetention * float64(c.RetentionBytes) / float64(max(size, 1)); safe < 1 { // the fraction of the log
			b.ExpiringBelow = high - kafkaproto.Offset(safe*float64(high-b.Start))
		}
	}
	return b
}

// FindUnread describes the records between the offset from and the high watermark high. If the log cannot be read, the result may count
// markers and lack a timestamp. A consumer that is stuck at an unreadable record must still show its lag, and its fetches report the
// error, so there is none here.
func (p *Partition) FindUnread(from, high kafkaproto.Offset) Lookup {
	stable := p.lastStable(high) // first, because a transaction may abort during the search
	s, err := p.searchUnread(from, high)
	next, lost := p.afterAcceptedLoss(&ReadRequest{Offset: s.Next, SkipLost: true, ReplicaID: -1}, err)
	switch {
	case lost:
		s.Next = next
	case err != nil || (s.Search == SearchFound && s.Next >= stable):
		s.Search = SearchProvisional
	}
	s.Since = p.topic.Load().dueTime(s.Since)
	return s
}

func (p *Partition) searchUnread(from, high kafkaproto.Offset) (Lookup, error) {
	ends := p.log().Ends()
	s := Lookup{Records: max(int64(high-from), 0), Since: kafkaproto.NoTimestamp, Next: max(from, ends.Start)}
	if s.Next < ends.Local && s.Next < high {
		if t := p.tiering.Load(); t != nil {
			s.Since = t.lead.About(s.Next)
		}
		if s.Next < high-1 { // a single offset may be a marker
			s.Search = SearchFound
		}
		return s, nil
	}
	buf := unreadBuffers.Get().(*[unreadWindow]byte)
	defer unreadBuffers.Put(buf)
	for window := 0; s.Next < high && window < unreadWindows; window++ {
		read, err := p.readLog(log.ReadRequest{From: s.Next, UpTo: high, MaxBytes: unreadWindow, MinOneBatch: true})
		if err != nil {
			return s, p.readError(err)
		}
		err = scanUnread(&s, p.log(), read, buf)
		end := read.Next
		read.Release()
		switch {
		case err != nil:
			return s, storageError(err)
		case s.Search == SearchFound:
			return s, nil
		case end == s.Next: // compaction has removed the rest
			end = high
		}
		s.Next = end
	}
	if s.Next >= high {
		s.Records = max(int64(min(ends.Start, high)-from), 0) // records that were deleted unread remain lag, as in Kafka
	}
	return s, nil
}

// scanUnread updates s with the batch headers of a read that begins at s.Next.
func scanUnread(s *Lookup, l *log.Log, read *log.Read, buf *[unreadWindow]byte) error {
	from := s.Next
	var aborted []log.AbortedTxn
	listed := false
	spans, err := read.Spans()
	if err != nil {
		return err
	}
	for _, span := range spans {
		bytes := buf[:min(span.Len, unreadWindow)] // a larger span is a single batch, and only its header is needed
		if _, err := span.File.ReadAt(bytes, span.Pos); err != nil {
			return err
		}
		for len(bytes) >= kafkaproto.BatchHeaderLen {
			b := kafkaproto.Batch(bytes)
			if b.IsTransactional() && !b.IsControl() && !listed {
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
			case s.Search == SearchPending && b.NumRecords() > 0:
				s.Search = SearchFound
				s.Next = max(b.BaseOffset(), from)
				s.Since = timeAt(b, from)
			}
			bytes = bytes[min(12+int(b.Length()), len(bytes)):]
		}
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
