package log

import (
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/index"
	"github.com/streambus/streambus/log/internal/stored"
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
		out = append(out, EpochStart{e.Epoch, e.Start})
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

// SizeFrom returns the size of the local batches from an offset on. If the offset is inside an index entry, the whole
// entry counts.
func (c Carried) SizeFrom(from kafkaproto.Offset) int64 {
	l := c.l
	l.mu.Lock()
	start, bound, entries := max(from, l.start), l.sealed, l.unsealed.entries
	l.mu.Unlock()
	n := payloadBytes(entries[search(entries, start):])
	take := func(s *index.Section) (bool, error) { n += s.Bytes; return true, nil }
	err := l.e.index.SummarizedRuns(l.id, start, bound, take, func(r *stored.Run) (bool, error) {
		if r.Base < from { // a run can span a whole file
			return true, l.e.index.Entries(l.id, start, min(r.Last+1, bound), func(e *stored.Entry) (bool, error) {
				n += payloadBytes([]stored.Entry{*e})
				return true, nil
			})
		}
		n += r.Bytes
		return true, nil
	})
	if err != nil {
		l.e.reportRetriable("size of "+l.id.String(), err)
	}
	return n
}

// ReadOf returns a Read of spans that do not belong to a log, and that the caller has verified. Read.Release calls release once.
func ReadOf(spans []env.Span, next kafkaproto.Offset, release func()) *Read {
	r := &Read{spans: spans, Next: next, release: release}
	for _, s := range spans {
		r.Bytes += s.Len
	}
	return r
}

// ReadOfBytes is ReadOf for batches in memory. release may be nil.
func ReadOfBytes(batches []byte, next kafkaproto.Offset, release func()) *Read {
	r := &Read{Bytes: len(batches), Next: next, release: release}
	if len(batches) > 0 {
		r.spans = append(r.span[:0], env.InMemory(batches, 0, len(batches)))
	}
	return r
}
