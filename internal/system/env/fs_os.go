package env

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// NewOSFS returns the operating system's file system.
func NewOSFS() FS { return osFS{} }

type osFS struct{}

func (osFS) VFS() vfs.FS { return unsharingVFS{vfs.Default} }

func (osFS) Create(name string) (File, error) {
	return openOS(name, os.O_RDWR|os.O_CREATE|os.O_EXCL)
}

func (osFS) OpenReadWrite(name string) (File, error) {
	f, err := openOS(name, os.O_RDWR)
	if err != nil {
		return nil, err
	}
	if IsHardLinked(f) {
		return nil, errors.Join(&os.PathError{Op: "open for writing", Path: name, Err: ErrHardLinked}, f.Close())
	}
	size, err := f.Size()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	f.(*osFile).oldSize = size
	return f, nil
}

func (osFS) Open(name string) (File, error)     { return openOS(name, os.O_RDONLY) }
func (osFS) OpenDisk(name string) (File, error) { return openDisk(name) }

func (osFS) ReadFile(name string) ([]byte, error) { return os.ReadFile(name) }

const temporarySuffix = ".tmp"

func (fs osFS) WriteFileAtomic(name string, data []byte) error {
	tmp := name + temporarySuffix
	_ = os.Remove(tmp) // a crash may have left one, which may have another name by now
	if err := writeSynced(tmp, data); err != nil {
		_ = os.Remove(tmp)
		return err
	}
	if err := os.Rename(tmp, name); err != nil {
		return err
	}
	return fs.SyncDir(filepath.Dir(name))
}

func writeSynced(name string, data []byte) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, dataFile)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

func (osFS) MkdirAll(dir string) error { return os.MkdirAll(dir, dataDir) }

func (osFS) List(dir string) ([]string, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	names, err := f.Readdirnames(-1)
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	slices.Sort(names)
	return names, nil
}

func (osFS) Size(name string) (int64, error) {
	info, err := os.Stat(name)
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

func (osFS) Remove(name string) error             { return os.Remove(name) }
func (osFS) RemoveAll(name string) error          { return os.RemoveAll(name) }
func (osFS) Rename(oldName, newName string) error { return os.Rename(oldName, newName) }
func (osFS) Link(oldName, newName string) error   { return os.Link(oldName, newName) }

func (osFS) SyncDir(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

func (osFS) Lock(name string) (io.Closer, error)              { return lockFile(name) }
func (osFS) Usage(dir string) (free, total uint64, err error) { return diskUsage(dir) }

// osFile is an *os.File that knows whether it was closed. The system may have given its descriptor to another file by then, from which nobody may
// send.
type osFile struct {
	f       *os.File
	oldSize int64 // the size when OpenReadWrite opened it, else 0
	direct  bool  // opened by OpenDirect
	closed  atomic.Bool
}

// openOS does without os.OpenFile, which takes five more system calls to learn that a file can't be polled.
func openOS(name string, flags int) (File, error) {
	for {
		fd, err := syscall.Open(name, flags|syscall.O_CLOEXEC, dataFile)
		if err == nil {
			return &osFile{f: os.NewFile(uintptr(fd), name)}, nil
		}
		if err != syscall.EINTR {
			return nil, &os.PathError{Op: "open", Path: name, Err: err}
		}
	}
}

func (f *osFile) Name() string { return f.f.Name() }

func (f *osFile) ReadAt(p []byte, off int64) (int, error) { return f.f.ReadAt(p, off) }

func (f *osFile) WriteVAt(bufs [][]byte, off int64) (int, error) {
	return writeVAt(f.f, bufs, off, f.oldSize, f.direct)
}

func (f *osFile) SyncData() error { return syncData(f.f) }

func (f *osFile) Preallocate(off, length int64) error { return preallocate(f.f, off, length) }

func (f *osFile) DropCache() error { return dropCache(f.f) }

func (f *osFile) WriteBack() error { return writeBack(f.f) }

func (f *osFile) Size() (int64, error) {
	info, err := f.f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

func (f *osFile) Fd() (uintptr, bool) {
	if f.closed.Load() {
		return 0, false
	}
	return f.f.Fd(), true
}

func (f *osFile) Close() error {
	f.closed.Store(true)
	return f.f.Close()
}

// writeEach replaces the vectored write where the system has none.
func writeEach(w io.WriterAt, bufs [][]byte, off int64) (n int, err error) {
	for _, b := range bufs {
		m, err := w.WriteAt(b, off+int64(n))
		n += m
		if err != nil {
			return n, err
		}
		if m < len(b) {
			return n, io.ErrShortWrite
		}
	}
	return n, nil
}
