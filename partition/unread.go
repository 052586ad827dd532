package partition

import (
	"sync"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// Unread describes the lag of a reader, such as a group that has committed an offset.
type Unread struct {
	Records int64                // records up to the high watermark; includes only markers that are far from the reader
	Since   kafkaproto.Timestamp // the timestamp of the first unread record plus the delivery delay, or -1
}

// FindUnread distinguishes markers from records by reading the batch headers at the reader's offset. It reads
// unreadWindow bytes at a time until it finds a record, but at most unreadWindows times.
const (
	unreadWindow  = 16 << 10
	unreadWindows = 8
)

var unreadBuffers = sync.Pool{New: func() any { return new([unreadWindow]byte) }}

// FindUnread describes the records between the offset from and the high watermark high, which the caller has obtained
// from ListOffset. If the log cannot be read, the result accompanies the error, and may count markers and lack a timestamp.
func (p *Partition) FindUnread(from, high kafkaproto.Offset) (Unread, error) {
	u := Unread{Records: max(int64(high-from), 0), Since: kafkaproto.NoTimestamp}
	ends := p.log().Ends()
	next := max(from, ends.Start)
	if next < ends.Local && next < high {
		if t := p.tiering.Load(); t != nil {
			u.Since = p.topic.Load().dueTime(t.lead.About(next))
		}
		return u, nil
	}
	buf := unreadBuffers.Get().(*[unreadWindow]byte)
	defer unreadBuffers.Put(buf)
	for window := 0; next < high && u.Since == kafkaproto.NoTimestamp && window < unreadWindows; window++ {
		read, err := p.readLog(log.ReadRequest{From: next, UpTo: high, MaxBytes: unreadWindow, MinOneBatch: true})
		if err != nil {
			return u, p.readError(err)
		}
		err = u.scan(read, next, buf)
		end := read.Next
		read.Release()
		if err != nil {
			return u, storageError(err)
		}
		if end == next {
			break
		}
		next = end
	}
	if u.Since == kafkaproto.NoTimestamp && next >= high {
		u.Records = max(int64(min(ends.Start, high)-from), 0) // records that were deleted unread remain lag, as in Kafka
	}
	u.Since = p.topic.Load().dueTime(u.Since)
	return u, nil
}

// scan updates u with the batch headers of a read.
func (u *Unread) scan(read *log.Read, from kafkaproto.Offset, buf *[unreadWindow]byte) error {
	for _, span := range read.Spans {
		bytes := buf[:min(span.Len, unreadWindow)] // a larger span is a single batch, and only its header is needed
		if _, err := span.File.ReadAt(bytes, span.Pos); err != nil {
			return err
		}
		for len(bytes) >= kafkaproto.BatchHeaderLen {
			b := kafkaproto.Batch(bytes)
			switch {
			case b.IsControl():
				u.Records--
			case u.Since == kafkaproto.NoTimestamp && b.NumRecords() > 0:
				u.Since = timeAt(b, from)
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
