package log

import (
	"errors"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// indexFS turns a failed directory sync into a fatal error (indexLogger). Otherwise Pebble would panic if it has just
// moved a marker file, which would end the whole process.
type indexFS struct {
	vfs.FS
	fatal func(error) // does not return
}

func (f *indexFS) Unwrap() vfs.FS { return f.FS }

// Create makes the entry of a new MANIFEST durable. Pebble syncs the directory only after it has created the marker that names the MANIFEST,
// and a crash that keeps the marker alone would cost a rebuild of the index.
func (f *indexFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.FS.Create(name, category)
	if err != nil || !strings.HasPrefix(f.PathBase(name), "MANIFEST-") {
		return file, err
	}
	dir, err := f.FS.OpenDir(f.PathDir(name))
	if err == nil {
		err = errors.Join(dir.Sync(), dir.Close())
	}
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

func (f *indexFS) OpenDir(name string) (vfs.File, error) {
	dir, err := f.FS.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return indexDirectory{dir, f.fatal}, nil
}

type indexDirectory struct {
	vfs.File
	fatal func(error)
}

func (d indexDirectory) Sync() error {
	err := d.File.Sync()
	if err != nil {
		d.fatal(err)
	}
	return err
}
