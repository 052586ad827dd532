package log

import (
	"errors"
	"time"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
)

// Support for uploading a log to an object store and reading it from there.

// EpochStart is the offset at which a leader epoch begins (KIP-101).
type EpochStart struct {
	Epoch kafkaproto.LeaderEpoch
	Start kafkaproto.Offset
}

// Epochs returns the leader epochs that the log has records of, and the current one.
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

// MayHaveExpired reports whether compaction may have removed a tombstone or transaction marker at or above an offset that was the high
// watermark at the given time. A copy that ends there can't be continued: it would keep deleted keys and aborted records.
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

// Bookmark is a bound between two segments that an earlier call has found. The next one begins there, so what it costs does not grow with the log.
// The zero value is the log's start. It is good for as long as the log's end is not cut off.
type Bookmark struct {
	bound offset
	cfg   *LogConfig // that the bound follows from
}

// SegmentEnd returns where the segment ends that has the offset from, as Kafka would have it, and the time of its newest record. It returns false if that is
// the last segment, which still grows.
func (c Carried) SegmentEnd(from kafkaproto.Offset, mark *Bookmark) (end kafkaproto.Offset, newest kafkaproto.Timestamp, ok bool, err error) {
	err = c.walk(from, mark, func(w *segmentWalk) {
		w.ended = func() bool {
			end, newest, ok = w.next, kafkaproto.Timestamp(millis(w.segment.maxTime)), w.next > from && w.next < w.end
			return w.next <= from
		}
	})
	return end, newest, ok, err
}

// Complete returns how many segments that will not grow end behind an offset, and their bytes.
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

// walk visits the segment that has the offset from, those behind it, and perhaps some before. begin sets ended, and is called again if compaction
// comes in between.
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
		err := w.measure()
		if err == nil {
			err = w.run()
		}
		if retries == maxRetries || !errors.Is(err, errUnlinked) {
			return err
		}
	}
}

// SizeFrom returns how many bytes of batches lie on this disk from an offset on. If it lies inside an index entry, the whole entry counts.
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

// ReadOf returns a Read of files that are not the log's. release is called once, by Read.Release.
func ReadOf(spans []env.Span, next kafkaproto.Offset, release func()) *Read {
	r := &Read{Spans: spans, Next: next, release: release}
	for _, s := range spans {
		r.Bytes += s.Len
	}
	return r
}
