package log

// The disk of the full-size test: the operating system's file system, with computed data files and a model of a cloud volume.

import (
	"os"
	"path/filepath"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
)

const (
	volumeBytesPerSecond = 125e6
	volumeIOPS           = 3000
	// Adjacent bytes count as one operation up to this size, which is the kernel's default read-ahead.
	volumeOperationBytes = 128 << 10
	inodeBytes           = 256
)

// volumeCounts is the I/O that has reached the volume.
type volumeCounts struct {
	operations, read, written int64
}

// duration returns how long the volume needs.
func (c volumeCounts) duration() time.Duration {
	return time.Duration(max(float64(c.operations)/volumeIOPS, float64(c.read+c.written)/volumeBytesPerSecond) * float64(time.Second))
}

// sizedDisk counts each page once between two calls of reset, as a page cache without a limit would read it. It also counts the inodes of
// data files, but no other metadata.
type sizedDisk struct {
	env.FS
	layout *sizedLayout
	filled bool // the data files have their contents
	// skipPayload makes reads of data files only count.
	skipPayload atomic.Bool
	// throttled makes each operation wait for the volume.
	throttled atomic.Bool

	mu            sync.Mutex
	counts        volumeCounts
	files         map[string]*cachedFile
	open, maxOpen int
	busyUntil     time.Time
}

type cachedFile struct {
	pages       map[int64]uint64 // a bit for each page
	next, begun int64            // the last operation's end and start
}

// reset empties the page cache, and returns the counts and the most descriptors since the last call.
func (d *sizedDisk) reset() (volumeCounts, int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	counts, maxOpen := d.counts, d.maxOpen
	d.counts = volumeCounts{}
	d.files = map[string]*cachedFile{}
	d.maxOpen = d.open
	return counts, maxOpen
}

// access counts a read or a write.
func (d *sizedDisk) access(name string, pos, n int64, write bool) {
	var c volumeCounts
	d.mu.Lock()
	f := d.files[name]
	if f == nil {
		f = &cachedFile{pages: map[int64]uint64{}, next: -1}
		d.files[name] = f
	}
	for page := pos / env.BlockSize; page*env.BlockSize < pos+n; page++ {
		if f.pages[page/64]&(1<<(page%64)) != 0 {
			continue
		}
		f.pages[page/64] |= 1 << (page % 64)
		if page != f.next || (page-f.begun)*env.BlockSize >= volumeOperationBytes {
			f.begun = page
			c.operations++
		}
		f.next = page + 1
		if write {
			c.written += env.BlockSize
		} else {
			c.read += env.BlockSize
		}
	}
	d.mu.Unlock()
	d.charge(c)
}

func (d *sizedDisk) charge(c volumeCounts) {
	d.mu.Lock()
	d.counts = volumeCounts{d.counts.operations + c.operations, d.counts.read + c.read, d.counts.written + c.written}
	var wait time.Duration
	if d.throttled.Load() && c.duration() > 0 {
		wait = max(time.Until(d.busyUntil), 0) + c.duration()
		d.busyUntil = time.Now().Add(wait)
	}
	d.mu.Unlock()
	if wait >= time.Millisecond { // a shorter sleep would take too long; the next operation waits instead
		time.Sleep(wait)
	}
}

func (d *sizedDisk) countOpen(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.open += n
	d.maxOpen = max(d.maxOpen, d.open)
}

// lookUp returns the layout's file with a name, or nil, and counts its inode.
func (d *sizedDisk) lookUp(name string) *sizedFile {
	id, _, ok := format.ParseName(filepath.Base(name))
	files := d.layout.files
	i, found := sort.Find(len(files), func(i int) int { return int(id) - int(files[i].ID) })
	if !ok || !found {
		return nil
	}
	d.access("inodes", int64(i)*inodeBytes, inodeBytes, false)
	return files[i]
}

func (d *sizedDisk) Size(name string) (int64, error) {
	d.lookUp(name)
	return d.FS.Size(name)
}

// Usage reports a disk of 10 TB with 2 TB free.
func (d *sizedDisk) Usage(string) (free, total uint64, err error) { return 2e12, 10e12, nil }

