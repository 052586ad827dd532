package quorum

import (
	"errors"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// fullFS is the file system under the Raft store, which makes writes wait while the disk is full. Pebble cannot
// continue after a failed write, so it must not see ENOSPC. Waiting is rare, because the driver rejects commands before
// the disk is full (driver.hasDiskSpace).
//
// A failed sync is never retried: the kernel has already marked the pages clean, so a second sync would report success
// for data that was not written.
type fullFS struct {
	vfs.FS
	state *fullState
}

// fullState is the state that all files of a fullFS share.
type fullState struct {
	waiting atomic.Int32
	changed func(full bool)
	stop    chan struct{}
	once    sync.Once
}

const fullRetry = 100 * time.Millisecond

func newFullFS(fs vfs.FS, changed func(bool)) *fullFS {
	return &fullFS{FS: fs, state: &fullState{changed: changed, stop: make(chan struct{})}}
}

// close fails all waiting writes.
func (f *fullFS) close() { f.state.once.Do(func() { close(f.state.stop) }) }

// full reports whether a write is waiting for free space.
func (f *fullFS) full() bool { return f.state.waiting.Load() > 0 }

// retry repeats op for as long as it fails with ENOSPC.
func (s *fullState) retry(op func() error) error {
	err := op()
	if !errors.Is(err, syscall.ENOSPC) {
		return err
	}
	if s.waiting.Add(1) == 1 {
		s.changed(true)
	}
	defer func() {
		if s.waiting.Add(-1) == 0 {
			s.changed(false)
		}
	}()
	t := time.NewTicker(fullRetry)
	defer t.Stop()
	for errors.Is(err, syscall.ENOSPC) {
		select {
		case <-t.C:
			err = op()
		case <-s.stop:
			return err
		}
	}
	return err
}

func (f *fullFS) open(op func() (vfs.File, error)) (vfs.File, error) {
	var file vfs.File
	err := f.state.retry(func() (err error) {
		file, err = op()
		return err
	})
	if err != nil {
		return nil, err
	}
	return &fullFile{File: file, state: f.state}, nil
}

func (f *fullFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return f.open(func() (vfs.File, error) { return f.FS.Create(name, c) })
}

func (f *fullFS) ReuseForWrite(oldName, newName string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return f.open(func() (vfs.File, error) { return f.FS.ReuseForWrite(oldName, newName, c) })
}

func (f *fullFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	return f.open(func() (vfs.File, error) { return f.FS.OpenReadWrite(name, c, o...) })
}

func (f *fullFS) MkdirAll(dir string, perm os.FileMode) error {
	return f.state.retry(func() error { return f.FS.MkdirAll(dir, perm) })
}

func (f *fullFS) Rename(oldName, newName string) error {
	return f.state.retry(func() error { return f.FS.Rename(oldName, newName) })
}

func (f *fullFS) Link(oldName, newName string) error {
	return f.state.retry(func() error { return f.FS.Link(oldName, newName) })
}

func (f *fullFS) Unwrap() vfs.FS { return f.FS }

type fullFile struct {
	vfs.File
	state *fullState
}

func (f *fullFile) Write(p []byte) (int, error) {
	done := 0
	err := f.state.retry(func() error {
		n, err := f.File.Write(p[done:])
		done += n
		if err == nil && done < len(p) {
			err = io.ErrShortWrite
		}
		return err
	})
	return done, err
}

func (f *fullFile) WriteAt(p []byte, off int64) (int, error) {
	done := 0
	err := f.state.retry(func() error {
		n, err := f.File.WriteAt(p[done:], off+int64(done))
		done += n
		return err
	})
	return done, err
}

// Preallocate ignores a full disk, because the writes that follow wait for free space.
func (f *fullFile) Preallocate(off, length int64) error {
	if err := f.File.Preallocate(off, length); !errors.Is(err, syscall.ENOSPC) {
		return err
	}
	return nil
}
