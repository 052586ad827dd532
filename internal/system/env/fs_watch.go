package env

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// WatchedFS measures, for each of a set of directories, the age of the oldest unfinished operation that changes or syncs something in it.
// An operation belongs to the innermost such directory. Reads are not measured, and neither is RemoveAll, whose duration depends on the
// number of files.
//
// It reads no clock: operations age only through Advance. Time during which the process is paused therefore does not count.
type WatchedFS struct {
	FS
	workDir string
	dirs    []*pendingWrites
}

// WriteAge is the age of a directory's oldest unfinished write, or zero.
type WriteAge struct {
	Dir string
	Age time.Duration
}

// NewWatchedFS wraps inner.
func NewWatchedFS(inner FS, dirs ...string) *WatchedFS {
	w := &WatchedFS{FS: inner}
	w.workDir, _ = os.Getwd() // without it, relative paths still match each other
	for _, dir := range dirs {
		w.dirs = append(w.dirs, &pendingWrites{dir: dir, prefix: w.prefix(dir)})
	}
	return w
}

// Advance adds d to the age of the operations that were already running at the previous call. An age is thus never overestimated.
func (w *WatchedFS) Advance(d time.Duration) {
	for _, p := range w.dirs {
		p.advance(d)
	}
}

// Ages returns one entry for each directory. It never waits for the disk.
func (w *WatchedFS) Ages() []WriteAge {
	ages := make([]WriteAge, len(w.dirs))
	for i, p := range w.dirs {
		ages[i] = WriteAge{p.dir, p.oldest()}
	}
	return ages
}

// prefix returns the absolute path with a trailing separator.
func (w *WatchedFS) prefix(name string) string {
	if !filepath.IsAbs(name) {
		name = filepath.Join(w.workDir, name)
	}
	const separator = string(filepath.Separator)
	return strings.TrimSuffix(filepath.Clean(name), separator) + separator
}

// dirOf returns nil for a path outside the watched directories.
func (w *WatchedFS) dirOf(name string) (found *pendingWrites) {
	path := w.prefix(name)
	for _, p := range w.dirs {
		if strings.HasPrefix(path, p.prefix) && (found == nil || len(p.prefix) > len(found.prefix)) {
			found = p
		}
	}
	return found
}

// pendingWrites counts the unfinished operations of one directory, grouped by the interval between two Advance calls in which they began.
type pendingWrites struct {
	dir, prefix string

	mu       sync.Mutex
	interval uint64
	groups   []writeGroup // oldest first; none is empty
}

type writeGroup struct {
	interval uint64
	count    int
	age      time.Duration
}

// pendingWrite is one unfinished operation. The zero value is one that is not measured.
type pendingWrite struct {
	of       *pendingWrites
	interval uint64
}

func (p *pendingWrites) begin() pendingWrite {
	if p == nil {
		return pendingWrite{}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if n := len(p.groups); n == 0 || p.groups[n-1].interval != p.interval {
		p.groups = append(p.groups, writeGroup{interval: p.interval})
	}
	p.groups[len(p.groups)-1].count++
	return pendingWrite{p, p.interval}
}

func (w pendingWrite) end() {
	p := w.of
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	i := len(p.groups) - 1
	for p.groups[i].interval != w.interval {
		i--
	}
	if p.groups[i].count--; p.groups[i].count == 0 {
		p.groups = slices.Delete(p.groups, i, i+1)
	}
}

func (p *pendingWrites) advance(d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range p.groups {
		if p.groups[i].interval < p.interval {
			p.groups[i].age += d
		}
	}
	p.interval++
}

func (p *pendingWrites) oldest() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.groups) == 0 {
		return 0
	}
	return p.groups[0].age
}

// Create implements FS.
func (w *WatchedFS) Create(name string) (File, error) { return w.open(name, w.FS.Create) }

// OpenReadWrite implements FS.
func (w *WatchedFS) OpenReadWrite(name string) (File, error) { return w.open(name, w.FS.OpenReadWrite) }

// OpenDirect implements FS.
func (w *WatchedFS) OpenDirect(name string) (File, error) { return w.open(name, w.FS.OpenDirect) }

func (w *WatchedFS) open(name string, open func(string) (File, error)) (File, error) {
	dir := w.dirOf(name)
	defer dir.begin().end()
	f, err := open(name)
	if err != nil || dir == nil {
		return f, err
	}
	return &watchedFile{f, dir}, nil
}

// WriteFileAtomic implements FS.
func (w *WatchedFS) WriteFileAtomic(name string, data []byte) error {
	defer w.dirOf(name).begin().end()
	return w.FS.WriteFileAtomic(name, data)
}

// MkdirAll implements FS.
func (w *WatchedFS) MkdirAll(dir string) error {
	defer w.dirOf(dir).begin().end()
	return w.FS.MkdirAll(dir)
}

// Remove implements FS.
func (w *WatchedFS) Remove(name string) error {
	defer w.dirOf(name).begin().end()
	return w.FS.Remove(name)
}

// Rename implements FS.
func (w *WatchedFS) Rename(oldName, newName string) error {
	defer w.dirOf(newName).begin().end()
	return w.FS.Rename(oldName, newName)
}

// Link implements FS.
func (w *WatchedFS) Link(oldName, newName string) error {
	defer w.dirOf(newName).begin().end()
	return w.FS.Link(oldName, newName)
}

// SyncDir implements FS.
func (w *WatchedFS) SyncDir(dir string) error {
	defer w.dirOf(dir).begin().end()
	return w.FS.SyncDir(dir)
}

// Lock implements FS.
func (w *WatchedFS) Lock(name string) (io.Closer, error) {
	defer w.dirOf(name).begin().end()
	return w.FS.Lock(name)
}

type watchedFile struct {
	File
	dir *pendingWrites
}

func (f *watchedFile) WriteVAt(bufs [][]byte, off int64) (int, error) {
	defer f.dir.begin().end()
	return f.File.WriteVAt(bufs, off)
}

func (f *watchedFile) SyncData() error {
	defer f.dir.begin().end()
	return f.File.SyncData()
}

func (f *watchedFile) WriteBack() error {
	defer f.dir.begin().end()
	return f.File.WriteBack()
}

func (f *watchedFile) Preallocate(off, length int64) error {
	defer f.dir.begin().end()
	return f.File.Preallocate(off, length)
}

// Close is measured because network file systems flush in it.
func (f *watchedFile) Close() error {
	defer f.dir.begin().end()
	return f.File.Close()
}

func (f *watchedFile) HoleAlignment() (int64, error) { return SparseOf(f.File).HoleAlignment() }
func (f *watchedFile) Evict(off, length int64) error { return SparseOf(f.File).Evict(off, length) }

func (f *watchedFile) PunchHole(off, length int64) error {
	defer f.dir.begin().end()
	return SparseOf(f.File).PunchHole(off, length)
}
