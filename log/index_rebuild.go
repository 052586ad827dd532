package log

import (
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/index"
)

// rebuildMarker is the name of a file that makes the next startup rebuild the index.
const rebuildMarker = "index.rebuild"

// handleIndexError returns err unchanged unless it indicates a corrupt index. In that case it schedules a rebuild for
// the next startup, and returns a storage error that wraps index.ErrLost.
func (e *Engine) handleIndexError(err error) error {
	if errors.Is(err, index.ErrRetry) {
		return asStorageError(err)
	}
	if !index.IsCorruption(err) {
		return err
	}
	e.scheduleRebuild(err)
	return asStorageError(fmt.Errorf("%w: %w", index.ErrLost, err))
}

// indexCorruption records that the index needs a rebuild.
type indexCorruption struct {
	found    atomic.Bool
	listener atomic.Pointer[func()]

	mu     sync.Mutex // held while rebuildMarker is written
	marked bool
}

// scheduleRebuild reports the first corruption, and writes rebuildMarker unless an earlier call has succeeded in that.
func (e *Engine) scheduleRebuild(cause error) {
	c := &e.indexCorruption
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.marked {
		return
	}
	err := e.fs.WriteFileAtomic(filepath.Join(e.dir, rebuildMarker), []byte(cause.Error()+"\n"))
	c.marked = err == nil
	if err != nil {
		e.reportRetriable("mark the index as corrupt", err)
	}
	known := c.found.Swap(true)
	if !known {
		e.reportRetriable("the index is corrupt and will be rebuilt at the next start", fmt.Errorf("%w: %s: %w", ErrCorrupt, e.dir, cause))
	}
	if f := c.listener.Load(); f != nil && !known {
		(*f)()
	}
}

// needsReopen reports whether a recovery has failed on corruption in the index that is now repaired, or on corruption in the old index,
// which another attempt would rebuild, as it would after errFilesChanged. The index is closed.
func (e *Engine) needsReopen(err error) bool {
	repaired := errors.Is(err, index.ErrRetry) && e.tables.Repairs() > 0
	return (repaired || errors.Is(err, errFilesChanged) || e.indexCorruption.marked && !e.recovery.Rebuilt) && e.Failed() == nil
}

// OnIndexCorrupt sets a function that is called once the index has corruption that only a restart repairs, possibly at once. It must not
// block.
func (e *Engine) OnIndexCorrupt(f func()) {
	c := &e.indexCorruption
	c.listener.Store(&f)
	if c.found.Load() {
		f()
	}
}

// dropIndex removes a corrupt index.
func (e *Engine) dropIndex(reason error) error {
	e.indexCorruption = indexCorruption{}
	e.tables.Reset()
	if e.opts.Events.IndexRebuilt != nil {
		e.opts.Events.IndexRebuilt(reason)
	}
	if err := e.fs.RemoveAll(filepath.Join(e.dir, index.DirName)); err != nil {
		return err
	}
	if err := e.fs.SyncDir(e.dir); err != nil {
		return err
	}
	return diskio.IgnoreMissing(e.fs.Remove(filepath.Join(e.dir, rebuildMarker)))
}

// markIncomplete makes the next startup resume or restart the rebuild if this one is interrupted. The partial index would otherwise look
// complete, and would lack the sorted files that were not inserted yet.
func (r *replay) markIncomplete() error {
	if !r.e.emptyIndex || !r.rebuild {
		return nil
	}
	r.hasRebuildMarker = true
	r.sealEach = true
	return r.e.changeMarker(func(path string) error { return r.e.fs.WriteFileAtomic(path, []byte(interruptedReason)) })
}

// changeMarker calls change with the path of rebuildMarker, unless that already records corruption. A compaction can find some during a
// resumed rebuild, and scheduleRebuild writes the file only once.
func (e *Engine) changeMarker(change func(path string) error) error {
	c := &e.indexCorruption
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.marked {
		return nil
	}
	return change(filepath.Join(e.dir, rebuildMarker))
}

// unmarkIncomplete completes a rebuild. It first seals the last file, which the replay has left unsealed if it has a
// torn tail. Until then the index has the runs of sorted files, but log end offsets that may be below them, and a
// startup from that index would hide those runs.
func (r *replay) unmarkIncomplete() error {
	if !r.hasRebuildMarker {
		return nil
	}
	for s := &r.e.seal; len(s.full) > 0; {
		if err := s.trimAndSeal(s.full[0]); err != nil {
			return err
		}
	}
	if err := errors.Join(r.markLostOffsets(r.loss.corruption), r.dropRevivedAborted()); err != nil {
		return err
	}
	if err := r.e.changeMarker(r.e.fs.Remove); err != nil {
		return err
	}
	return r.e.fs.SyncDir(r.e.dir)
}
