package log

import (
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/log/internal/iosched"
)

// minGradualBytes is the size below which freeing a file at once is cheaper than the sync that steps need.
const minGradualBytes = 4 << 20

// removeGradually is removePaths for a file that nothing in this process reads any more. It durably removes the name,
// and then frees the blocks in steps, so a crash cannot leave a shortened file. It never shortens a file that has another
// name, such as a hard link in a copy of the directory. Pages that were lent to a socket keep their contents.
func (t *fileTable) removeGradually(path string) error {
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
	task := t.background.removal
	if task.Do(func() { err = t.fs.SyncDir(t.dir) }); err == nil {
		_ = iosched.Shrink(task, size, 0, func(size int64) error { return env.TruncateUnlinked(h, size) })
	}
	return nil
}

// trim frees the space after the last frame of a WAL file that was sealed before it was full: preallocated blocks, and
// the stale contents of a recycled file. No reader has ever had access to those bytes.
func (t *fileTable) trim(f *file, w *iosched.Worker) error {
	size, err := t.fs.Size(f.path)
	if err != nil {
		return err
	}
	return iosched.Shrink(w, size, min(size, alignUp(f.end)), func(size int64) error { return env.Truncate(t.fs, f.path, size) })
}
