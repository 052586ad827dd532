package log

// How a rebuild truncates a log within a frame that is erased, but not listed
//
// If the erasure list of a sorted file is corrupt, missing or outdated, the trailer yields entries for erased frames too (ReadTrailer). They are
// dead, so later records remove them again. But the log may have been truncated within such a frame while the frame was still live. Replaying
// that truncation needs the batch boundaries, which are gone.
//
// At that point an erased frame cannot be told from a live one that is corrupt, so the decision is deferred:
//
//  1. The truncation leaves a provisional entry, which has the offsets below the truncation and the bytes of the whole entry.
//  2. If the frame is dead, the rest of the replay removes that entry.
//  3. A provisional entry that is still live at the end fails the startup. It must never be served, because it includes truncated batches.
//
// Only memory records which entries are provisional, so a rebuild that has created one cannot be resumed.

import (
	"errors"

	"github.com/streambus/streambus/log/internal/stored"
)

// notResumableReason replaces interruptedReason in rebuildMarker.
const notResumableReason = "the last rebuild did not finish, and has truncated a log within an erased or corrupt frame\n"

// provisionalEntry is the result of a truncation whose batch boundary could not be read.
type provisionalEntry struct {
	stored.Entry
	log   tp
	cause error
}

// provisionalEntries collects those of one rebuild. Only the replay's goroutine uses it.
type provisionalEntries struct{ entries []provisionalEntry }

// truncateEntry is shorten for a truncation that is being applied. During a rebuild the result may be provisional.
func (e *Engine) truncateEntry(id tp, ent *stored.Entry, to offset) (shortenedEntry, error) {
	k, cause := e.shorten(ent, to)
	p := e.provisional
	if p == nil || !errors.Is(cause, ErrCorrupt) || e.linked.has(ent.File) {
		return k, cause
	}
	if len(p.entries) == 0 { // before the index can receive the entry
		err := e.changeMarker(func(path string) error { return e.fs.WriteFileAtomic(path, []byte(notResumableReason)) })
		if err != nil {
			return k, err
		}
	}
	k.Entry = *ent
	k.Last = to - 1
	p.entries = append(p.entries, provisionalEntry{k.Entry, id, cause})
	return k, nil
}

// checkProvisional returns the corruption of the provisional entries that are still live. It follows the replay of all files.
func (r *replay) checkProvisional() error {
	if r.e.provisional == nil {
		return nil
	}
	var errs []error
	for _, p := range r.e.provisional.entries {
		live, err := p.isLive(r.e)
		if err != nil {
			return err
		}
		if live && len(errs) < maxReportedCorruptions {
			errs = append(errs, p.cause)
		}
	}
	return errors.Join(errs...)
}

// isLive reports whether the log still has the entry. A later truncation that has found its batch boundary has changed the length.
func (p *provisionalEntry) isLive(e *Engine) (bool, error) {
	l := e.lookup(p.log)
	if l == nil {
		return false, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.created { // see deleteUncreated
		return false, nil
	}
	now, ok, err := l.find(max(p.Base, l.start))
	return ok && now.File == p.File && now.Pos == p.Pos && now.Length == p.Length, err
}
