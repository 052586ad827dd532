package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/streambus/streambus/internal/system/env"
)

// readOptional decodes a file. One that is missing counts as empty.
func readOptional[T any](f env.FS, path string, decode func([]byte) (T, error)) (value T, err error) {
	data, err := f.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return value, err
	}
	if value, err = decode(data); err != nil {
		err = fmt.Errorf("%s is %w: restore or remove it", path, err)
	}
	return value, err
}

func exists(f env.FS, path string) bool {
	_, err := f.VFS().Stat(path)
	return err == nil
}

func isDir(f env.FS, path string) bool {
	info, err := f.VFS().Stat(path)
	return err == nil && info.IsDir()
}

// rename renames, and makes the new name durable.
func rename(f env.FS, from, to string) error {
	if err := f.Rename(from, to); err != nil {
		return err
	}
	return f.SyncDir(filepath.Dir(to))
}

// copyMode gives the group of a new directory no more access than it has to Kafka's, and other users none.
func copyMode(f env.FS, from, to string) error {
	info, err := f.VFS().Stat(from)
	if err != nil {
		return err
	}
	if _, onDisk := info.Sys().(*syscall.Stat_t); !onDisk {
		return nil
	}
	return os.Chmod(to, info.Mode().Perm()&0o750|0o700)
}

func checkRoom(f env.FS, dir string, bytes int64) error {
	free, _, err := f.Usage(dir)
	if err == nil && free < uint64(bytes) {
		err = fmt.Errorf("%d MiB must be written to the disk of %s, which has %d MiB free: free up disk space", bytes>>20+1, dir, free>>20)
	}
	return err
}
