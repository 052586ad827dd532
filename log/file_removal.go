package log

import (
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/iosched"
)

// minGradualBytes is the size below which freeing a file at once is cheaper than the sync that steps need.
const minGradualBytes = 4 << 20

// removeGradually is removePaths for a file that nothing in this process reads any more. It durably removes the name,
// and then frees the blocks in steps, so a crash cannot leave a shortened file. It never shortens a file that has another
// name, such as a hard link in a copy of the directory. Pages that were lent to a socket keep their contents.
func (t *fileTable) removeGradually(path string) error {
	return t.removeThen(path, func(h env.File, size int64) {
		_ = iosched.Shrink(t.background.removal, size, 0, func(size int64) error { return env.TruncateUnlinked(h, size) })
	})
}

// removeAroundReads is removeGradually for a file that still has references. It frees the parts that no read needs, because a slow client
// would otherwise keep all of the file on the disk.
func (t *fileTable) removeAroundReads(f *file) error {
	return t.removeThen(f.path, func(h env.File, size int64) {
		if env.TruncateUnlinked(h, size) != nil { // only checks that no name is left
			return
		}
		block, unsupported := env.SparseOf(h).HoleAlignment()
		all := datafile.Ranges{{Begin: 0, End: size}}
		pinned, busy := f.excludeReaders(all, 0)
		if unsupported == nil && busy == nil {
			w := fileEraser{file: f, handle: h, runner: t.background.removal, usable: t.background.e.usable}
			_ = w.apply(largeHoles(all.Minus(pinned), block), w.punch) // the last reference frees whatever is left
		}
	})
}

// removeThen removes a file, and if that is large and has no other name, calls free once the removal is durable.
func (t *fileTable) removeThen(path string, free func(h env.File, size int64)) error {
	h, err := t.fs.OpenReadWrite(path)
	if err != nil {
		return t.removePaths(path)
	}
	defer func() { _ = h.Close() }() // frees whatever is left
	if err := t.removePaths(path); err != nil {
		return err
	}
	size, err := h.Size()
	if _, isReal := h.Fd(); err != nil || !isReal || size < minGradualBytes {
		return nil
	}
	t.background.removal.Do(func() { err = t.fs.SyncDir(t.dir) })
	if err == nil {
		free(h, size)
	}
	return nil
}

// trim frees the space after the last frame of a WAL file that was sealed before it was full: preallocated blocks, and
// the stale contents of a recycled file. No reader has ever had access to those bytes.
func (t *fileTable) trim(path string, end int64, r iosched.Runner) error {
	size, err := t.fs.Size(path)
	if err != nil {
		return err
	}
	return iosched.Shrink(r, size, min(size, format.AlignUp(end)), func(size int64) error { return env.Truncate(t.fs, path, size) })
}