func (d *sizedDisk) Create(name string) (env.File, error)   { return d.wrap(d.FS.Create(name)) }
func (d *sizedDisk) Open(name string) (env.File, error)     { return d.wrap(d.FS.Open(name)) }
func (d *sizedDisk) OpenDisk(name string) (env.File, error) { return d.wrap(d.FS.OpenDisk(name)) }
func (d *sizedDisk) OpenReadWrite(name string) (env.File, error) {
	return d.wrap(d.FS.OpenReadWrite(name))
}

func (d *sizedDisk) wrap(f env.File, err error) (env.File, error) {
	if err != nil {
		return nil, err
	}
	d.countOpen(+1)
	h := &sizedHandle{File: f, Sparse: env.SparseOf(f), d: d}
	if file := d.lookUp(f.Name()); file != nil && !d.filled {
		h.computed = file
	}
	return h, nil
}

type sizedHandle struct {
	env.File
	env.Sparse
	d        *sizedDisk
	computed *sizedFile // nil if the file has its bytes
}

func (h *sizedHandle) ReadAt(p []byte, pos int64) (int, error) {
	if h.computed == nil || pos >= h.computed.End { // a trailer is stored
		n, err := h.File.ReadAt(p, pos)
		h.d.access(h.Name(), pos, int64(n), false)
		return n, err
	}
	n := min(int64(len(p)), h.computed.End-pos)
	h.d.access(h.Name(), pos, n, false)
	if !h.d.skipPayload.Load() {
		h.d.layout.read(p[:n], pos, h.computed)
	}
	if int(n) < len(p) {
		rest, err := h.ReadAt(p[n:], pos+n)
		return int(n) + rest, err
	}
	return int(n), nil
}

// Prefetch implements env.Prefetcher.
func (h *sizedHandle) Prefetch(pos, n int64) {
	h.d.access(h.Name(), pos, n, false)
	env.Prefetch(struct{ env.File }{h}, pos, n)
}

func (h *sizedHandle) Fd() (uintptr, bool) {
	if h.computed != nil {
		return 0, false
	}
	return h.File.Fd()
}

func (h *sizedHandle) WriteVAt(bufs [][]byte, pos int64) (int, error) {
	n, err := h.File.WriteVAt(bufs, pos)
	h.d.access(h.Name(), pos, int64(n), true)
	return n, err
}

func (h *sizedHandle) SyncData() error {
	h.d.charge(volumeCounts{operations: 1})
	return h.File.SyncData()
}

func (h *sizedHandle) Close() error {
	h.d.countOpen(-1)
	return h.File.Close()
}

func (d *sizedDisk) VFS() vfs.FS { return sizedVFS{d.FS.VFS(), d} }

// sizedVFS counts Pebble's I/O.
type sizedVFS struct {
	vfs.FS
	d *sizedDisk
}

func (v sizedVFS) Unwrap() vfs.FS { return v.FS }

func (v sizedVFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := v.FS.Open(name, options...)
	return v.wrap(name, f, err)
}

func (v sizedVFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := v.FS.Create(name, category)
	return v.wrap(name, f, err)
}

func (v sizedVFS) wrap(name string, f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	v.d.countOpen(+1)
	return &sizedIndexFile{File: f, d: v.d, name: name}, nil
}

type sizedIndexFile struct {
	vfs.File
	d    *sizedDisk
	name string
	size int64
}

func (f *sizedIndexFile) ReadAt(p []byte, pos int64) (int, error) {
	n, err := f.File.ReadAt(p, pos)
	f.d.access(f.name, pos, int64(n), false)
	return n, err
}

func (f *sizedIndexFile) Prefetch(pos, n int64) error {
	f.d.access(f.name, pos, n, false)
	return f.File.Prefetch(pos, n)
}

func (f *sizedIndexFile) Write(p []byte) (int, error) {
	n, err := f.File.Write(p)
	f.d.access(f.name, f.size, int64(n), true)
	f.size += int64(n)
	return n, err
}

func (f *sizedIndexFile) Close() error {
	f.d.countOpen(-1)
	return f.File.Close()
}

// evict removes the files of a directory from the real page cache.
func evict(dir string) error {
	return filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return diskio.IgnoreMissing(err)
		}
		f, err := env.NewOSFS().Open(path)
		if err != nil {
			return diskio.IgnoreMissing(err)
		}
		defer f.Close()
		return f.DropCache()
	})
}
