package env

// A file with a second name also belongs to a copy of its directory, as after `cp -al`, and must not change. The operating system's FS
// therefore neither opens such a file for writing nor truncates it. Code that keeps a file open checks IsHardLinked before it writes.

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// ErrHardLinked means that a change of the file would also change a copy that was made with hard links.
var ErrHardLinked = errors.New("the file has another hard link: remove that copy to free its space")

// IsHardLinked reports whether an open file has more than one name.
func IsHardLinked(f File) bool {
	fd, ok := f.Fd()
	return ok && linkCount(fd) > 1
}

// HasOtherName is IsHardLinked for a path.
func HasOtherName(f FS, name string) bool {
	var st syscall.Stat_t
	return IsOS(f) && syscall.Stat(name, &st) == nil && st.Nlink > 1
}

func linkCountByStat(fd uintptr) uint64 {
	var st syscall.Stat_t
	_ = syscall.Fstat(int(fd), &st) // the write that follows reports a bad descriptor or disk
	return uint64(st.Nlink)
}

// OpenUnshared is FS.OpenReadWrite, but first replaces a file that has another name with a copy.
func OpenUnshared(f FS, name string) (File, error) {
	file, err := f.OpenReadWrite(name)
	if !errors.Is(err, ErrHardLinked) {
		return file, err
	}
	replacement, err := replaceWithCopy(name)
	if err == nil {
		err = replacement.Close()
	}
	if err != nil {
		return nil, err
	}
	return f.OpenReadWrite(name)
}

// replaceWithCopy durably gives the name to a copy of its file, and returns that copy.
func replaceWithCopy(name string) (*os.File, error) {
	name, err := filepath.EvalSymlinks(name)
	if err != nil {
		return nil, err
	}
	from, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer from.Close()
	info, err := from.Stat()
	if err != nil {
		return nil, err
	}
	// Pebble would take a name that begins like that of its own files for one of them.
	tmp := filepath.Join(filepath.Dir(name), "."+filepath.Base(name)+temporarySuffix)
	_ = os.Remove(tmp) // normally there is none
	to, err := os.OpenFile(tmp, os.O_RDWR|os.O_CREATE|os.O_EXCL, info.Mode().Perm())
	if err != nil {
		return nil, err
	}
	_, err = io.Copy(to, from)
	err = errors.Join(err, to.Sync())
	if err == nil {
		err = os.Rename(tmp, name)
	}
	if err == nil {
		err = osFS{}.SyncDir(filepath.Dir(name))
	}
	if err != nil {
		_ = os.Remove(tmp)
		return nil, errors.Join(err, to.Close())
	}
	return to, nil
}

// unsharingVFS is the operating system's file system for Pebble, which keeps its MANIFEST and its WAL open, and reuses old WAL files.
type unsharingVFS struct{ vfs.FS }

func (v unsharingVFS) Unwrap() vfs.FS { return v.FS }

func (v unsharingVFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := v.FS.Create(name, c) // never reuses an existing file
	if err != nil {
		return nil, err
	}
	return &unsharingFile{File: f, name: name}, nil
}

func (v unsharingVFS) ReuseForWrite(oldName, newName string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := v.FS.ReuseForWrite(oldName, newName, c)
	if err != nil {
		return nil, err
	}
	return &unsharingFile{File: f, name: newName}, nil
}

// unsharingFile is written sequentially, and keeps its name meanwhile. If it gets a second one, its descriptor is moved to a copy.
type unsharingFile struct {
	vfs.File
	name   string
	shared bool // stays set after an error, when the descriptor may no longer be that of the name
}

func (f *unsharingFile) Write(p []byte) (int, error) {
	f.shared = f.shared || linkCount(f.Fd()) > 1
	if f.shared {
		if err := f.unshare(); err != nil {
			return 0, &os.PathError{Op: "copy the hard-linked file", Path: f.name, Err: err}
		}
		f.shared = false
	}
	return f.File.Write(p)
}

func (f *unsharingFile) unshare() error {
	pos, err := syscall.Seek(int(f.Fd()), 0, io.SeekCurrent)
	if err != nil {
		return err
	}
	replacement, err := replaceWithCopy(f.name)
	if err != nil {
		return err
	}
	defer replacement.Close()
	if _, err := replacement.Seek(pos, io.SeekStart); err != nil {
		return err
	}
	return replaceDescriptor(f.Fd(), replacement.Fd())
}
