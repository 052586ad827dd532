package quorum

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/streambus/streambus/internal/system/env"
)

// fullFS is the file system under the Raft store, which makes writes wait while the disk is full. Pebble cannot
// continue after a failed write, so it must not see ENOSPC. Waiting is rare, because the driver rejects commands before
// the disk is full (driver.hasDiskSpace).
type fullFS struct {
	vfs.FS
	waiting atomic.Int32
	changed func(full bool)
	stop    chan struct{}
	once    sync.Once
}

const fullRetry = 100 * time.Millisecond

func newFullFS(fs vfs.FS, changed func(bool)) *fullFS {
	f := &fullFS{changed: changed, stop: make(chan struct{})}
	f.FS = env.RetryVFS(fs, f.retry)
	return f
}

// close fails all waiting writes.
func (f *fullFS) close() { f.once.Do(func() { close(f.stop) }) }

// full reports whether a write is waiting for free space.
func (f *fullFS) full() bool { return f.waiting.Load() > 0 }

// retry repeats op for as long as it lacks space, inodes or quota.
func (f *fullFS) retry(_ string, op func() error) error {
	err := op()
	if !env.IsNoSpace(err) {
		return err
	}
	if f.waiting.Add(1) == 1 {
		f.changed(true)
	}
	defer func() {
		if f.waiting.Add(-1) == 0 {
			f.changed(false)
		}
	}()
	t := time.NewTicker(fullRetry)
	defer t.Stop()
	for env.IsNoSpace(err) {
		select {
		case <-t.C:
			err = op()
		case <-f.stop:
			return err
		}
	}
	return err
}

func (f *fullFS) Unwrap() vfs.FS { return f.FS }
