// Package ballast keeps disk space and inodes that a node gives up when it runs out of them, so that it can always start and always delete.
//
// The reserve of package log is only computed. It does not help if another program fills the disk, or if the file system cannot create a
// file although blocks are free. So each data directory has a few empty files with preallocated blocks. When an operation in the directory
// fails for lack of space, one of them is removed and the operation is repeated. Producers are rejected until all files are back.
//
// The files have no contents, and a simulated file system has none of them. Package node drives it. Read ballast.go first.
package ballast

import (
	"context"
	"log/slog"
	"path/filepath"
	"strings"
	"time"

	"github.com/streambus/streambus/internal/env"
)

const (
	refillInterval = time.Second
	// resizeInterval is how often a complete ballast is compared with the disk, and with the size of the directory.
	resizeInterval = time.Minute
)

// Set is the ballast of a node's directories.
type Set struct {
	// FS gives up ballast as needed. That works before Keep, with the files of an earlier process.
	FS env.FS

	clock env.Clock
	dirs  []*directory
}

// New changes nothing on the disk.
func New(e env.Env, logger *slog.Logger, dirs ...string) *Set {
	s := &Set{FS: e.FS, clock: e.Clock}
	if !env.IsOS(e.FS) {
		return s
	}
	for _, dir := range dirs {
		s.dirs = append(s.dirs, &directory{fs: e.FS, log: logger, path: dir, prefix: prefixOf(dir)})
	}
	s.FS = &env.RetryFS{FS: e.FS, Retry: s.retry}
	return s
}

func prefixOf(name string) string {
	if abs, err := filepath.Abs(name); err == nil {
		name = abs
	}
	return name + string(filepath.Separator)
}

// find returns the innermost directory that contains the path, or nil.
func (s *Set) find(name string) (found *directory) {
	name = prefixOf(name)
	for _, d := range s.dirs {
		if strings.HasPrefix(name, d.prefix) && (found == nil || len(d.prefix) > len(found.prefix)) {
			found = d
		}
	}
	return found
}

func (s *Set) retry(name string, op func() error) error {
	err := op()
	if !env.IsNoSpace(err) {
		return err
	}
	if d := s.find(name); d != nil {
		return d.giveUpFor(op)
	}
	return err
}

// InUse returns a function that reports whether a directory's ballast is incomplete for lack of space or inodes.
func (s *Set) InUse(dir string) func() bool {
	d := s.find(dir)
	return func() bool { return d != nil && d.inUse.Load() }
}

// CountedAsFree returns f, except that its Usage includes the ballast. It is for the metadata, which must accept the deletion of a topic.
func (s *Set) CountedAsFree(f env.FS) env.FS { return usageFS{f, s} }

type usageFS struct {
	env.FS
	set *Set
}

func (f usageFS) Usage(dir string) (free, total uint64, err error) {
	free, total, err = f.FS.Usage(dir)
	if d := f.set.find(dir); d != nil {
		free += uint64(max(d.held.Load(), 0))
	}
	return free, total, err
}

// Contents returns the bytes of records and the number of logs in a directory.
type Contents func() (bytes int64, logs int)

// Keep creates the ballast of a directory that the node has locked, and returns a function that restores it until ctx ends.
func (s *Set) Keep(ctx context.Context, dir string, contents Contents) (run func()) {
	d := s.find(dir)
	if d == nil {
		return func() {}
	}
	size := wantedBytes(contents())
	d.refill(size)
	return func() {
		for ticks := time.Duration(1); env.Sleep(ctx, s.clock, refillInterval); ticks++ {
			resizes := ticks%(resizeInterval/refillInterval) == 0
			if resizes {
				size = wantedBytes(contents())
			}
			if resizes || d.inUse.Load() {
				d.refill(size)
			}
		}
	}
}

// wantedBytes allows for the index entries of a recovery, and for a checkpoint of each log.
func wantedBytes(bytes int64, logs int) int64 {
	const base, maxEntries, perLog = 12 << 20, 20 << 20, 1 << 10
	return base + min(bytes/64, maxEntries) + int64(logs)*perLog
}
