package log

import (
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// indexFS turns two kinds of errors into fatal errors (indexLogger), because Pebble would panic and end the whole process:
//
//   - A failed sync of a directory. Pebble panics at once if it has just moved a marker file.
//   - A failure to create its own (unused) WAL or to write the options file, for example on a full disk. These are the last steps of
//     pebble.Open, which would then release its caches although a compaction may already run.
type indexFS struct {
	vfs.FS
	fatal func(error) // does not return
}

// optionsTempSuffix ends the name under which Pebble writes its options file.
const optionsTempSuffix = ".dbtmp"

func (f *indexFS) check(err error) error {
	if err != nil {
		f.fatal(err)
	}
	return err
}

func (f *indexFS) Unwrap() vfs.FS { return f.FS }

func (f *indexFS) OpenDir(name string) (vfs.File, error) {
	dir, err := f.FS.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return criticalFile{dir, f}, nil
}

func (f *indexFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.FS.Create(name, category)
	switch {
	case strings.HasSuffix(name, optionsTempSuffix):
		return criticalFile{file, f}, f.check(err)
	case strings.HasSuffix(name, ".log"):
		return file, f.check(err)
	}
	return file, err
}

func (f *indexFS) Rename(from, to string) error {
	err := f.FS.Rename(from, to)
	if !strings.HasSuffix(from, optionsTempSuffix) {
		return err
	}
	return f.check(err)
}

// criticalFile is a file whose write and sync errors are fatal.
type criticalFile struct {
	vfs.File
	fs *indexFS
}

func (c criticalFile) Write(p []byte) (int, error) {
	n, err := c.File.Write(p)
	return n, c.fs.check(err)
}

func (c criticalFile) Sync() error { return c.fs.check(c.File.Sync()) }
