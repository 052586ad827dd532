package log

import (
	"maps"
	"math"
	"slices"

	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/index"
	"github.com/streambus/streambus/log/internal/stored"
)

// indexChange is a batch of the index together with the sealer's decisions about it: those for a WAL file or for a sorted file.
type indexChange struct {
	*index.Batch
	s        *sealer
	f        *file  // the WAL file that is sealed, nil for a sorted file
	contents []byte // the extents of f
	markers  markerFinder
	deleted  map[tp]bool      // logs of which the change removes everything that the index has
	erased   catalog.TopicSet // topics with explicit deletions, of logs that may have expired records on the disk
	// untiered has the new log start offset of the logs whose records have left an object store.
	untiered map[tp]offset
	// deletedLogs has the logs whose deletion the change seals, and holdsDeleted the files with bytes of deleted logs (expiry_logs.go).
	deletedLogs  map[tp]bool
	holdsDeleted map[uint32]bool
}

// newChange returns an empty change of the index.
func (s *sealer) newChange() *indexChange {
	return &indexChange{
		Batch: s.e.index.NewBatch(s.worker, s.fileInfo), s: s,
		deleted: map[tp]bool{}, untiered: map[tp]offset{}, deletedLogs: map[tp]bool{}, holdsDeleted: map[uint32]bool{},
	}
}

// updateCatalog applies the change to the catalog after the index has ingested it. sealer.mu is held.
func (b *indexChange) updateCatalog() {
	for _, id := range slices.Sorted(maps.Keys(b.Infos)) {
		b.s.catalog.Put(b.Infos[id])
	}
	for _, id := range b.Unlinked {
		b.s.catalog.Remove(id)
	}
	if len(b.deletedLogs) > 0 {
		b.s.logsDeleted.Store(true)
	}
}

// catalogPart is how many files are updated at once. The writer needs sealer.mu, and a large deletion changes all files.
const catalogPart = 256

// updateCatalogInParts does the work of updateCatalog for a change of many files, except for the sealed one. sealer.mu is not held.
func (b *indexChange) updateCatalogInParts() {
	if len(b.Infos) <= catalogPart {
		return
	}
	for part := range slices.Chunk(slices.Sorted(maps.Keys(b.Infos)), catalogPart) {
		b.s.mu.Lock()
		for _, id := range part {
			if b.f == nil || id != b.f.id {
				b.s.catalog.Put(b.Infos[id])
				delete(b.Infos, id)
			}
		}
		b.s.mu.Unlock()
		b.s.worker.Yield()
	}
}

// commit applies a change that seals no WAL file to the index and the catalog.
func (b *indexChange) commit() error {
	if err := b.purgeDeletedLogs(); err != nil {
		return err
	}
	b.SetFiles()
	if err := b.s.ingest(b); err != nil {
		return err
	}
	b.updateCatalogInParts()
	b.s.mu.Lock()
	defer b.s.mu.Unlock()
	b.updateCatalog()
	return nil
}

// buildChange collects everything that the index must change to seal a file.
func (s *sealer) buildChange(f *file, captures []*capture) (*indexChange, error) {
	b := s.newChange()
	b.f = f
	s.mu.Lock()
	deletions, holes := s.deletes[f.id] > 0, s.holes[f.id]
	b.Unlinked = slices.Collect(maps.Keys(s.catalog.Unlinked))
	s.mu.Unlock()
	b.Infos[f.id] = &catalog.File{ID: f.id, End: f.end, Sequence: f.sequence, Deletions: deletions, SourceWAL: f.id}
	for i := range captures {
		if err := b.addCapture(captures[i]); err != nil {
			return nil, err
		}
	}
	if err := b.ResolveDeletions(); err != nil {
		return nil, err
	}
	for _, h := range holes {
		b.SetHole(h.log, &h.hole)
	}
	b.storeChecked()
	b.SetContents(f.id, b.contents)
	b.setSortState()
	b.setFrameMap(captures)
	b.markSkipped(f.id)
	b.endDelays()
	if err := b.endTieredDelays(); err != nil {
		return nil, err
	}
	if err := b.purgeDeletedLogs(); err != nil {
		return nil, err
	}
	b.SetFiles()
	state := stored.EngineState{Sealed: f.id, End: f.end, Sequence: f.sequence}
	if newest := max(s.e.sync.syncedPosition().File(), s.storedNewest); newest > f.id {
		state.Newest = newest
	}
	b.storeEngineState(state)
	return b, nil
}

