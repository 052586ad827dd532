package log

import "github.com/cockroachdb/pebble/v2/vfs"

// indexFS makes a failed sync of a directory a fatal error (indexLogger). Pebble would panic if it has just moved a marker file, which
// ends the whole process.
type indexFS struct {
	vfs.FS
	fatal func(error) // does not return
}

func (f *indexFS) Unwrap() vfs.FS { return f.FS }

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
