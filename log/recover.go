package log

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"unique"

	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/index"
	"github.com/streambus/streambus/log/internal/stored"
)

// recover opens the index, replays the unsealed files (replay.go), and starts a new WAL file that records where the WAL
// ended.
func (e *Engine) recover(ctx context.Context) error {
	began := e.env.Clock.Now()
	var table *linkTable
	if d := e.opts.Directory; d.Imported() {
		var err error
		if table, err = e.linked.load(e.fs, e.dir, d.ID()); err != nil {
			return err
		}
	}
	wal := filepath.Join(e.dir, walDir)
	for _, dir := range []string{wal, filepath.Join(e.dir, index.DirName)} {
		if err := e.fs.MkdirAll(dir); err != nil {
			return err
		}
	}
	if err := e.fs.SyncDir(e.dir); err != nil {
		return err
	}
	ids, err := listFiles(e.fs, wal, format.FileWAL)
	if err != nil {
		return err
	}
	sorted, err := listFiles(e.fs, wal, format.FileSorted)
	if err != nil {
		return err
	}
	state, err := e.openIndex(ids, sorted)
	if err != nil {
		return err
	}
	loss := newAcceptedLoss(e)
	state, err = e.checkIndex(state, ids, sorted, loss)
	if err != nil {
		return err
	}
	r := &replay{
		e: e, state: state, sortedIDs: sorted, table: table, loss: loss,
		unlinking: map[uint32]bool{}, unusable: map[uint32]bool{}, corruptFrames: map[tp][]stored.Hole{},
	}
	r.progress = replayProgress{reported: began, interrupted: ctx.Err}
	e.seal.sealed, e.seal.storedNewest = state.Sealed, state.Newest
	r.durable = state.Durable()
	r.lastSequence, r.maxSequence = state.Sequence, state.Sequence
	if err := r.run(ids); err != nil {
		return err
	}
	e.recovery.Rebuilt = e.recovery.Rebuilt || r.rebuild
	if err := r.startNewFile(ids); err != nil {
		return err
	}
	if err := r.unmarkIncomplete(); err != nil {
		return err
	}
	if err := r.removeRebuildKeys(); err != nil {
		return err
	}
	if err := r.loss.narrowDoubt(); err != nil {
		return err
	}
	names, err := e.fs.List(wal)
	if err != nil {
		return err
	}
	e.files.findSpares(names, e.env.Clock.Now())
	erased, err := e.files.findErasureLists(names)
	if err != nil {
		e.reportRetriable("remove obsolete erasure lists", err)
	}
	if erased {
		e.EnableErasure()
	}
	e.refreshSetAside()
	e.recovery.Logs = len(e.logs)
	e.recovery.Took = e.env.Clock.Now().Sub(began)
	if e.opts.Events.Recovered != nil {
		e.opts.Events.Recovered(e.recovery)
	}
	return nil
}

// maxEmptyFiles is how many consecutive startups may each leave a WAL file without records.
const maxEmptyFiles = 16

// removeEmptyFiles bounds the disk space that a crash loop uses. Each startup creates and preallocates a WAL file, and
// a process that exits before its first maintenance never removes any. Normal startups skip the removal, because it may
// have to write checkpoints.
func (u *unlinker) removeEmptyFiles() {
	files := u.e.seal.sealedFiles(false)
	if len(files) <= maxEmptyFiles {
		return
	}
	for _, f := range slices.Backward(files[len(files)-maxEmptyFiles:]) {
		if f.Total > 0 || !u.createdByStart(f) {
			return
		}
	}
	if err := u.run(); err != nil {
		u.e.reportRetriable("remove empty WAL files", err)
	}
}

// createdByStart reports whether a recovery created the file. It returns false for an unreadable file, which is left to
// maintenance.
func (u *unlinker) createdByStart(f catalog.File) bool {
	s, err := datafile.Open(u.e.fs.Open, u.e.filePath(f.Kind, f.ID), u.e.opts.Directory.ID())
	if err != nil {
		return false
	}
	defer s.Close()
	return s.First != nil && s.First.Reason == format.EndRecovered
}

// openIndex opens the index and loads its metadata about logs and files. It replaces a corrupt index with an empty one,
// which the replay of all files then rebuilds.
func (e *Engine) openIndex(ids, sorted []uint32) (stored.EngineState, error) {
	reason, err := e.fs.ReadFile(filepath.Join(e.dir, rebuildMarker))
	switch {
	case err == nil && string(reason) == interruptedReason && !e.opts.AcceptCorruption:
		e.resumed = &groupID{} // loadIndex sets it, or fails
	case err == nil:
		if err := e.rebuildIndex(fmt.Errorf("%w: %s", index.ErrLost, reason)); err != nil {
			return stored.EngineState{}, err
		}
	case !errors.Is(err, fs.ErrNotExist):
		return stored.EngineState{}, err
	}
	state, err := e.tryIndex(ids, sorted)
	if err == nil {
		err = e.tables.VerifySmall(e.opts.verifiedIndexBytes)
	}
	if !errors.Is(err, index.ErrLost) {
		return state, err
	}
	return e.replaceIndex(err, ids, sorted)
}