// storeNewestFile stores the number of the newest WAL file in the index.
func (s *sealer) storeNewestFile(state stored.EngineState, newest uint32) error {
	state.Newest, s.storedNewest = newest, newest
	b := s.newChange()
	b.storeEngineState(state)
	return b.Apply()
}

// storeEngineState stores the state together with the version and the ID of the directory.
func (b *indexChange) storeEngineState(state stored.EngineState) {
	state.Version = b.s.e.opts.Directory.indexVersion()
	state.Directory = b.s.e.opts.Directory.ID()
	b.SetEngineState(state)
}

// addCapture converts the file's changes to one log into index keys.
func (b *indexChange) addCapture(c *capture) error {
	b.s.worker.Yield()
	id := c.log.id
	if c.changes.deleted {
		b.deletedLogs[id] = true
	}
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
	b.SetMeta(id, c.meta)
	if c.retention != nil {
		b.SetRetention(id, c.retention)
	}
	if c.changes.started {
		b.SetDeletedPrefix(id, c.start, c.prefix)
	}
	if c.changes.tiered {
		b.SetTiered(id, (*index.Tiered)(c.tiered))
	}
	if c.state != nil {
		b.SetState(id, c.state, c.delta)
	}
	if c.changes.restored {
		b.DeleteAllAborted(id)
	}
	for i := range c.aborted {
		b.SetAborted(id, &c.aborted[i])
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
	b.AddEntries(id, entries)
	b.AddRun(id, &r)
	if info := b.Info(b.f.id); info != nil && len(entries) > 0 {
		info.Frames += int64(len(entries))
		info.Payload += r.Bytes
		b.contents = stored.Extent{Log: id, First: r.Base, Last: r.Last}.Append(b.contents)
	}
	return nil
}

// removeRuns is removeObsoleteKeys without a limit. It also completes a pending removal. oldStart is the log start offset in the index.
func (b *indexChange) removeRuns(c *capture, oldStart offset) error {
	id, pending := c.log.id, b.PendingRemoval(c.log.id)
	if pending != index.RemovalNone {
		merged := *c
		merged.start = max(c.start, oldStart)
		merged.changes.started = true
		merged.changes.erased = c.changes.erased || pending == index.RemovalDeleted
		c = &merged
		b.EndRemoval(id)
	}
	ch := &c.changes
	if ch.deleted || ch.truncated >= 0 { // new records may hide that the log has shrunk
		b.DropFirstSegment(id)
	}
	upTo := offset(math.MaxInt64)
	if !ch.deleted && ch.truncated < 0 {
		upTo = c.start
	}
	from := offset(0)
	if !ch.deleted && !ch.started {
		from = ch.truncated
	}
	err := b.s.e.index.Runs(id, from, upTo, func(r *stored.Run) (bool, error) {
		b.NoteRunRead()
		truncated := ch.truncated >= 0 && r.Last >= ch.truncated
		below := ch.started && r.Base < c.start
		if !ch.deleted && !below && !truncated {
			return true, nil
		}
		b.CountRun(id, r, -1)
		if ch.deleted || truncated || c.start != oldStart || pending != index.RemovalNone {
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
		b.DeleteLog(id)
		return nil
	case ch.started:
		b.DeleteBelow(id, c.start)
	}
	if ch.truncated >= 0 {
		b.DeleteFrom(id, ch.truncated)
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
	err := b.s.e.index.Entries(c.log.id, from, upTo, func(e *stored.Entry) (bool, error) {
		if e.File != r.File {
			return true, nil
		}
		if e.Last >= upTo {
			k, err := b.truncatedEntry(c, e, upTo)
			if err != nil || k.Length == 0 || k.Last < from {
				return false, err
			}
			b.SetEntry(c.log.id, k)
			e = k
		}
		left.Add(e)
		return true, nil
	})
	left.RunOrigin = r.RunOrigin
	b.AddRun(c.log.id, &left)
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
