package diskspace

import (
	"context"
	"path/filepath"
	"strings"
	"time"

	"github.com/streambus/streambus/internal/system/env"
)

const (
	// maxRescueFiles limits the work on a disk that lacks inodes for another reason.
	maxRescueFiles = 8
	// minFiles is enough for a startup and the first reclamation.
	minFiles = fileCount / 3
	// freeingTime is the time for XFS to free a removed file, which it does in the background.
	freeingTime = 500 * time.Millisecond
)

// Rescue makes the first ballast of a locked log directory possible, before its engine is opened.
//
// Release 0.6.0 kept no ballast, and its small holes could leave XFS unable to create a file, because new inodes need contiguous blocks.
// Rescue gets one inode from the index's options file, which is only informational. With that it replaces a file that has holes with an
// identical one. The copy goes into the small extents, and the original's larger ones become free.
func (s *Set) Rescue(ctx context.Context, dir string) {
	d := s.Dir(dir)
	if d == nil || !env.IsOS(s.env.FS) || !d.ballast.isStuck() {
		return
	}
	b := &d.ballast
	index, _ := b.fs.List(filepath.Join(dir, "index")) // the engine reports an unreadable directory
	for _, name := range index {
		if strings.HasPrefix(name, "OPTIONS-") {
			_ = b.fs.Remove(filepath.Join(dir, "index", name)) // without the inode, the copies fail
		}
	}
	names, _ := b.fs.List(filepath.Join(dir, "wal"))
	rewritten := 0
	for _, name := range names {
		path, hasHoles := strings.CutSuffix(filepath.Join(dir, "wal", name), ".erased")
		if !hasHoles || env.HasOtherName(b.fs, path) {
			continue
		}
		data, err := b.fs.ReadFile(path)
		if err == nil {
			err = b.fs.WriteFileAtomic(path, data)
		}
		b.log.Warn("cannot create files, rewriting one to free contiguous space", "file", path, "error", err)
		rewritten++
		env.Sleep(ctx, s.env.Clock, freeingTime)
		_ = b.fs.SyncDir(dir) // commits the free space, if it can
		if rewritten == maxRescueFiles || ctx.Err() != nil || !b.isStuck() {
			return
		}
	}
}

// isStuck reports whether the directory has no ballast, and too few inodes for one. Otherwise it leaves the files, without their blocks.
func (b *ballast) isStuck() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	path := filepath.Join(b.path, dirName)
	if names, _ := b.fs.List(path); len(names) > 0 {
		return false
	}
	err := b.fs.MkdirAll(path)
	for n := 0; n < minFiles && err == nil; n++ {
		var f env.File
		f, err = b.fs.Create(b.file(n))
		if err == nil {
			err = f.Close()
		}
	}
	if !env.IsNoSpace(err) {
		return false
	}
	_ = b.fs.RemoveAll(path) // the copy needs an inode, and reports its lack
	return true
}
