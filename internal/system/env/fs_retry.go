package env

import (
	"errors"
	"io"
	"os"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Retry runs an operation on the named file that needs disk space or an inode. It may run it again after it has failed with ENOSPC.
//
// It never gets a sync: the kernel has already marked the pages clean, so a second sync would report success for data that was not written.
type Retry func(name string, op func() error) error

func retryResult[T any](retry Retry, name string, op func() (T, error)) (result T, err error) {
	err = retry(name, func() error {
		result, err = op()
		return err
	})
	return result, err
}

// maxRetriedPreallocation excludes large preallocations, whose callers can do with less.
const maxRetriedPreallocation = 1 << 20

// RetryFS passes the operations that take space, including Pebble's, through Retry.
type RetryFS struct {
	FS
	Retry Retry
}

// VFS implements FS.
func (r *RetryFS) VFS() vfs.FS { return RetryVFS(r.FS.VFS(), r.Retry) }

// Create implements FS.
func (r *RetryFS) Create(name string) (File, error) { return r.open(name, r.FS.Create) }

// OpenReadWrite implements FS.
func (r *RetryFS) OpenReadWrite(name string) (File, error) { return r.open(name, r.FS.OpenReadWrite) }

func (r *RetryFS) open(name string, open func(string) (File, error)) (File, error) {
	f, err := retryResult(r.Retry, name, func() (File, error) { return open(name) })
	if err != nil {
		return nil, err
	}
	return &retryFile{f, SparseOf(f), r.Retry}, nil
}

// WriteFileAtomic implements FS.
func (r *RetryFS) WriteFileAtomic(name string, data []byte) error {
	return r.Retry(name, func() error { return r.FS.WriteFileAtomic(name, data) })
}

// MkdirAll implements FS.
func (r *RetryFS) MkdirAll(dir string) error {
	return r.Retry(dir, func() error { return r.FS.MkdirAll(dir) })
}

// Rename implements FS.
func (r *RetryFS) Rename(oldName, newName string) error {
	return r.Retry(newName, func() error { return r.FS.Rename(oldName, newName) })
}

// Lock implements FS.
func (r *RetryFS) Lock(name string) (io.Closer, error) {
	return retryResult(r.Retry, name, func() (io.Closer, error) { return r.FS.Lock(name) })
}

type retryFile struct {
	File
	Sparse
	retry Retry
}

// WriteVAt makes its first attempt without a closure, because that would be allocated for each write of the WAL.
func (f *retryFile) WriteVAt(bufs [][]byte, off int64) (int, error) {
	if n, err := f.File.WriteVAt(bufs, off); !IsNoSpace(err) {
		return n, err
	}
	return retryResult(f.retry, f.Name(), func() (int, error) { return f.File.WriteVAt(bufs, off) })
}

func (f *retryFile) Preallocate(off, length int64) error {
	if length > maxRetriedPreallocation {
		return f.File.Preallocate(off, length)
	}
	return f.retry(f.Name(), func() error { return f.File.Preallocate(off, length) })
}

// PunchHole may need a block for the list of the file's extents.
func (f *retryFile) PunchHole(off, length int64) error {
	return f.retry(f.Name(), func() error { return f.Sparse.PunchHole(off, length) })
}

// IsNoSpace reports whether an operation has failed for lack of space, inodes or quota.
func IsNoSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// RetryVFS is RetryFS for Pebble alone.
func RetryVFS(inner vfs.FS, retry Retry) vfs.FS { return &retryVFS{inner, retry} }

type retryVFS struct {
	vfs.FS
	retry Retry
}

func (v *retryVFS) Unwrap() vfs.FS { return v.FS }

func (v *retryVFS) open(name string, open func() (vfs.File, error)) (vfs.File, error) {
	f, err := retryResult(v.retry, name, open)
	if err != nil {
		return nil, err
	}
	return &retryVFSFile{f, name, v.retry}, nil
}

func (v *retryVFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return v.open(name, func() (vfs.File, error) { return v.FS.Create(name, c) })
}

func (v *retryVFS) ReuseForWrite(oldName, newName string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return v.open(newName, func() (vfs.File, error) { return v.FS.ReuseForWrite(oldName, newName, c) })
}

func (v *retryVFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	return v.open(name, func() (vfs.File, error) { return v.FS.OpenReadWrite(name, c, o...) })
}

func (v *retryVFS) MkdirAll(dir string, perm os.FileMode) error {
	return v.retry(dir, func() error { return v.FS.MkdirAll(dir, perm) })
}

func (v *retryVFS) Rename(oldName, newName string) error {
	return v.retry(newName, func() error { return v.FS.Rename(oldName, newName) })
}

func (v *retryVFS) Link(oldName, newName string) error {
	return v.retry(newName, func() error { return v.FS.Link(oldName, newName) })
}

func (v *retryVFS) Lock(name string) (io.Closer, error) {
	return retryResult(v.retry, name, func() (io.Closer, error) { return v.FS.Lock(name) })
}

type retryVFSFile struct {
	vfs.File
	name  string
	retry Retry
}

func (f *retryVFSFile) Write(p []byte) (int, error) {
	done := 0
	err := f.retry(f.name, func() error {
		n, err := f.File.Write(p[done:])
		done += n
		if err == nil && done < len(p) {
			err = io.ErrShortWrite
		}
		return err
	})
	return done, err
}

func (f *retryVFSFile) WriteAt(p []byte, off int64) (int, error) {
	return retryResult(f.retry, f.name, func() (int, error) { return f.File.WriteAt(p, off) })
}

// Preallocate ignores a full disk, because the writes that follow are retried.
func (f *retryVFSFile) Preallocate(off, length int64) error {
	if err := f.File.Preallocate(off, length); !IsNoSpace(err) {
		return err
	}
	return nil
}
