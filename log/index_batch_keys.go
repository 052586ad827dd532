package log

// The typed operations of a batch.

import (
	"encoding/binary"
	"iter"

	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/stored"
)

// setEngineState stores how far the index covers the WAL. It fills in HasDeltas.
func (b *indexBatch) setEngineState(state stored.EngineState) {
	state.HasDeltas = b.x.hasDeltas.Load()
	b.set([]byte{indexkey.Engine}, state.Encode())
}

// setMeta stores an encoded stored.Meta. nil removes it.
func (b *indexBatch) setMeta(id tp, encoded []byte) {
	b.set(indexkey.OfLog(nil, indexkey.Meta, id), encoded)
}

// setRetention stores an encoded stored.Retention.
func (b *indexBatch) setRetention(id tp, encoded []byte) {
	b.set(indexkey.OfLog(nil, indexkey.Retention, id), encoded)
}

// setDeletedPrefix stores the part of a log's first segment that lies below its start offset. nil removes it.
func (b *indexBatch) setDeletedPrefix(id tp, start offset, prefix *stored.Segment) {
	var value []byte
	if prefix != nil {
		value = prefix.Encode(binary.BigEndian.AppendUint64(nil, uint64(start)))
	}
	b.set(indexkey.OfLog(nil, indexkey.Segment, id), value)
}

// setTiered stores the range of a log that is in an object store. nil removes it.
func (b *indexBatch) setTiered(id tp, t *tieredRange) {
	var value []byte
	if t != nil {
		value = t.encode()
	}
	b.set(indexkey.OfLog(nil, indexkey.Tiered, id), value)
}

// setHole stores a hole of a log.
func (b *indexBatch) setHole(id tp, h *stored.Hole) {
	b.set(indexkey.OfOffset(nil, indexkey.Hole, id, h.Last), h.Encode())
}

// setContents stores the encoded extents of a file.
func (b *indexBatch) setContents(file uint32, extents []byte) {
	b.set(indexkey.OfFile(indexkey.Contents, file), extents)
}

// setFrames stores the frame map of a file.
func (b *indexBatch) setFrames(file uint32, frames frameMap) {
	b.set(indexkey.OfFile(indexkey.Frames, file), frames.encode())
}

// addEntries adds entries of a log, in the order of their offsets, without copying them. Calls must come in the order of the logs.
// These entries win over those of setEntry.
func (b *indexBatch) addEntries(id tp, entries []stored.Entry) {
	b.entries = append(b.entries, logEntries{id, entries})
}

// addedEntries yields the entries of each call of addEntries.
func (b *indexBatch) addedEntries() iter.Seq[[]stored.Entry] {
	return func(yield func([]stored.Entry) bool) {
		for _, l := range b.entries {
			if !yield(l.entries) {
				return
			}
		}
	}
}

// removeRun removes a run, but not its entries.
func (b *indexBatch) removeRun(id tp, r *stored.Run) {
	b.set(indexkey.OfOffset(nil, indexkey.Run, id, r.Last), nil)
	b.countRun(id, r, -1)
}

// deleteEntries deletes the entries whose last offsets are from first to last.
func (b *indexBatch) deleteEntries(id tp, first, last offset) {
	b.del(indexkey.OfOffset(nil, indexkey.Entry, id, first), indexkey.OfOffset(nil, indexkey.Entry, id, last+1))
}

// offsetKinds are the kinds of keys that describe the records at an offset.
var offsetKinds = []byte{indexkey.Aborted, indexkey.Entry, indexkey.Hole, indexkey.Run}

// deleteLog deletes all keys of a log. The caller subtracts its runs with countRun, and calls resolveDeletions.
func (b *indexBatch) deleteLog(id tp) {
	for _, kind := range indexkey.LogKinds {
		b.delExisting(indexkey.OfLog(nil, kind, id), indexkey.AfterLog(nil, kind, id))
	}
}

// deleteBelow deletes the keys below a new log start offset. The caller subtracts the runs with countRun, and calls resolveDeletions.
func (b *indexBatch) deleteBelow(id tp, start offset) {
	for _, kind := range offsetKinds {
		b.delExisting(indexkey.OfLog(nil, kind, id), indexkey.OfOffset(nil, kind, id, start))
	}
}

// deleteFrom deletes the keys of truncated offsets. The caller subtracts the runs with countRun.
func (b *indexBatch) deleteFrom(id tp, from offset) {
	for _, kind := range offsetKinds {
		b.del(indexkey.OfOffset(nil, kind, id, from), indexkey.AfterLog(nil, kind, id))
	}
}
