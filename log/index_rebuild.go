package log

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2"
)

// rebuildMarker is the name of a file that makes the next startup rebuild the index.
const rebuildMarker = "index.rebuild"

// handleIndexError returns err unchanged unless it indicates a corrupt index. In that case it schedules a rebuild for
// the next startup, and returns a storage error that wraps errIndexLost.
func (e *Engine) handleIndexError(err error) error {
	if err == nil || !errors.Is(err, pebble.ErrCorruption) && !errors.Is(err, errIndex) && !errors.Is(err, errState) {
		return err
	}
	if werr := e.fs.WriteFileAtomic(filepath.Join(e.dir, rebuildMarker), []byte(err.Error()+"\n")); werr != nil {
		e.reportRetriable("mark the index as corrupt", werr)
	}
	e.reportRetriable("the index is corrupt and will be rebuilt at the next start", err)
	return asStorageError(fmt.Errorf("%w: %w", errIndexLost, err))
}

// dropIndex removes a corrupt index.
func (e *Engine) dropIndex(reason error) error {
	if e.opts.Events.IndexRebuilt != nil {
		e.opts.Events.IndexRebuilt(reason)
	}
	if err := e.fs.RemoveAll(filepath.Join(e.dir, indexDir)); err != nil {
		return err
	}
	if err := e.fs.SyncDir(e.dir); err != nil {
		return err
	}
	return ignoreMissing(e.fs.Remove(filepath.Join(e.dir, rebuildMarker)))
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// markIncomplete makes the next startup restart the rebuild if this one is interrupted. A rebuild cannot be resumed:
// the partial index would look complete, and would lack the sorted files that were not inserted yet.
func (r *replay) markIncomplete() error {
	if !r.e.emptyIndex || !r.rebuild {
		return nil
	}
	r.hasRebuildMarker = true
	r.sealEach = true
	return r.e.fs.WriteFileAtomic(filepath.Join(r.e.dir, rebuildMarker), []byte("the last rebuild was interrupted\n"))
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
	if err := r.e.fs.Remove(filepath.Join(r.e.dir, rebuildMarker)); err != nil {
		return err
	}
	return r.e.fs.SyncDir(r.e.dir)
}
