package env

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestWatchedFSChargesInnermostDirectory(t *testing.T) {
	for _, dir := range []string{"data", "data/raft", "data2", "other"} {
		for name, op := range map[string]func(fs FS, f File, v vfs.File){
			"create":        func(fs FS, _ File, _ vfs.File) { _, _ = fs.Create(dir + "/new") },
			"atomic write":  func(fs FS, _ File, _ vfs.File) { _ = fs.WriteFileAtomic(dir+"/new", nil) },
			"link":          func(fs FS, _ File, _ vfs.File) { _ = fs.Link(dir+"/f", dir+"/new") },
			"sync dir":      func(fs FS, _ File, _ vfs.File) { _ = fs.SyncDir(dir) },
			"write":         func(_ FS, f File, _ vfs.File) { _, _ = f.WriteVAt([][]byte{{1}}, 0) },
			"sync":          func(_ FS, f File, _ vfs.File) { _ = f.SyncData() },
			"write back":    func(_ FS, f File, _ vfs.File) { _ = f.WriteBack() },
			"preallocate":   func(_ FS, f File, _ vfs.File) { _ = f.Preallocate(0, 1) },
			"pebble create": func(fs FS, _ File, _ vfs.File) { _, _ = fs.VFS().Create(dir+"/new", "") },
			"pebble write":  func(_ FS, _ File, v vfs.File) { _, _ = v.Write([]byte{1}) },
			"pebble sync":   func(_ FS, _ File, v vfs.File) { _ = v.SyncData() },
		} {
			testwait.Bubble(t, func(t *testing.T) {
				faults := NewFaultFS(NewMem())
				w := NewWatchedFS(faults, "./data/", "data/raft", "data2")
				if err := w.MkdirAll(dir); err != nil {
					t.Fatal(err)
				}
				f, _ := w.Create(dir + "/f")
				v, _ := w.VFS().Create(dir+"/v", "")
				resume := faults.Hang(func(string) bool { return true })
				go op(w, f, v)
				synctest.Wait()
				for range 4 {
					w.Advance(time.Second)
				}
				for _, a := range w.Ages() {
					var want time.Duration
					if filepath.Clean(a.Dir) == dir {
						want = 3 * time.Second
					}
					if a.Age != want {
						t.Errorf("%s in %s: %s has age %v, want %v", name, dir, a.Dir, a.Age, want)
					}
				}
				resume()
				synctest.Wait()
				if slices.ContainsFunc(w.Ages(), func(a WriteAge) bool { return a.Age != 0 }) {
					t.Errorf("%s in %s has finished: %v", name, dir, w.Ages())
				}
			})
		}
	}
}

func TestOverlappingWritesKeepTheirOwnAges(t *testing.T) {
	var p pendingWrites
	var writes []pendingWrite
	for range 4 {
		writes = append(writes, p.begin())
		p.advance(time.Second)
	}
	for _, step := range []struct{ ends, oldest int }{{1, 3}, {0, 1}, {3, 1}, {2, 0}} {
		writes[step.ends].end()
		if got := p.oldest(); got != time.Duration(step.oldest)*time.Second {
			t.Errorf("after write %d: age %v, want %ds", step.ends, got, step.oldest)
		}
	}
	if n := testing.AllocsPerRun(100, func() { p.begin().end() }); n != 0 {
		t.Errorf("%v allocations per write", n)
	}
}

func TestFilesStayPrivateThroughWatchedFS(t *testing.T) {
	dir := t.TempDir()
	w := NewWatchedFS(NewOSFS(), dir)
	if err := WritePrivateFile(w, dir+"/a", nil); err != nil {
		t.Fatal(err)
	}
	f, err := PrivateVFS(w).Create(dir+"/b", "")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, watched := f.(*watchedVFSFile); !watched {
		t.Errorf("PrivateVFS bypasses the wrapper: %T", f)
	}
	for _, name := range []string{"/a", "/b"} {
		if info, err := os.Stat(dir + name); err != nil || info.Mode().Perm() != privateFile {
			t.Errorf("%s: %v, %v", name, info, err)
		}
	}
}

func BenchmarkPendingWrite(b *testing.B) {
	var p pendingWrites
	for b.Loop() {
		p.begin().end()
	}
}
