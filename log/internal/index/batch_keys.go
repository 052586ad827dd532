package index

// The typed operations of a batch.

import (
	"encoding/binary"
	"iter"

	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/stored"
)

// SetEngineState stores how far the index covers the WAL. It fills in HasDeltas.
func (b *Batch) SetEngineState(state stored.EngineState) {
	state.HasDeltas = b.x.hasDeltas.Load()
	b.set([]byte{indexkey.Engine}, state.Encode())
}

// SetMeta stores an encoded stored.Meta. nil removes it.
func (b *Batch) SetMeta(id tp, encoded []byte) {
	b.set(indexkey.OfLog(nil, indexkey.Meta, id), encoded)
}

// SetRetention stores an encoded stored.Retention.
func (b *Batch) SetRetention(id tp, encoded []byte) {
	b.set(indexkey.OfLog(nil, indexkey.Retention, id), encoded)
}

// SetDeletedPrefix stores the part of a log's first segment that lies below its start offset. nil removes it.
func (b *Batch) SetDeletedPrefix(id tp, start offset, prefix *stored.Segment) {
	var value []byte
	if prefix != nil {
		value = prefix.Encode(binary.BigEndian.AppendUint64(nil, uint64(start)))
	}
	b.set(indexkey.OfLog(nil, indexkey.Segment, id), value)
}

// SetTiered stores the range of a log that is in an object store. nil removes it.
func (b *Batch) SetTiered(id tp, t *Tiered) {
	var value []byte
	if t != nil {
		value = t.encode()
	}
	b.set(indexkey.OfLog(nil, indexkey.Tiered, id), value)
}

// SetHole stores a hole of a log.
func (b *Batch) SetHole(id tp, h *stored.Hole) {
	b.set(indexkey.OfOffset(nil, indexkey.Hole, id, h.Last), h.Encode())
}

// SetContents stores the encoded extents of a file.
func (b *Batch) SetContents(file uint32, extents []byte) {
	b.set(indexkey.OfFile(indexkey.Contents, file), extents)
}

// SetFrames stores the frame map of a file.
func (b *Batch) SetFrames(file uint32, frames stored.FrameMap) {
	b.set(indexkey.OfFile(indexkey.Frames, file), frames.Encode())
}

// AddEntries adds entries of a log, in the order of their offsets, without copying them. Calls must come in the order of the logs.
// These entries win over those of SetEntry.
func (b *Batch) AddEntries(id tp, entries []stored.Entry) {
	b.entries = append(b.entries, logEntries{id, entries})
}

// AddedEntries yields the entries of each call of AddEntries.
func (b *Batch) AddedEntries() iter.Seq[[]stored.Entry] {
	return func(yield func([]stored.Entry) bool) {
		for _, l := range b.entries {
			if !yield(l.entries) {
				return
			}
		}
	}
}

// RemoveRun removes a run, but not its entries.
func (b *Batch) RemoveRun(id tp, r *stored.Run) {
	b.set(indexkey.OfOffset(nil, indexkey.Run, id, r.Last), nil)
	b.CountRun(id, r, -1)
}

// DeleteEntries deletes the entries whose last offsets are from first to last.
func (b *Batch) DeleteEntries(id tp, first, last offset) {
	b.del(indexkey.OfOffset(nil, indexkey.Entry, id, first), indexkey.OfOffset(nil, indexkey.Entry, id, last+1))
}

// offsetKinds are the kinds of keys that describe the records at an offset.
var offsetKinds = []byte{indexkey.Aborted, indexkey.Entry, indexkey.Hole, indexkey.Run}

// DeleteLog deletes all keys of a log. The caller subtracts its runs with CountRun, and calls ResolveDeletions.
func (b *Batch) DeleteLog(id tp) {
	for _, kind := range indexkey.LogKinds {
		b.delExisting(indexkey.OfLog(nil, kind, id), indexkey.AfterLog(nil, kind, id))
	}
}

// DeleteBelow deletes the keys below a new log start offset. The caller subtracts the runs with CountRun, and calls ResolveDeletions.
func (b *Batch) DeleteBelow(id tp, start offset) {
	for _, kind := range offsetKinds {
		b.delExisting(indexkey.OfLog(nil, kind, id), indexkey.OfOffset(nil, kind, id, start))
	}
}

// DeleteFrom deletes the keys of truncated offsets. The caller subtracts the runs with CountRun.
func (b *Batch) DeleteFrom(id tp, from offset) {
	for _, kind := range offsetKinds {
		b.del(indexkey.OfOffset(nil, kind, id, from), indexkey.AfterLog(nil, kind, id))
	}
}
