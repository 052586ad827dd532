package diskspace

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func countFiles(dir string) (n int) {
	_ = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			n++
		}
		return nil
	})
	return n
}

// withInodes returns the ballast of a directory in which only so many files can exist.
func withInodes(dir string, limit func() int) *Set {
	e := env.System()
	faults := env.NewFaultFS(e.FS)
	faults.Set(env.FaultHooks{FreeBytes: func() uint64 { return 1 << 50 }, Create: func(string) error {
		if countFiles(dir) >= limit() {
			return syscall.ENOSPC
		}
		return nil
	}})
	e.FS = faults
	return NewSet(e, slog.New(slog.DiscardHandler), 0, dir)
}

func empty() (int64, int) { return 0, 0 }

func TestBallastIsGivenUpAsNeededAndRestored(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		dir := t.TempDir()
		limit := func() int { return fileCount }
		withInodes(dir, limit).Keep(t.Context(), dir, empty)
		s := withInodes(dir, limit) // the next process
		data := filepath.Join(dir, "data")
		must(t, s.FS(Essential).MkdirAll(data))
		file, err := s.FS(Essential).Create(filepath.Join(data, "wal"))
		must(t, err)
		table, err := s.FS(Essential).VFS().Create(filepath.Join(data, "table"), vfs.WriteCategoryUnspecified)
		must(t, err)
		must(t, errors.Join(file.Close(), table.Close(), s.FS(Essential).WriteFileAtomic(filepath.Join(data, "list"), nil)))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go s.Keep(ctx, dir, empty)()
		expect := func(files int) {
			t.Helper()
			time.Sleep(refillInterval)
			synctest.Wait()
			if got, inUse := countFiles(filepath.Join(dir, dirName)), s.Dir(dir).OutOfSpace(); got != files || inUse != (files < fileCount) {
				t.Errorf("%d files, want %d; in use: %v", got, files, inUse)
			}
		}
		expect(fileCount - 3)
		must(t, os.RemoveAll(data))
		expect(fileCount)
	})
}

func TestOnlyBallastIsRemoved(t *testing.T) {
	dir := t.TempDir()
	inodes := fileCount
	s := withInodes(dir, func() int { return inodes })
	s.Keep(t.Context(), dir, empty)
	must(t, os.WriteFile(s.dirs[0].ballast.file(7), []byte("not ballast"), 0o600))
	inodes = 0
	for _, c := range []struct {
		dir  string
		left int
	}{{t.TempDir(), fileCount}, {dir, 1}} {
		if _, err := s.FS(Essential).Create(filepath.Join(c.dir, "file")); !errors.Is(err, syscall.ENOSPC) || countFiles(dir) != c.left {
			t.Errorf("%d files are left, want %d: %v", countFiles(dir), c.left, err)
		}
	}
}

func TestRescueRewritesFilesUntilInodesAreFree(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		dir := t.TempDir()
		wal := func(n int) string { return filepath.Join(dir, "wal", fmt.Sprint(n, ".wal")) }
		must(t, errors.Join(os.Mkdir(filepath.Join(dir, "wal"), 0o700), os.Mkdir(filepath.Join(dir, "index"), 0o700)))
		must(t, os.WriteFile(filepath.Join(dir, "index", "OPTIONS-000001"), nil, 0o600))
		var before [3]fs.FileInfo
		for n := range before {
			must(t, errors.Join(os.WriteFile(wal(n), []byte(wal(n)), 0o600), os.WriteFile(wal(n)+".erased", nil, 0o600)))
			before[n], _ = os.Stat(wal(n))
		}
		rewritten := func(n int) bool {
			after, _ := os.Stat(wal(n))
			return !os.SameFile(before[n], after)
		}
		existing := countFiles(dir)
		s := withInodes(dir, func() int {
			if rewritten(1) {
				return existing + fileCount
			}
			return existing
		})
		s.Rescue(t.Context(), dir)
		for n := range before {
			if data, err := os.ReadFile(wal(n)); err != nil || string(data) != wal(n) || rewritten(n) != (n < 2) {
				t.Errorf("file %d has %q; rewritten: %v; %v", n, data, rewritten(n), err)
			}
		}
	})
}

func TestHardLinksDoNotKeepTheBlocks(t *testing.T) {
	dir := t.TempDir()
	s := NewSet(env.System(), slog.New(slog.DiscardHandler), 0, dir)
	s.Keep(t.Context(), dir, empty)
	linked := filepath.Join(dir, "copy")
	must(t, os.Link(s.dirs[0].ballast.file(0), linked))
	s.dirs[0].ballast.remove(s.dirs[0].ballast.file(0))
	if l, err := env.LayoutOf(s.FS(Essential), linked); err != nil || l.Allocated >= sizeStep {
		t.Errorf("layout %+v, %v", l, err)
	}
}