// checkIndex replaces an index that disagrees with the files (index_agreement.go). A resumed rebuild has its own check.
func (e *Engine) checkIndex(state stored.EngineState, ids, sorted []uint32, loss *acceptedLoss) (stored.EngineState, error) {
	if e.resumed != nil {
		return state, nil
	}
	c := indexComparison{
		openFile: e.openForRecovery, dir: e.files.dir, directory: e.opts.Directory.ID(), wal: ids, sorted: sorted, state: state, infos: e.seal.catalog.Infos,
		skippedFrames: e.opts.Directory.LostRecords(),
	}
	d, err := c.run()
	if err != nil || d.reason == nil {
		return state, err
	}
	if d.lost != nil {
		if err := loss.acceptLostEnd(d.lost); err != nil {
			return state, fmt.Errorf("%w (or the index is not that of these files: then remove %s)", err, filepath.Join(e.dir, index.DirName))
		}
	}
	return e.replaceIndex(d.reason, ids, sorted)
}

// replaceIndex opens an empty index in place of the current one.
func (e *Engine) replaceIndex(reason error, ids, sorted []uint32) (stored.EngineState, error) {
	if e.index != nil {
		_ = e.index.Close()
		e.index = nil
	}
	if err := e.rebuildIndex(reason); err != nil {
		return stored.EngineState{}, err
	}
	return e.tryIndex(ids, sorted)
}

func (e *Engine) rebuildIndex(reason error) error {
	e.recovery.Rebuilt = true
	e.resumed = nil
	clear(e.logs)
	e.sorted.invalidate()
	e.seal.catalog = catalog.New(e.opts.fileLimits())
	if err := e.dropIndex(reason); err != nil {
		return err
	}
	return e.fs.MkdirAll(filepath.Join(e.dir, index.DirName))
}

func (e *Engine) tryIndex(ids, sorted []uint32) (stored.EngineState, error) {
	x, err := index.Open(index.Config{
		FS: e.fs, Dir: e.dir, CacheBytes: e.opts.IndexCacheBytes, OpenFiles: e.opts.IndexOpenFiles, Compactions: e.opts.CopyJobs,
		Limits: e.opts.indexLimits, Task: e.background.index, Written: &e.counts.written[causeIndex], Tables: &e.tables,
		ErrClosed:    asStorageError(ErrClosed),
		OnCorruption: func(err error) { _ = e.handleIndexError(err) },
		OnFailure: func(cause error) error {
			e.fail(fmt.Errorf("index: %w", cause))
			return e.Failed()
		},
	})
	if err != nil {
		return stored.EngineState{}, err
	}
	e.index = x
	state, err := e.loadIndex(ids, sorted)
	if err != nil && !diskio.IsDisk(err) && !errors.Is(err, ErrNewerFormat) && !errors.Is(err, index.ErrRetry) {
		err = fmt.Errorf("%w: %w", index.ErrLost, err)
	}
	return state, err
}

var errOtherDirectory = errors.New("the index belongs to another directory")

// loadIndex reads a few dozen bytes for each file and each log. Everything else is read from the index when it is needed.
func (e *Engine) loadIndex(ids, sorted []uint32) (state stored.EngineState, err error) {
	if e.resumed != nil {
		e.resumed.sourceWAL, e.resumed.file, err = e.index.RebuildProgress()
	}
	if err != nil {
		return state, err
	}
	state, found, err := e.index.LoadEngineState()
	if err != nil || !found {
		return state, err
	}
	if state.Directory != e.opts.Directory.ID() && state.Version <= stored.ImportedIndexVersion {
		return state, errOtherDirectory
	}
	if state.Version > e.opts.Directory.indexVersion() {
		return state, fmt.Errorf("%w: index version %d", ErrNewerFormat, state.Version)
	}
	if state.Version < e.opts.Directory.indexVersion() {
		return state, fmt.Errorf("%w: it has the older version %d", index.ErrLost, state.Version)
	}
	if state.Sealed == 0 && e.opts.Directory.Imported() && e.resumed == nil {
		return state, errors.New("the index build was interrupted") // replay.insertTable needs an empty one
	}
	if err := e.loadFiles(ids, sorted); err != nil {
		return state, err
	}
	err = e.index.LoadLogs(func(id tp, m *stored.Meta) {
		e.logs[id] = e.logOf(id, m)
		e.logs[id].since.lastChange = state.Sealed
		e.sorted.invalidate()
	})
	if err != nil {
		return state, err
	}
	return state, errors.Join(e.loadHoles(), e.loadDeletedPrefixes(), e.loadTiered(), e.loadRetention(), e.index.LoadBookkeeping(e.seal.catalog.Infos))
}

