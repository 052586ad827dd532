package env

import (
	"errors"
	"os"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Truncater is the optional part of an FS that shortens files. It is not a method of FS, because programs outside this module may
// implement that interface.
type Truncater interface {
	// Truncate shortens a file to size bytes, and frees the space that was preallocated beyond them. The change is durable after the
	// file's next SyncData at the latest.
	Truncate(name string, size int64) error
}

// Truncate shortens a file to size bytes, which must not exceed its length. A wrapper that is no Truncater passes the call on to the
// file system behind its VFS. If that cannot truncate either, the error wraps errors.ErrUnsupported.
func Truncate(f FS, name string, size int64) error {
	if t, ok := f.(Truncater); ok {
		return t.Truncate(name, size)
	}
	for v := f.VFS(); v != nil; v = v.Unwrap() {
		if mem, ok := v.(memVFS); ok {
			return mem.m.Truncate(name, size)
		}
		if v == vfs.Default {
			return osFS{}.Truncate(name, size)
		}
	}
	return &os.PathError{Op: "truncate", Path: name, Err: errors.ErrUnsupported}
}

// TruncateUnlinked shortens an open file whose names have all been removed. If it still has a name, or no descriptor, the
// file stays unchanged and the error is errors.ErrUnsupported.
func TruncateUnlinked(f File, size int64) error {
	fd, ok := f.Fd()
	var st syscall.Stat_t
	if !ok || syscall.Fstat(int(fd), &st) != nil || st.Nlink > 0 {
		return errors.ErrUnsupported
	}
	return syscall.Ftruncate(int(fd), size)
}

func (f osFS) Truncate(name string, size int64) error {
	if HasOtherName(f, name) {
		return &os.PathError{Op: "truncate", Path: name, Err: ErrHardLinked}
	}
	return os.Truncate(name, size)
}

// Truncate implements Truncater.
func (f *FaultFS) Truncate(name string, size int64) error { return Truncate(f.inner, name, size) }

// Truncate implements Truncater.
func (w *WatchedFS) Truncate(name string, size int64) error {
	defer w.dirOf(name).begin().end()
	return Truncate(w.FS, name, size)
}

// Truncate forwards to the wrapped file system, which may watch it. It takes no space.
func (r *RetryFS) Truncate(name string, size int64) error { return Truncate(r.FS, name, size) }
