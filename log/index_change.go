package log

import (
	"bytes"
	"encoding/binary"
	"maps"
	"math"
	"slices"

	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/stored"
)

// indexChange collects the changes of the index that are ingested together: those of a WAL file or of a sorted file.
type indexChange struct {
	s     *sealer
	f     *file               // the WAL file that is sealed, nil for a sorted file
	sets  map[byte][]keyValue // by the key's first byte
	dels  []keyRange
	arena arena
	// candidates has the ranges of delExisting, by the key's first byte.
	candidates map[byte][]keyRange
	// entries are those of f, in the order of their logs.
	entries  []logEntries
	infos    map[uint32]*catalog.File // of the files that change
	unlinked []uint32                 // files that the change removes from the index
	contents []byte                   // the extents of f
	markers  markerFinder
	deleted  map[tp]bool      // logs of which the change removes everything that the index has
	erased   catalog.TopicSet // topics with explicit deletions, of logs that may have expired records on the disk
	// untiered has the new log start offset of the logs whose records have left an object store.
	untiered map[tp]offset

	runsRead     int // see isFull
	removals     map[tp]pendingRemoval
	summaryEdits map[tp]*summaryEdit
	summaries    summaryUpdate
}

// newChange returns an empty change of the index.
func (s *sealer) newChange() *indexChange {
	return &indexChange{
		s: s, sets: map[byte][]keyValue{}, deleted: map[tp]bool{}, infos: map[uint32]*catalog.File{}, untiered: map[tp]offset{},
		candidates: map[byte][]keyRange{}, removals: map[tp]pendingRemoval{}, summaryEdits: map[tp]*summaryEdit{},
		summaries: summaryUpdate{logs: map[tp]summary{}, firstSegments: map[tp]firstSegment{}},
	}
}

// info returns a file's info for modification, nil if there is none. It is a copy: the catalog must not change before the index has.
func (b *indexChange) info(id uint32) *catalog.File {
	if info := b.infos[id]; info != nil {
		return info
	}
	b.s.mu.Lock()
	defer b.s.mu.Unlock()
	if old := b.s.catalog.Infos[id]; old != nil {
		own := *old
		b.infos[id] = &own
	}
	return b.infos[id]
}

// updateCatalog applies the change to the catalog after the index has ingested it. sealer.mu is held.
func (b *indexChange) updateCatalog() {
	for _, id := range slices.Sorted(maps.Keys(b.infos)) {
		b.s.catalog.Put(b.infos[id])
	}
	for _, id := range b.unlinked {
		b.s.catalog.Remove(id)
	}
}

// catalogPart is how many files are updated at once. The writer needs sealer.mu, and a large deletion changes all files.
const catalogPart = 256

// updateCatalogInParts does the work of updateCatalog for a change of many files, except for the sealed one. sealer.mu is not held.
func (b *indexChange) updateCatalogInParts() {
	if len(b.infos) <= catalogPart {
		return
	}
	for part := range slices.Chunk(slices.Sorted(maps.Keys(b.infos)), catalogPart) {
		b.s.mu.Lock()
		for _, id := range part {
			if b.f == nil || id != b.f.id {
				b.s.catalog.Put(b.infos[id])
				delete(b.infos, id)
			}
		}
		b.s.mu.Unlock()
		b.s.worker.Yield()
	}
}

// commit applies a change that seals no WAL file to the index and the catalog.
func (b *indexChange) commit() error {
	b.setFiles()
	if err := b.s.ingest(b); err != nil {
		return err
	}
	b.updateCatalogInParts()
	b.s.mu.Lock()
	defer b.s.mu.Unlock()
	b.updateCatalog()
	return nil
}

// countRun adds a run to its file and to the summary of its log (sign +1), or subtracts it (-1). Every change of a run must call it.
func (b *indexChange) countRun(id tp, r *stored.Run, sign int) {
	b.countInSummary(id, r, sign)
	if info := b.info(r.File); info != nil {
		info.Live += int64(sign) * r.Bytes
		info.Runs += sign
		b.summaries.checksum += liveChecksum(r.File, int64(sign)*r.Bytes)
	}
}

// buildChange collects everything that the index must change to seal a file.
func (s *sealer) buildChange(f *file, captures []*capture) (*indexChange, error) {
	b := s.newChange()
	b.f = f
	s.mu.Lock()
	deletions, holes := s.deletes[f.id] > 0, s.holes[f.id]
	b.unlinked = slices.Collect(maps.Keys(s.catalog.Unlinked))
	s.mu.Unlock()
	b.infos[f.id] = &catalog.File{ID: f.id, End: f.end, Sequence: f.sequence, Deletions: deletions, SourceWAL: f.id}
	for i := range captures {
		if err := b.addCapture(captures[i]); err != nil {
			return nil, err
		}
	}
	if err := b.resolveDeletions(); err != nil {
		return nil, err
	}
	for _, h := range holes {
		b.set(indexkey.OfOffset(nil, indexkey.Hole, h.log, h.hole.Last), h.hole.Encode())
	}
	b.storeChecked()
	b.set(indexkey.OfFile(indexkey.Contents, f.id), b.contents)
	b.setSortState()
	b.setFrameMap(captures)
	b.markSkipped(f.id)
	b.endDelays()
	if err := b.endTieredDelays(); err != nil {
		return nil, err
	}
	b.setFiles()
	state := stored.EngineState{Sealed: f.id, End: f.end, Sequence: f.sequence}
	if newest := max(s.e.sync.syncedPosition().File(), s.storedNewest); newest > f.id {
		state.Newest = newest
	}
	kv := s.engineKey(state)
	b.set(kv.key, kv.value)
	return b, nil
}