// loadDeletedPrefixes loads rareState.deletedPrefix of each log (see segments.go). It ignores a value that was stored
// for another log start offset: an older release, which does not know these keys, has advanced the offset since.
func (e *Engine) loadDeletedPrefixes() error {
	return e.index.LoadDeletedPrefixes(func(id tp, start offset, prefix *stored.Segment) {
		if l := e.logs[id]; l != nil && l.start == start {
			l.mutableRare().deletedPrefix = prefix
		}
	})
}

// loadTiered loads the tiered range of each log.
func (e *Engine) loadTiered() error {
	return e.index.LoadTiered(func(id tp, t *index.Tiered) {
		if l := e.logs[id]; l != nil {
			l.mutableRare().tiered = (*Tiered)(t)
		}
	})
}

// loadRetention sets the stored retention of each log. It ignores the key of an earlier incarnation, which an older release has left.
func (e *Engine) loadRetention() error {
	return e.index.LoadRetention(func(id tp, incarnation uint64, limits stored.Retention) {
		if l := e.logs[id]; l != nil && l.incarnation == incarnation {
			l.expiry.stored = unique.Make(limits)
		}
	})
}

func (e *Engine) logOf(id tp, m *stored.Meta) *Log {
	l := e.newLog(id)
	l.start, l.next, l.written, l.flushed = m.Start, m.Next, m.Next, m.Next
	l.sealed, l.high, l.highLogged = m.Next, m.High, m.High
	l.incarnation = m.Incarnation
	l.checkpoint = m.Checkpoint
	l.setQuarantined(m.Quarantined)
	l.created = m.Incarnation > 0
	return l
}

func (e *Engine) loadFiles(ids, sorted []uint32) error {
	orphans, err := e.index.LoadFiles(func(f *catalog.File) {
		f.ClampTimes(e.env.Clock.Now())
		e.seal.catalog.Put(f)
		if f.Kind != format.FileLinked && !f.ExistsIn(ids, sorted) {
			e.seal.catalog.MarkUnlinked(f.ID)
		}
	})
	for _, id := range orphans {
		e.seal.catalog.MarkUnlinked(id) // an older release has removed the file and left these keys
	}
	return err
}

func (e *Engine) loadHoles() error {
	holes, err := e.index.Holes()
	for id, ofLog := range holes {
		if l := e.logs[id]; l != nil {
			for _, h := range ofLog {
				l.addHole(h)
			}
		}
	}
	return err
}

// startNewFile creates the new active WAL file, whose first frame records where the WAL ended, and makes it durable.
// That commits the outcome of the recovery. Only then does it remove the obsolete files.
func (r *replay) startNewFile(ids []uint32) error {
	e, w := r.e, &r.e.write
	dead, err := r.sortOutFiles(ids)
	if err != nil {
		return err
	}
	w.stopped = make(chan struct{})
	last := max(r.state.Sealed, r.highestListed, uint32(len(e.linked.files)))
	for _, all := range [][]uint32{ids, r.sortedIDs} {
		if n := len(all); n > 0 {
			last = max(last, all[n-1])
		}
	}
	w.lastFile.Store(uint64(last))
	w.sequence = max(r.maxSequence, r.lastSequence)
	reason := format.EndRecovered
	if len(ids) == 0 && r.state.Sealed == 0 {
		reason = format.EndFirst
	}
	f, pos, err := w.create(&format.WALEnd{Prev: r.end, Sequence: r.lastSequence, Reason: reason})
	if err != nil {
		return err
	}
	w.activate(f, pos)
	if err := e.sync.sync([]*file{f}); err != nil {
		return err
	}
	e.sync.synced.Store(w.publishedEnd.Load())
	for _, l := range e.logs {
		l.flushed = l.written
	}
	if err := r.storeNewestFile(f.id); err != nil {
		return err
	}
	for _, path := range dead {
		if err := e.fs.Remove(path); err != nil {
			return err
		}
	}
	return r.deleteUncreated()
}

// storeNewestFile stores the number of the new file in the index. This must be durable before startNewFile
// removes the file that the index has named so far, or the next startup would report that one as missing. The state is
// read again because the replay may have sealed files.
func (r *replay) storeNewestFile(id uint32) error {
	state, err := r.e.index.EngineState()
	if err != nil {
		return err
	}
	return r.e.seal.storeNewestFile(state, id)
}

// deleteUncreated deletes the logs for which the replay found batches, but neither a creation record nor a checkpoint.
// They were deleted earlier, and the file with the deletion record has been unlinked.
func (r *replay) deleteUncreated() error {
	var body []byte
	for id, l := range r.e.logs {
		if !l.created {
			body = format.AppendControl(body, format.CtlDelete, id, nil)
		}
	}
	if body == nil {
		return nil
	}
	return r.e.queue.push(item{data: body})
}
