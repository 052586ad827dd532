package log

import (
	"errors"
	"time"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
)

// The read-only methods of Carried, the view of a log that tiered storage and backups use.

// EpochStart is the offset at which a leader epoch begins (KIP-101).
type EpochStart struct {
	Epoch kafkaproto.LeaderEpoch
	Start kafkaproto.Offset
}

// Epochs returns the leader epochs of the log's records, and the current epoch.
func (c Carried) Epochs() []EpochStart {
	l := c.l
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.load() != nil {
		return nil
	}
	var out []EpochStart
	for _, e := range l.epochs() {
		out = append(out, EpochStart{e.epoch, e.start})
	}
	return out
}

// HasReferences returns LogConfig.References.
func (c Carried) HasReferences() bool {
	c.l.mu.Lock()
	defer c.l.mu.Unlock()
	return c.l.cfg.References
}

// MayHaveExpired reports whether compaction may have removed a tombstone or transaction marker at or above an offset
// that was the high watermark at the given time. A copy that ends there cannot be continued, because it would keep
// deleted keys and aborted records.
func (c Carried) MayHaveExpired(from kafkaproto.Offset, since time.Time) bool {
	l := c.l
	l.mu.Lock()
	retention := l.cfg.DeleteRetention
	l.mu.Unlock()
	if l.e.env.Clock.Now().Sub(since) < retention {
		return false
	}
	end, err := l.CleanedEnd(from, l.Ends().Written)
	return err != nil || end > from
}

// Bookmark caches a segment boundary that an earlier call has found. The next call starts there, so its cost does not
// grow with the log. The zero value means the log start offset. A Bookmark is valid until the log is truncated.
type Bookmark struct {
	bound offset
	cfg   *LogConfig // the configuration from which the boundary was derived
}

// SegmentEnd returns the end offset and the largest timestamp of the Kafka segment that contains the offset from. It
// returns false if that is the active segment.
func (c Carried) SegmentEnd(from kafkaproto.Offset, mark *Bookmark) (end kafkaproto.Offset, newest kafkaproto.Timestamp, ok bool, err error) {
	err = c.walk(from, mark, func(w *segmentWalk) {
		w.ended = func() bool {
			end, newest, ok = w.next, kafkaproto.Timestamp(millis(w.segment.maxTime)), w.next > from && w.next < w.end
			return w.next <= from
		}
	})
	return end, newest, ok, err
}

// Complete returns the number and total size of the closed segments that end above an offset.
func (c Carried) Complete(from kafkaproto.Offset, mark *Bookmark) (segments int, bytes int64, err error) {
	err = c.walk(from, mark, func(w *segmentWalk) {
		segments, bytes = 0, 0
		w.ended = func() bool {
			if w.next > from && w.next < w.end {
				segments, bytes = segments+1, bytes+w.segment.bytes
			}
			return true
		}
	})
	return segments, bytes, err
}

// walk visits the segment that contains the offset from, all later ones, and possibly some earlier ones. begin must set
// segmentWalk.ended. It is called again if the walk restarts because a rewrite has moved records.
func (c Carried) walk(from offset, mark *Bookmark, begin func(*segmentWalk)) error {
	l := c.l
	for retries := 0; ; retries++ {
		l.mu.Lock()
		if err := l.usable(); err != nil {
			l.mu.Unlock()
			return err
		}
		w := newSegmentWalk(l)
		l.mu.Unlock()
		if mark.cfg == w.cfg && mark.bound > w.next && mark.bound <= from {
			w.skipTo(mark.bound)
		}
		begin(w)
		ended := w.ended
		w.ended = func() bool {
			if w.next <= from && w.next < w.end {
				*mark = Bookmark{w.next, w.cfg}
			}
			return ended()
		}
		err := w.run()
		if retries == maxRetries || !errors.Is(err, errUnlinked) {
			return err
		}
	}
}

// SizeFrom returns the size of the local batches from an offset on. If the offset is inside an index entry, the whole
// entry counts.
func (c Carried) SizeFrom(from kafkaproto.Offset) int64 {
	l := c.l
	l.mu.Lock()
	start, bound, entries := max(from, l.start), l.sealed, l.unsealed.entries
	l.mu.Unlock()
	n := payloadBytes(entries[search(entries, start):])
	err := l.e.index.runs(l.id, start, bound, func(r *run) (bool, error) {
		if r.base < from { // a run can span a whole file
			return true, l.e.index.entries(l.id, start, min(r.last+1, bound), func(e *entry) (bool, error) {
				n += payloadBytes([]entry{*e})
				return true, nil
			})
		}
		n += r.bytes
		return true, nil
	})
	if err != nil {
		l.e.reportRetriable("size of "+l.id.String(), err)
	}
	return n
}

// ReadOf returns a Read of spans that do not belong to a log. Read.Release calls release once.
func ReadOf(spans []env.Span, next kafkaproto.Offset, release func()) *Read {
	r := &Read{Spans: spans, Next: next, release: release}
	for _, s := range spans {
		r.Bytes += s.Len
	}
	return r
}
