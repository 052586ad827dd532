package log

// The records of a deleted log
//
// Kafka removes the files of a deleted topic after a minute. Here its records share files with others, and could stay until the deletion
// deadline. So each place that may hold them is cleared after a short delay, which lets several deletions share the work:
//
//   - The unlinker seals the active file (unlinker.sweep).
//   - The seal backdates the deadline of the files that have the log's bytes, so that the usual jobs purge them. That is stored in the
//     index, and so survives a restart.
//   - Spares and the tails of recycled files lose their stale bytes (unlinker.staleBefore).
//
// Erasing or unlinking a file costs about as much as the deleted bytes. Any other file must be copied whole, so only the first few of
// those are backdated.

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/stored"
)

const (
	maxLogPurgeDelay = 30 * time.Second
	// earlyCopyFiles limits the bytes that one change of the index has copied before their deadline, in units of Options.SortedFileBytes.
	earlyCopyFiles = 2
)

// logPurgeDelay is how long each of the steps waits.
func (o *Options) logPurgeDelay() time.Duration { return min(o.DeletionDeadline/8, maxLogPurgeDelay) }

// purgeDeletedLogs backdates the files that have bytes of the logs which the change deletes.
func (b *indexChange) purgeDeletedLogs() error {
	if len(b.deletedLogs) == 0 && len(b.holdsDeleted) == 0 {
		return nil
	}
	o := &b.s.e.opts
	start := uint32(max(int64(b.now())-int64((o.DeletionDeadline/2-o.logPurgeDelay())/time.Second), 1))
	if err := b.findRemovedRecords(start); err != nil {
		return err
	}
	var files []*catalog.File
	for _, id := range slices.Sorted(maps.Keys(b.holdsDeleted)) {
		if f := b.Info(id); f != nil && f.DeletedAt != 0 {
			files = append(files, f)
		}
	}
	slices.SortStableFunc(files, func(a, b *catalog.File) int { return cmp.Compare(a.Live, b.Live) })
	erasable := b.erasableAmong(files)
	copyBytes := earlyCopyFiles * o.SortedFileBytes
	for _, f := range files {
		if f.Live > 0 && !erasable[f.ID] {
			if copyBytes -= f.Live; copyBytes < 0 {
				continue
			}
		}
		b.startDeadline(f)
		f.DeletedAt = max(min(f.DeletedAt-1, start), 1) // any decrease tells a running erasure that it is outdated
	}
	return nil
}

// findRemovedRecords adds the files to holdsDeleted whose records of a deleted log were removed or copied earlier, and so are in no run.
// It skips those whose deadline has begun by start.
func (b *indexChange) findRemovedRecords(start uint32) error {
	if len(b.deletedLogs) == 0 {
		return nil
	}
	candidates := map[uint32]bool{}
	consider := func(f *catalog.File) {
		candidates[f.ID] = f.DeletedAt > start && !f.OnlyExpired() && !b.holdsDeleted[f.ID]
	}
	b.s.withCatalog(func(files *catalog.Catalog) {
		for f := range files.FilesWithDeletions() {
			consider(f)
		}
		for f := range files.EmptyFiles() {
			consider(f)
		}
	})
	for _, f := range b.Infos {
		consider(f)
	}
	for _, id := range slices.Sorted(maps.Keys(candidates)) {
		if !candidates[id] {
			continue
		}
		held, err := b.wasWrittenWith(id, func(x stored.Extent) bool { return b.deletedLogs[x.Log] })
		if err != nil {
			return err
		}
		if held {
			b.holdsDeleted[id] = true
		}
		b.s.worker.Yield()
	}
	return nil
}

// erasableAmong returns the files that need no copy. The catalog assumes that holes work until an erasure has failed, so it tries one.
func (b *indexChange) erasableAmong(files []*catalog.File) map[uint32]bool {
	erasable := map[uint32]bool{}
	var sample *catalog.File
	b.s.withCatalog(func(c *catalog.Catalog) {
		for _, f := range files {
			if f.Live > 0 && c.Erasable(f) {
				erasable[f.ID] = true
				sample = f
			}
		}
	})
	if sample == nil || !b.s.e.files.supportsHoles(sample) {
		return nil
	}
	return erasable
}

func (t *fileTable) supportsHoles(f *catalog.File) bool {
	h, err := t.fs.OpenReadWrite(t.path(f.Kind, f.ID))
	if err != nil {
		return false
	}
	defer func() { _ = h.Close() }() // nothing was written
	_, err = env.SparseOf(h).HoleAlignment()
	return err == nil
}

// staleBefore returns the time up to which retired bytes must leave the spares and tails now. Those from before a log's deletion get
// the delay, in which a busy directory overwrites most of them.
func (u *unlinker) staleBefore(now time.Time) time.Time {
	if now.Sub(u.logsDeletedAt) >= u.e.opts.logPurgeDelay() {
		u.purgedUpTo = u.logsDeletedAt
		if u.e.seal.logsDeleted.Swap(false) {
			u.logsDeletedAt = now
			u.e.files.spares.purged.Store(true)
		}
	}
	if swept := now.Add(-u.sweepInterval()); swept.After(u.purgedUpTo) {
		return swept
	}
	return u.purgedUpTo
}

// sparesHaveDeletedLogs reports whether staleBefore has yet to cover the deletion of a log.
func (u *unlinker) sparesHaveDeletedLogs() bool {
	return u.e.seal.logsDeleted.Load() || u.logsDeletedAt.After(u.purgedUpTo)
}
