package main

import (
	"os"
	"path/filepath"
	"syscall"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/internal/system/env"
)

// watchedFS adds what is read from files to a progress bar.
type watchedFS struct {
	env.FS
	bar *cli.Progress
}

func (w *watchedFS) Open(name string) (env.File, error) {
	f, err := w.FS.Open(name)
	if err != nil {
		return nil, err
	}
	return &watchedFile{f, w.bar}, nil
}

type watchedFile struct {
	env.File
	bar *cli.Progress
}

func (w *watchedFile) ReadAt(p []byte, off int64) (int, error) {
	n, err := w.File.ReadAt(p, off)
	w.bar.Add(int64(n))
	return n, err
}

// dataSize returns the size of the log in a data directory, without the holes in its files.
func dataSize(dir string) (total int64) {
	entries, _ := os.ReadDir(filepath.Join(dir, "wal")) // the verification reports errors
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil {
			total += min(info.Size(), info.Sys().(*syscall.Stat_t).Blocks*512)
		}
	}
	return total
}
