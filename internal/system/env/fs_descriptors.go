package env

import (
	"errors"
	"io/fs"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// IsNoDescriptor reports whether an operation has failed at the open file limit of the process or the system.
func IsNoDescriptor(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// RetryOpens passes the operations that need a descriptor, and whose failure can be fatal, through retry. Those are the writes, and all
// that Pebble opens. retry may repeat them after an error for which IsNoDescriptor holds, even SyncDir, which has then synced nothing.
//
// Other reads fail as before. Their callers hold descriptors that a write may be waiting for.
func RetryOpens(inner FS, retry Retry) FS { return &retryOpensFS{inner, retry} }

type retryOpensFS struct {
	FS
	retry Retry
}

func (r *retryOpensFS) VFS() vfs.FS { return &retryOpensVFS{retryVFS{r.FS.VFS(), r.retry}} }

func (r *retryOpensFS) Create(name string) (File, error) {
	return retryResult(r.retry, name, func() (File, error) { return r.FS.Create(name) })
}

func (r *retryOpensFS) OpenReadWrite(name string) (File, error) {
	return retryResult(r.retry, name, func() (File, error) { return r.FS.OpenReadWrite(name) })
}

func (r *retryOpensFS) OpenDirect(name string) (File, error) {
	return retryResult(r.retry, name, func() (File, error) { return r.FS.OpenDirect(name) })
}

func (r *retryOpensFS) WriteFileAtomic(name string, data []byte) error {
	return r.retry(name, func() error { return r.FS.WriteFileAtomic(name, data) })
}

func (r *retryOpensFS) SyncDir(dir string) error {
	return r.retry(dir, func() error { return r.FS.SyncDir(dir) })
}

func (r *retryOpensFS) Truncate(name string, size int64) error { return Truncate(r.FS, name, size) }

// retryOpensVFS includes the writes of retryVFS, because a write to a hard-linked file first copies it.
type retryOpensVFS struct{ retryVFS }

func (v *retryOpensVFS) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	return retryResult(v.retry, name, func() (vfs.File, error) { return v.FS.Open(name, o...) })
}

func (v *retryOpensVFS) OpenDir(name string) (vfs.File, error) {
	return retryResult(v.retry, name, func() (vfs.File, error) { return v.FS.OpenDir(name) })
}

func (v *retryOpensVFS) List(dir string) ([]string, error) {
	return retryResult(v.retry, dir, func() ([]string, error) { return v.FS.List(dir) })
}

func (v *retryOpensVFS) RemoveAll(name string) error {
	return v.retry(name, func() error { return v.FS.RemoveAll(name) })
}

// ReuseForWrite renames the file before it opens it, so a retry must start from the new name.
func (v *retryOpensVFS) ReuseForWrite(oldName, newName string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return v.open(newName, func() (vfs.File, error) {
		f, err := v.FS.ReuseForWrite(oldName, newName, c)
		if IsNoDescriptor(err) {
			_, statErr := v.Stat(oldName)
			if errors.Is(statErr, fs.ErrNotExist) {
				oldName = newName
			}
		}
		return f, err
	})
}
