package ballast

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/streambus/streambus/internal/env"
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

// directory is the ballast of one data directory.
type directory struct {
	fs           env.FS
	log          *slog.Logger
	path, prefix string

	inUse atomic.Bool
	held  atomic.Int64 // bytes

	mu sync.Mutex // held while files are created or removed
}

func (d *directory) file(n int) string { return filepath.Join(d.path, dirName, fmt.Sprintf("%02d", n)) }

// giveUpFor removes files until op no longer lacks space, or none is left.
func (d *directory) giveUpFor(op func() error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	err := op() // another operation may have made room meanwhile
	for n := fileCount - 1; n >= 0 && env.IsNoSpace(err); n-- {
		d.setInUse(err)
		if d.remove(d.file(n)) {
			err = op()
		}
	}
	return err
}

// remove frees a file, unless it is missing or is not ballast.
func (d *directory) remove(name string) bool {
	size, sizeErr := d.fs.Size(name)
	layout, err := env.LayoutOf(d.fs, name)
	if sizeErr != nil || err != nil || size > 0 {
		return false
	}
	// In a copy made with hard links, the file would keep its blocks. This frees them, and leaves it as empty as it was.
	_ = syscall.Truncate(name, 0)
	if d.fs.Remove(name) != nil {
		return false
	}
	d.held.Add(-layout.Allocated)
	_ = d.fs.SyncDir(filepath.Dir(name)) // ext4 reuses the blocks only after a commit; a failed disk fails the next operation too
	return true
}

// setInUse records why the ballast is incomplete, or with nil that it is complete.
func (d *directory) setInUse(cause error) {
	was := d.inUse.Swap(cause != nil)
	if cause != nil && !was {
		d.log.Error("file system is out of space or inodes, using the reserve files", "dir", d.path, "error", cause)
	} else if cause == nil && was {
		d.log.Info("reserve files restored", "dir", d.path)
	}
}

// refill restores as much of the ballast as fits.
func (d *directory) refill(bytes int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	size := bytes / fileCount / sizeStep * sizeStep
	failed := d.fs.MkdirAll(filepath.Join(d.path, dirName))
	held := int64(0)
	for n := range fileCount {
		if failed == nil {
			failed = d.fill(d.file(n), size)
		}
		layout, _ := env.LayoutOf(d.fs, d.file(n)) // a missing file holds nothing
		held += layout.Allocated
	}
	d.held.Store(held)
	if failed != nil && !env.IsNoSpace(failed) && !errors.Is(failed, errNoSpace) {
		d.log.Warn("cannot create the reserve files", "dir", d.path, "error", failed)
		failed = nil // no reason to reject producers
	}
	d.setInUse(failed)
}

func (d *directory) fill(name string, size int64) error {
	if env.HasOtherName(d.fs, name) { // removing it later would free no inode
		d.remove(name)
	}
	open := d.fs.OpenReadWrite
	layout, err := env.LayoutOf(d.fs, name)
	if errors.Is(err, fs.ErrNotExist) {
		open = d.fs.Create
	} else if err != nil || layout.Allocated >= size {
		return err
	}
	free, _, err := d.fs.Usage(d.path)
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
