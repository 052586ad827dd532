package env

import (
	"errors"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// MemFS is a file system in memory that can crash: CrashClone returns what a power cut may leave of it. That is everything that was synced, and any
// subset of the other 4 KiB blocks and directory entries.
type MemFS struct {
	mem         *vfs.MemFS
	linking     sync.Mutex // see memVFS
	mu          sync.Mutex
	free, total uint64
	handles     map[*memFile]bool // the open files; see Truncate
	truncated   map[string]bool   // files whose truncation may not be durable

	holeAlignment atomic.Int64
}

// NewMem returns an empty file system of 1 TiB.
func NewMem() *MemFS { return wrapMem(vfs.NewCrashableMem(), BlockSize) }

func wrapMem(mem *vfs.MemFS, holeAlignment int64) *MemFS {
	m := &MemFS{mem: mem, free: 1 << 40, total: 1 << 40, handles: map[*memFile]bool{}, truncated: map[string]bool{}}
	m.SetHoleAlignment(holeAlignment)
	return m
}

// CrashClone returns a copy as a crash at this moment may leave it. The original does not change.
func (m *MemFS) CrashClone(cfg vfs.CrashCloneCfg) *MemFS {
	m.linking.Lock()
	defer m.linking.Unlock()
	return wrapMem(m.mem.CrashClone(cfg), m.holeAlignment.Load())
}

// Crash is CrashClone where each block and directory entry that was not synced survives with a probability of kept percent.
func (m *MemFS) Crash(kept int, rng *rand.Rand) *MemFS {
	return m.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: kept, RNG: rng})
}

// SetUsage sets what Usage returns.
func (m *MemFS) SetUsage(free, total uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.free, m.total = free, total
}

// VFS is as FS says.
func (m *MemFS) VFS() vfs.FS { return memVFS{m.mem, m} }

// Create is as FS says.
func (m *MemFS) Create(name string) (File, error) {
	if _, err := m.mem.Stat(name); err == nil {
		return nil, &os.PathError{Op: "create", Path: name, Err: os.ErrExist}
	}
	f, err := m.mem.Create(name, vfs.WriteCategoryUnspecified)
	return m.wrap(name, f, err)
}

// OpenReadWrite is as FS says.
func (m *MemFS) OpenReadWrite(name string) (File, error) {
	if _, err := m.mem.Stat(name); err != nil {
		return nil, err
	}
	f, err := m.mem.OpenReadWrite(name, vfs.WriteCategoryUnspecified)
	return m.wrap(name, f, err)
}

// OpenDirect implements FS.
func (m *MemFS) OpenDirect(name string) (File, error) { return m.OpenReadWrite(name) }

// Open is as FS says.
func (m *MemFS) Open(name string) (File, error) {
	f, err := m.mem.Open(name)
	return m.wrap(name, f, err)
}

// OpenDisk is as FS says.
func (m *MemFS) OpenDisk(name string) (File, error) { return m.Open(name) }

func (m *MemFS) wrap(name string, f vfs.File, err error) (File, error) {
	if err != nil {
		return nil, err
	}
	file := &memFile{fs: m, name: name, f: f}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.handles[file] = true
	return file, nil
}

// ReadFile is as FS says.
func (m *MemFS) ReadFile(name string) ([]byte, error) {
	f, err := m.mem.Open(name)
	if err != nil {
		return nil, err
	}
	data, err := io.ReadAll(f)
	return data, errors.Join(err, f.Close())
}

// WriteFileAtomic is as FS says.
func (m *MemFS) WriteFileAtomic(name string, data []byte) error {
	tmp := name + ".tmp"
	f, err := m.mem.Create(tmp, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = f.Write(slices.Clone(data))
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := m.mem.Rename(tmp, name); err != nil {
		return err
	}
	return m.SyncDir(filepath.Dir(name))
}

// MkdirAll is as FS says.
func (m *MemFS) MkdirAll(dir string) error { return m.mem.MkdirAll(dir, 0o755) }

// List is as FS says.
func (m *MemFS) List(dir string) ([]string, error) {
	names, err := m.mem.List(dir)
	slices.Sort(names)
	return names, err
}

// Size is as FS says.
func (m *MemFS) Size(name string) (int64, error) {
	info, err := m.mem.Stat(name)
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// Remove is as FS says.
func (m *MemFS) Remove(name string) error { return m.mem.Remove(name) }

// RemoveAll is as FS says.
func (m *MemFS) RemoveAll(name string) error { return m.mem.RemoveAll(name) }

// Rename is as FS says.
func (m *MemFS) Rename(oldName, newName string) error { return m.mem.Rename(oldName, newName) }

// SyncDir is as FS says.
func (m *MemFS) SyncDir(dir string) error {
	d, err := m.mem.OpenDir(dir)
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.truncated, func(name string, _ bool) bool { return filepath.Dir(name) == filepath.Clean(dir) })
	return errors.Join(d.Sync(), d.Close())
}

// Lock is as FS says.
func (m *MemFS) Lock(name string) (io.Closer, error) { return m.mem.Lock(name) }

// LockFcntl is as FS says.
func (m *MemFS) LockFcntl(name string) (io.Closer, error) { return m.Lock(name) }

// Link is as FS says.
func (m *MemFS) Link(oldName, newName string) error { return m.VFS().Link(oldName, newName) }

// Usage is as FS says.
func (m *MemFS) Usage(string) (free, total uint64, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.free, m.total, nil
}

// memFile serialises writes, because vfs.File allows only one writer.
type memFile struct {
	fs   *MemFS
	name string
	mu   sync.RWMutex // also guards f, which Truncate replaces
	f    vfs.File
}

func (f *memFile) Name() string { return f.name }

func (f *memFile) WriteVAt(bufs [][]byte, off int64) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return writeEach(f.f, bufs, off)
}

func (f *memFile) ReadAt(p []byte, off int64) (int, error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.f.ReadAt(p, off)
}

func (f *memFile) SyncData() error {
	if err := f.fs.syncTruncation(f.name); err != nil {
		return err
	}
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.f.SyncData()
}

func (f *memFile) Preallocate(int64, int64) error { return nil }

func (f *memFile) Size() (int64, error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	info, err := f.f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

func (f *memFile) Fd() (uintptr, bool) { return 0, false }

func (f *memFile) DropCache() error { return nil }

func (f *memFile) WriteBack() error { return nil }

func (f *memFile) Close() error {
	f.fs.mu.Lock()
	delete(f.fs.handles, f)
	f.fs.mu.Unlock()
	return f.f.Close()
}

// CacheID implements FS. Any restart may follow a Crash.
func (*MemFS) CacheID(string) string { return "" }
