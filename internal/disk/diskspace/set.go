package diskspace

import (
	"context"
	"log/slog"
	"path/filepath"
	"strings"
	"time"

	"github.com/streambus/streambus/internal/system/env"
)

const (
	refillInterval = time.Second
	// resizeInterval is how often a complete ballast is compared with the disk, and with the size of the directory.
	resizeInterval = time.Minute
)

// Set is the data directories of a node.
type Set struct {
	env  env.Env
	dirs []*Dir
}

// NewSet changes nothing on the disk. reserve is as in NewDir.
func NewSet(e env.Env, logger *slog.Logger, reserve int64, paths ...string) *Set {
	s := &Set{env: e}
	for _, path := range paths {
		d := NewDir(e, path, reserve)
		d.set = s
		d.ballast = ballast{fs: e.FS, log: logger, path: path}
		s.dirs = append(s.dirs, d)
	}
	return s
}

func prefixOf(name string) string {
	if abs, err := filepath.Abs(name); err == nil {
		name = abs
	}
	return name + string(filepath.Separator)
}

// Dir returns the innermost directory that contains the path, or nil.
func (s *Set) Dir(name string) (found *Dir) {
	name = prefixOf(name)
	for _, d := range s.dirs {
		if strings.HasPrefix(name, d.prefix) && (found == nil || len(d.prefix) > len(found.prefix)) {
			found = d
		}
	}
	return found
}

// FS returns the file system for the writes of a class, which frees space when one fails for lack of space. That works before Keep, with
// the ballast of an earlier process. A simulated file system is returned unchanged.
func (s *Set) FS(c Class) env.FS {
	if !env.IsOS(s.env.FS) {
		return s.env.FS
	}
	return &env.RetryFS{FS: s.env.FS, Retry: func(name string, op func() error) error {
		err := op()
		if !env.IsNoSpace(err) {
			return err
		}
		if d := s.Dir(name); d != nil {
			return d.freeSpaceFor(c, op)
		}
		return err
	}}
}

// Contents returns the bytes of records and the number of logs in a directory.
type Contents func() (bytes int64, logs int)

// Keep creates the ballast of a directory that the node has locked. The returned function shrinks the caches and restores the ballast
// until ctx ends.
func (s *Set) Keep(ctx context.Context, dir string, contents Contents) (run func()) {
	d := s.Dir(dir)
	if d == nil || !env.IsOS(s.env.FS) {
		return func() {}
	}
	size := wantedBytes(contents())
	d.ballast.refill(size)
	return func() {
		for ticks := time.Duration(1); env.Sleep(ctx, s.env.Clock, refillInterval); ticks++ {
			d.fitCaches()
			resizes := ticks%(resizeInterval/refillInterval) == 0
			if resizes {
				size = wantedBytes(contents())
			}
			if resizes || d.OutOfSpace() {
				d.ballast.refill(size)
			}
		}
	}
}

// wantedBytes allows for the index entries of a recovery, and for a checkpoint of each log.
func wantedBytes(bytes int64, logs int) int64 {
	const base, maxEntries, perLog = 12 << 20, 20 << 20, 1 << 10
	return base + min(bytes/64, maxEntries) + int64(logs)*perLog
}
