package pebbledb

import (
	"errors"
	"fmt"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// failStopFS hides fatal errors from Pebble, and discards all changes after the first (failure.go).
type failStopFS struct {
	vfs.FS
	failure *failure
}

func (f *failStopFS) Unwrap() vfs.FS { return f.FS }

// change runs an operation unless the database has failed.
func (f *failStopFS) change(op func() error) error {
	if f.failure.err() != nil {
		return nil
	}
	return op()
}

// write is change for an operation that creates, writes or syncs a file.
func (f *failStopFS) write(name string, op func() error) error { return f.absorb(name, f.change(op)) }

// absorb returns an error that Pebble can handle, and fails the database with any other. Pebble retries a flush or a compaction that could
// not write its table. Open would wait for those retries forever.
func (f *failStopFS) absorb(name string, err error) error {
	if err == nil || strings.HasSuffix(name, TableSuffix) && f.failure.isOpened() {
		return err
	}
	f.failure.set(fmt.Errorf("cannot write %s: %w", f.PathBase(name), err))
	return nil
}

func (f *failStopFS) create(name string, op func() (vfs.File, error)) (vfs.File, error) {
	file := vfs.NewMemFile(nil) // takes the place of a discarded file
	err := f.write(name, func() error {
		created, err := op()
		if err == nil {
			file = created
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return &failStopFile{file, f, name}, nil
}

// Create makes the entry of a new MANIFEST durable. Pebble syncs the directory only after it has created the marker that names the
// MANIFEST, so a crash could keep the marker alone.
func (f *failStopFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.create(name, func() (vfs.File, error) { return f.FS.Create(name, category) })
	if err != nil || !strings.HasPrefix(f.PathBase(name), "MANIFEST-") {
		return file, err
	}
	return file, f.write(name, func() error {
		dir, err := f.FS.OpenDir(f.PathDir(name))
		if err != nil {
			return err
		}
		return errors.Join(dir.Sync(), dir.Close())
	})
}

func (f *failStopFS) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return f.create(to, func() (vfs.File, error) { return f.FS.ReuseForWrite(from, to, category) })
}

func (f *failStopFS) OpenReadWrite(name string, category vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	return f.create(name, func() (vfs.File, error) { return f.FS.OpenReadWrite(name, category, o...) })
}

func (f *failStopFS) OpenDir(name string) (vfs.File, error) {
	dir, err := f.FS.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return &failStopFile{dir, f, name}, nil
}

func (f *failStopFS) Link(from, to string) error {
	return f.change(func() error { return f.FS.Link(from, to) })
}

func (f *failStopFS) Rename(from, to string) error {
	return f.change(func() error { return f.FS.Rename(from, to) })
}

func (f *failStopFS) Remove(name string) error {
	return f.change(func() error { return f.FS.Remove(name) })
}

func (f *failStopFS) RemoveAll(name string) error {
	return f.change(func() error { return f.FS.RemoveAll(name) })
}

// failStopFile is a directory, or a file that is open for writing.
type failStopFile struct {
	vfs.File
	fs   *failStopFS
	name string
}

func (f *failStopFile) Write(p []byte) (int, error) {
	return f.writeBytes(len(p), func() (int, error) { return f.File.Write(p) })
}

func (f *failStopFile) WriteAt(p []byte, off int64) (int, error) {
	return f.writeBytes(len(p), func() (int, error) { return f.File.WriteAt(p, off) })
}

func (f *failStopFile) writeBytes(length int, op func() (int, error)) (n int, err error) {
	err = f.fs.write(f.name, func() (err error) {
		n, err = op()
		return err
	})
	if err != nil {
		return n, err
	}
	return length, nil
}

func (f *failStopFile) Sync() error     { return f.fs.write(f.name, f.File.Sync) }
func (f *failStopFile) SyncData() error { return f.fs.write(f.name, f.File.SyncData) }
func (f *failStopFile) Close() error    { return f.fs.absorb(f.name, f.File.Close()) }

func (f *failStopFile) SyncTo(length int64) (fullSync bool, err error) {
	err = f.fs.write(f.name, func() (err error) {
		fullSync, err = f.File.SyncTo(length)
		return err
	})
	return fullSync, err
}

// Preallocate returns its errors, which Pebble ignores.
func (f *failStopFile) Preallocate(off, length int64) error {
	return f.fs.change(func() error { return f.File.Preallocate(off, length) })
}

// Stat is a step in the reuse of a WAL file, so its errors are fatal too.
func (f *failStopFile) Stat() (vfs.FileInfo, error) {
	info, err := f.File.Stat()
	if err == nil {
		return info, nil
	}
	if err := f.fs.absorb(f.name, err); err != nil {
		return nil, err
	}
	return vfs.NewMemFile(nil).Stat()
}