// storeNewestFile stores the number of the newest WAL file in the index.
func (s *sealer) storeNewestFile(state stored.EngineState, newest uint32) error {
	state.Newest, s.storedNewest = newest, newest
	return s.e.index.ingest(&indexWrite{sets: []keyValue{s.engineKey(state)}})
}

func (s *sealer) engineKey(state stored.EngineState) keyValue {
	state.Version, state.Directory = s.e.opts.Directory.indexVersion(), s.e.opts.Directory.ID()
	state.HasDeltas = s.e.index.hasDeltas.Load()
	return keyValue{[]byte{indexkey.Engine}, state.Encode()}
}

func (b *indexChange) set(k, v []byte) { b.sets[k[0]] = append(b.sets[k[0]], keyValue{k, v}) }

func (b *indexChange) del(start, end []byte) {
	if string(start) < string(end) {
		b.dels = append(b.dels, keyRange{start, end})
	}
}

// setFiles writes the info of each file that changed, and removes the files that were unlinked.
func (b *indexChange) setFiles() {
	for id, info := range b.infos {
		b.set(indexkey.OfFile(indexkey.File, id), info.Encode(nil))
		b.set(indexkey.OfFile(indexkey.Stats, id), info.Stats.Encode())
	}
	for _, id := range b.unlinked {
		for _, kind := range []byte{indexkey.File, indexkey.Stats, indexkey.Contents, indexkey.Frames} {
			b.set(indexkey.OfFile(kind, id), nil)
		}
	}
}

// addCapture converts the file's changes to one log into index keys.
func (b *indexChange) addCapture(c *capture) error {
	b.s.worker.Yield()
	id := c.log.id
	if err := b.removeObsoleteKeys(c); err != nil {
		return err
	}
	if c.changes.dropped {
		b.markRemoved(c, b.f.id)
	}
	if c.meta == nil {
		return nil
	}
	if err := b.noteTiered(c); err != nil {
		return err
	}
	b.set(indexkey.OfLog(nil, indexkey.Meta, id), c.meta)
	if c.retention != nil {
		b.set(indexkey.OfLog(nil, indexkey.Retention, id), c.retention)
	}
	if c.changes.started {
		b.set(indexkey.OfLog(nil, indexkey.Segment, id), nil)
		if c.prefix != nil {
			b.set(indexkey.OfLog(nil, indexkey.Segment, id), c.prefix.Encode(binary.BigEndian.AppendUint64(nil, uint64(c.start))))
		}
	}
	if c.changes.tiered {
		b.set(indexkey.OfLog(nil, indexkey.Tiered, id), nil)
		if c.tiered != nil {
			b.set(indexkey.OfLog(nil, indexkey.Tiered, id), c.tiered.encode())
		}
	}
	if c.state != nil {
		b.setState(id, c.state, c.delta)
	}
	if c.changes.restored {
		b.delExisting(indexkey.OfLog(nil, indexkey.Aborted, id), indexkey.AfterLog(nil, indexkey.Aborted, id))
	}
	for i := range c.aborted {
		a := &c.aborted[i]
		b.set(indexkey.OfOffset(nil, indexkey.Aborted, id, a.Last), stored.EncodeAborted(nil, a))
	}
	// Entries in older files are already in the index. If a truncation has shortened one, trimRun looks it up again,
	// because a rewrite may have copied it to another file meanwhile. Entries below the log start offset are dead.
	// They must not enter the index, because a later truncation would remove their run but not the entries.
	entries := c.entries
	for len(entries) > 0 && (entries[0].File != b.f.id || entries[0].Last < c.start) {
		entries = entries[1:]
	}
	var r stored.Run
	for i := range entries {
		r.Add(&entries[i])
	}
	b.entries = append(b.entries, logEntries{id, entries})
	b.addRun(id, &r)
	if info := b.info(b.f.id); info != nil && len(entries) > 0 {
		info.Frames += int64(len(entries))
		info.Payload += r.Bytes
		b.contents = stored.Extent{Log: id, First: r.Base, Last: r.Last}.Append(b.contents)
	}
	return nil
}

