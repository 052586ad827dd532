package env

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Data is readable by its owner and group, and credentials by their owner only. Simulated file systems have no permissions, and are left as they are.

const (
	dataFile                = 0o640
	dataDir                 = 0o750
	privateFile fs.FileMode = 0o600
	privateDir  fs.FileMode = 0o700
)

// IsOS reports whether f is the operating system's file system, or wraps it.
func IsOS(f FS) bool { return vfs.Root(f.VFS()) == vfs.Default }

// WritePrivateFile is WriteFileAtomic for a file that only its owner may read.
func WritePrivateFile(f FS, name string, data []byte) error {
	if IsOS(f) {
		return writePrivate(f, name, data)
	}
	return f.WriteFileAtomic(name, data)
}

// createPrivate bypasses FS.Create, which takes no mode, but not its retries.
func createPrivate(f FS, name string) error {
	create := func() error { return os.WriteFile(name, nil, privateFile) }
	if r, ok := f.(*RetryFS); ok {
		return r.Retry(name, create)
	}
	return create()
}

func writePrivate(f FS, name string, data []byte) error {
	tmp := name + temporarySuffix
	_ = os.Remove(tmp) // normally there is none
	if err := createPrivate(f, tmp); err != nil {
		return err
	}
	file, err := f.OpenReadWrite(tmp)
	if err == nil {
		_, err = file.WriteVAt([][]byte{data}, 0)
		err = errors.Join(err, file.SyncData(), file.Close())
	}
	if err == nil {
		err = f.Rename(tmp, name)
	}
	if err != nil {
		_ = os.Remove(tmp)
		return err
	}
	return f.SyncDir(filepath.Dir(name))
}

// MakePrivate removes the permissions of group and others from dir, which may be a symbolic link, and from everything in it.
func MakePrivate(f FS, dir string) error {
	if !IsOS(f) {
		return nil
	}
	return fs.WalkDir(os.DirFS(dir), ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name = filepath.Join(dir, name)
		info, err := os.Stat(name)
		if err != nil {
			return err
		}
		return os.Chmod(name, info.Mode().Perm()&privateDir)
	})
}

// PrivateVFS is f.VFS() for use below a directory of MakePrivate: new files and directories are private, too.
func PrivateVFS(f FS) vfs.FS {
	if !IsOS(f) {
		return f.VFS()
	}
	return privateVFS{f.VFS()}
}

// privateVFS ignores errors of Chmod: some network file systems have no modes, and MakePrivate has reported that.
type privateVFS struct{ vfs.FS }

func (p privateVFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := p.FS.Create(name, category)
	if err == nil {
		_ = os.Chmod(name, privateFile)
	}
	return f, err
}

func (p privateVFS) Lock(name string) (io.Closer, error) {
	lock, err := p.FS.Lock(name)
	if err == nil {
		_ = os.Chmod(name, privateFile)
	}
	return lock, err
}

func (p privateVFS) MkdirAll(dir string, _ fs.FileMode) error { return p.FS.MkdirAll(dir, privateDir) }

func (p privateVFS) Unwrap() vfs.FS { return p.FS }
