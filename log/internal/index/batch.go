package index

import (
	"bytes"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/iosched"
	"github.com/streambus/streambus/log/internal/stored"
)

// Batch collects the changes that the index ingests together. It turns typed operations into keys, and keeps the live bytes of the
// files, the summaries and the pending removals consistent with the runs. The index must not change between NewBatch and apply.
type Batch struct {
	Infos    map[uint32]*catalog.File // the records of the files that change; see info and SetFiles
	Unlinked []uint32                 // the files that SetFiles removes from the index
	RunsRead int                      // see IsFull

	x          *Index
	worker     *iosched.Worker
	lookupFile func(id uint32) *catalog.File

	sets  map[byte][]keyValue // by the key's first byte
	dels  []keyRange
	arena arena
	// candidates has the ranges of delExisting, by the key's first byte.
	candidates   map[byte][]keyRange
	entries      []logEntries // in the order of their logs
	removals     map[tp]Removal
	summaryEdits map[tp]*summaryEdit
	summaries    summaryUpdate
}

// NewBatch returns an empty batch, whose reads yield to worker. lookupFile returns the current record of a file, or nil.
func (x *Index) NewBatch(worker *iosched.Worker, lookupFile func(id uint32) *catalog.File) *Batch {
	return &Batch{
		x: x, worker: worker, lookupFile: lookupFile, sets: map[byte][]keyValue{}, Infos: map[uint32]*catalog.File{},
		candidates: map[byte][]keyRange{}, removals: map[tp]Removal{}, summaryEdits: map[tp]*summaryEdit{},
		summaries: summaryUpdate{logs: map[tp]summary{}, firstSegments: map[tp]FirstSegment{}},
	}
}

// Apply ingests the batch atomically, at full speed. It is durable when apply returns.
func (b *Batch) Apply() error { return b.x.ingest(b.write()) }

// ApplyScheduled ingests the batch as background work of its worker, and adds the size of its tables to written.
func (b *Batch) ApplyScheduled(written *atomic.Int64) error {
	w := b.write()
	w.worker = b.worker
	w.written = written
	return b.x.ingest(w)
}

// HasKeys reports whether the batch sets or deletes a single key.
func (b *Batch) HasKeys() bool { return len(b.sets) > 0 }

// Info returns a file's record for modification, nil if there is none. It is a copy: the catalog must not change before the index has.
func (b *Batch) Info(id uint32) *catalog.File {
	if info := b.Infos[id]; info != nil {
		return info
	}
	if old := b.lookupFile(id); old != nil {
		own := *old
		b.Infos[id] = &own
	}
	return b.Infos[id]
}

// CountRun adds a run to its file and to the summary of its log (sign +1), or subtracts it (-1). Every change of a run must call it.
func (b *Batch) CountRun(id tp, r *stored.Run, sign int) {
	b.countInSummary(id, r, sign)
	if info := b.Info(r.File); info != nil {
		info.Live += int64(sign) * r.Bytes
		info.Runs += sign
		b.summaries.checksum += liveChecksum(r.File, int64(sign)*r.Bytes)
	}
}

func (b *Batch) set(k, v []byte) { b.sets[k[0]] = append(b.sets[k[0]], keyValue{k, v}) }

func (b *Batch) del(start, end []byte) {
	if string(start) < string(end) {
		b.dels = append(b.dels, keyRange{start, end})
	}
}

// SetFiles writes the info of each file that changed, and removes the files that were unlinked.
func (b *Batch) SetFiles() {
	for id, info := range b.Infos {
		b.set(indexkey.OfFile(indexkey.File, id), info.Encode(nil))
		b.set(indexkey.OfFile(indexkey.Stats, id), info.Stats.Encode())
	}
	for _, id := range b.Unlinked {
		for _, kind := range []byte{indexkey.File, indexkey.Stats, indexkey.Contents, indexkey.Frames} {
			b.set(indexkey.OfFile(kind, id), nil)
		}
	}
}

func (b *Batch) SetEntry(id tp, e *stored.Entry) {
	key := b.arena.keep(indexkey.OfOffset(b.arena.reserve(indexkey.LogLen+8), indexkey.Entry, id, e.Last))
	b.set(key, b.arena.keep(e.Encode(b.arena.reserve(stored.MaxEntryLen))))
}

func (b *Batch) AddRun(id tp, r *stored.Run) {
	if r.Bytes == 0 {
		return
	}
	b.set(indexkey.OfOffset(nil, indexkey.Run, id, r.Last), r.Encode(nil))
	b.CountRun(id, r, +1)
}

// write sorts the keys and merges overlapping ranges, as an sstable requires. If a key was set twice, the later value
// wins.
func (b *Batch) write() *write {
	b.setSummaries()
	n := 0
	for _, sets := range b.sets {
		n += len(sets)
	}
	w := &write{sets: make([]keyValue, 0, n), entries: b.entries, summaries: b.summaries, removals: b.removals}
	byKey := func(a, c keyValue) int { return bytes.Compare(a.key, c.key) }
	for _, kind := range slices.Sorted(maps.Keys(b.sets)) {
		sets := b.sets[kind]
		if !slices.IsSortedFunc(sets, byKey) {
			slices.SortStableFunc(sets, byKey)
		}
		for _, kv := range sets {
			if n := len(w.sets); n > 0 && bytes.Equal(w.sets[n-1].key, kv.key) {
				w.sets[n-1] = kv
				continue
			}
			w.sets = append(w.sets, kv)
		}
	}
	b.dels = mergeKeyRanges(b.dels)
	w.dels = b.dels
	return w
}

// arena stores many small byte slices in large blocks, to save an allocation for each.
type arena struct{ free []byte }

// reserve returns an empty slice with a capacity of n bytes, to be filled and passed to keep.
func (a *arena) reserve(n int) []byte {
	if cap(a.free) < n {
		a.free = make([]byte, 0, max(64<<10, n))
	}
	return a.free[:0:n]
}

// keep retains b, which was appended to the slice that reserve returned last.
func (a *arena) keep(b []byte) []byte {
	a.free = a.free[len(b):cap(a.free)][:0]
	return b[:len(b):len(b)]
}