func (b *indexChange) setEntry(id tp, e *stored.Entry) {
	key := b.arena.keep(indexkey.OfOffset(b.arena.reserve(indexkey.LogLen+8), indexkey.Entry, id, e.Last))
	b.set(key, b.arena.keep(e.Encode(b.arena.reserve(stored.MaxEntryLen))))
}

func (b *indexChange) addRun(id tp, r *stored.Run) {
	if r.Bytes == 0 {
		return
	}
	b.set(indexkey.OfOffset(nil, indexkey.Run, id, r.Last), r.Encode(nil))
	b.countRun(id, r, +1)
}

// removeRuns is removeObsoleteKeys without a limit. It also completes a pending removal. oldStart is the log start offset in the index.
func (b *indexChange) removeRuns(c *capture, oldStart offset) error {
	id, pending := c.log.id, b.pendingRemoval(c.log.id)
	if pending != removalNone {
		merged := *c
		merged.start = max(c.start, oldStart)
		merged.changes.started = true
		merged.changes.erased = c.changes.erased || pending == removalDeleted
		c = &merged
		b.removals[id] = removalNone
		b.set(indexkey.OfLog(nil, indexkey.Removal, id), nil)
	}
	ch := &c.changes
	if ch.deleted || ch.truncated >= 0 { // new records may hide that the log has shrunk
		b.dropFirstSegment(id)
	}
	upTo := offset(math.MaxInt64)
	if !ch.deleted && ch.truncated < 0 {
		upTo = c.start
	}
	from := offset(0)
	if !ch.deleted && !ch.started {
		from = ch.truncated
	}
	err := b.s.e.index.runs(id, from, upTo, func(r *stored.Run) (bool, error) {
		b.noteRunRead()
		truncated := ch.truncated >= 0 && r.Last >= ch.truncated
		below := ch.started && r.Base < c.start
		if !ch.deleted && !below && !truncated {
			return true, nil
		}
		b.countRun(id, r, -1)
		if ch.deleted || truncated || c.start != oldStart || pending != removalNone {
			b.markRemoved(c, r.File)
		}
		if ch.deleted || truncated && r.Base >= ch.truncated || below && r.Last < c.start {
			return true, nil
		}
		return true, b.trimRun(c, r)
	})
	if err != nil {
		return err
	}
	switch {
	case ch.deleted:
		b.deleted[id] = true
		for _, kind := range indexkey.LogKinds {
			b.delExisting(indexkey.OfLog(nil, kind, id), indexkey.AfterLog(nil, kind, id))
		}
		return nil
	case ch.started:
		for _, kind := range []byte{indexkey.Aborted, indexkey.Entry, indexkey.Hole, indexkey.Run} {
			b.delExisting(indexkey.OfLog(nil, kind, id), indexkey.OfOffset(nil, kind, id, c.start))
		}
	}
	if ch.truncated >= 0 {
		for _, kind := range []byte{indexkey.Aborted, indexkey.Entry, indexkey.Hole, indexkey.Run} {
			b.del(indexkey.OfOffset(nil, kind, id, ch.truncated), indexkey.AfterLog(nil, kind, id))
		}
	}
	return nil
}

// trimRun stores the part of a run in an older file that remains after a truncation or a new log start offset.
func (b *indexChange) trimRun(c *capture, r *stored.Run) error {
	upTo := r.Last + 1
	if c.changes.truncated >= 0 {
		upTo = min(upTo, c.changes.truncated)
	}
	from := max(r.Base, c.start)
	var left stored.Run
	err := b.s.e.index.entries(c.log.id, from, upTo, func(e *stored.Entry) (bool, error) {
		if e.File != r.File {
			return true, nil
		}
		if e.Last >= upTo {
			k, err := b.truncatedEntry(c, e, upTo)
			if err != nil || k.Length == 0 || k.Last < from {
				return false, err
			}
			b.setEntry(c.log.id, k)
			e = k
		}
		left.Add(e)
		return true, nil
	})
	left.RunOrigin = r.RunOrigin
	b.addRun(c.log.id, &left)
	return err
}

// truncatedEntry returns the part of an entry below to. The log has computed it already, but it is recomputed if
// a rewrite has copied the entry to another file since.
func (b *indexChange) truncatedEntry(c *capture, e *stored.Entry, to offset) (*stored.Entry, error) {
	for i := range c.entries {
		if k := &c.entries[i]; k.File == e.File && k.Pos == e.Pos && k.Last < to {
			return k, nil
		}
	}
	k, err := b.s.e.truncateEntry(c.log.id, e, to)
	return &k.Entry, err
}

// write sorts the keys and merges overlapping ranges, as an sstable requires. If a key was set twice, the later value
// wins.
func (b *indexChange) write() *indexWrite {
	b.setSummaries()
	n := 0
	for _, sets := range b.sets {
		n += len(sets)
	}
	w := &indexWrite{sets: make([]keyValue, 0, n), entries: b.entries, summaries: b.summaries, removals: b.removals}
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
