package diskspace

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/streambus/streambus/internal/system/env"
)

const (
	dirName = "reserve"
	// fileCount is about three times the number of files that a startup and a deletion create.
	fileCount = 64
	// sizeStep is the granularity of a file's size.
	sizeStep = 64 << 10
	// minFreeBytes is left by a refill, for the blocks that a sync may need.
	minFreeBytes = 256 << 10
)

var errNoSpace = errors.New("too little free space")

// ballast is a few empty files with preallocated blocks, which hold disk space and inodes for the essential writes of a directory. A
// simulated file system has none.
type ballast struct {
	fs   env.FS
	log  *slog.Logger
	path string

	inUse atomic.Bool
	held  atomic.Int64 // bytes

	mu sync.Mutex // held while files are created or removed
}

func (b *ballast) file(n int) string { return filepath.Join(b.path, dirName, fmt.Sprintf("%02d", n)) }

// giveUpFor removes files until op no longer lacks space, or none is left.
func (b *ballast) giveUpFor(op func() error) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	err := op() // another operation may have made room meanwhile
	for n := fileCount - 1; n >= 0 && env.IsNoSpace(err); n-- {
		b.setInUse(err)
		if b.remove(b.file(n)) {
			err = op()
		}
	}
	return err
}

// remove frees a file, unless it is missing or is not ballast.
func (b *ballast) remove(name string) bool {
	size, sizeErr := b.fs.Size(name)
	layout, err := env.LayoutOf(b.fs, name)
	if sizeErr != nil || err != nil || size > 0 {
		return false
	}
	// In a copy made with hard links, the file would keep its blocks. This frees them, and leaves it as empty as it was.
	_ = syscall.Truncate(name, 0)
	if b.fs.Remove(name) != nil {
		return false
	}
	b.held.Add(-layout.Allocated)
	_ = b.fs.SyncDir(filepath.Dir(name)) // ext4 reuses the blocks only after a commit; a failed disk fails the next operation too
	return true
}

// setInUse records why the ballast is incomplete, or with nil that it is complete.
func (b *ballast) setInUse(cause error) {
	was := b.inUse.Swap(cause != nil)
	if cause != nil && !was {
		b.log.Error("file system is out of space or inodes, using the reserve files", "dir", b.path, "error", cause)
	} else if cause == nil && was {
		b.log.Info("reserve files restored", "dir", b.path)
	}
}

// lacksInodes reports whether files are missing, and the file system could not create them all again. Some have no limit, and report none.
func (b *ballast) lacksInodes() bool {
	var stat syscall.Statfs_t
	return b.inUse.Load() && syscall.Statfs(b.path, &stat) == nil && stat.Files > 0 && stat.Ffree < fileCount
}

// refill restores as much of the ballast as fits.
func (b *ballast) refill(bytes int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	size := bytes / fileCount / sizeStep * sizeStep
	failed := b.fs.MkdirAll(filepath.Join(b.path, dirName))
	held := int64(0)
	for n := range fileCount {
		if failed == nil {
			failed = b.fill(b.file(n), size)
		}
		layout, _ := env.LayoutOf(b.fs, b.file(n)) // a missing file holds nothing
		held += layout.Allocated
	}
	b.held.Store(held)
	if failed != nil && !env.IsNoSpace(failed) && !errors.Is(failed, errNoSpace) {
		b.log.Warn("cannot create the reserve files", "dir", b.path, "error", failed)
		failed = nil // no reason to reject producers
	}
	b.setInUse(failed)
}

func (b *ballast) fill(name string, size int64) error {
	if env.HasOtherName(b.fs, name) { // removing it later would free no inode
		b.remove(name)
	}
	open := b.fs.OpenReadWrite
	layout, err := env.LayoutOf(b.fs, name)
	if errors.Is(err, fs.ErrNotExist) {
		open = b.fs.Create
	} else if err != nil || layout.Allocated >= size {
		return err
	}
	free, _, err := b.fs.Usage(b.path)
	if err != nil {
		return err
	}
	if free < uint64(size+minFreeBytes) {
		return errNoSpace
	}
	f, err := open(name)
	if err != nil {
		return err
	}
	return errors.Join(f.Preallocate(0, size), f.Close())
}
