package log

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2"
)

// rebuildMarker is a file that tells the next start to rebuild the index.
const rebuildMarker = "index.rebuild"

// indexDamage returns err. If err says that the index is damaged, it also makes the next start rebuild the index from the files.
func (e *Engine) indexDamage(err error) error {
	if err == nil || !errors.Is(err, pebble.ErrCorruption) && !errors.Is(err, errIndex) && !errors.Is(err, errState) {
		return err
	}
	if werr := e.fs.WriteFileAtomic(filepath.Join(e.dir, rebuildMarker), []byte(err.Error()+"\n")); werr != nil {
		e.reportRetriable("mark the index as corrupt", werr)
	}
	e.reportRetriable("the index is corrupt and will be rebuilt at the next start", err)
	return storage(fmt.Errorf("%w: %w", errIndexLost, err))
}

// dropIndex removes an index that is damaged.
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

// markIncomplete makes the next start begin the rebuild again if this one is interrupted. It could not continue: it would take the partial
// index for a complete one, and miss the sorted files that were not inserted yet.
func (r *replay) markIncomplete() error {
	if !r.e.fresh || !r.rebuild {
		return nil
	}
	r.marked = true
	r.sealEach = true
	return r.e.fs.WriteFileAtomic(filepath.Join(r.e.dir, rebuildMarker), []byte("the last rebuild was interrupted\n"))
}

// unmarkIncomplete ends a rebuild. It first seals the last file, which the replay has left unsealed if it has a torn tail. Until then
// the index has the runs of sorted files, but log end offsets that may lie below them, and a start from that index would hide those runs.
func (r *replay) unmarkIncomplete() error {
	if !r.marked {
		return nil
	}
	for s := &r.e.seal; len(s.full) > 0; {
		if err := s.trimAndSeal(s.full[0], nil); err != nil {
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
