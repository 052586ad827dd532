package env

import (
	"io"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// VFS implements FS. Pebble's operations are measured too.
func (w *WatchedFS) VFS() vfs.FS { return &watchedVFS{w.FS.VFS(), w} }

type watchedVFS struct {
	vfs.FS
	watched *WatchedFS
}

func (v *watchedVFS) Unwrap() vfs.FS { return v.FS }

func (v *watchedVFS) open(name string, open func() (vfs.File, error)) (vfs.File, error) {
	dir := v.watched.dirOf(name)
	defer dir.begin().end()
	f, err := open()
	if err != nil || dir == nil {
		return f, err
	}
	return &watchedVFSFile{f, dir}, nil
}

func (v *watchedVFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return v.open(name, func() (vfs.File, error) { return v.FS.Create(name, c) })
}

func (v *watchedVFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	return v.open(name, func() (vfs.File, error) { return v.FS.OpenReadWrite(name, c, o...) })
}

func (v *watchedVFS) OpenDir(name string) (vfs.File, error) {
	return v.open(name, func() (vfs.File, error) { return v.FS.OpenDir(name) })
}

func (v *watchedVFS) ReuseForWrite(oldName, newName string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return v.open(newName, func() (vfs.File, error) { return v.FS.ReuseForWrite(oldName, newName, c) })
}

func (v *watchedVFS) Link(oldName, newName string) error {
	defer v.watched.dirOf(newName).begin().end()
	return v.FS.Link(oldName, newName)
}

func (v *watchedVFS) Rename(oldName, newName string) error {
	defer v.watched.dirOf(newName).begin().end()
	return v.FS.Rename(oldName, newName)
}

func (v *watchedVFS) Remove(name string) error {
	defer v.watched.dirOf(name).begin().end()
	return v.FS.Remove(name)
}

func (v *watchedVFS) MkdirAll(dir string, perm os.FileMode) error {
	defer v.watched.dirOf(dir).begin().end()
	return v.FS.MkdirAll(dir, perm)
}

func (v *watchedVFS) Lock(name string) (io.Closer, error) {
	defer v.watched.dirOf(name).begin().end()
	return v.FS.Lock(name)
}

type watchedVFSFile struct {
	vfs.File
	dir *pendingWrites
}

func (f *watchedVFSFile) Write(p []byte) (int, error) {
	defer f.dir.begin().end()
	return f.File.Write(p)
}

func (f *watchedVFSFile) WriteAt(p []byte, off int64) (int, error) {
	defer f.dir.begin().end()
	return f.File.WriteAt(p, off)
}

func (f *watchedVFSFile) Preallocate(off, length int64) error {
	defer f.dir.begin().end()
	return f.File.Preallocate(off, length)
}

func (f *watchedVFSFile) Sync() error {
	defer f.dir.begin().end()
	return f.File.Sync()
}

func (f *watchedVFSFile) SyncData() error {
	defer f.dir.begin().end()
	return f.File.SyncData()
}

func (f *watchedVFSFile) SyncTo(length int64) (bool, error) {
	defer f.dir.begin().end()
	return f.File.SyncTo(length)
}

func (f *watchedVFSFile) Close() error {
	defer f.dir.begin().end()
	return f.File.Close()
}
