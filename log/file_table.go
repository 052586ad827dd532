package log

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/log/internal/ring"
)

// maxIdleFiles is the number of open files above which unreferenced ones are closed.
const maxIdleFiles = 32

// file is a WAL file, a sorted file or a linked file. Its descriptor is open while there are references, and is closed some time later.
type file struct {
	id    uint32
	kind  fileKind
	path  string
	salt  uint64
	table *fileTable
	// direct is set before the file has readers, if this process writes it with direct I/O (wal_io.go).
	direct *ring.File

	// Changed under fileTable.mu or its read lock.
	refs     atomic.Int32
	lastUsed atomic.Uint64

	// Guarded by fileTable.mu.
	handle           env.File
	spans            spanFile // wraps handle for readers outside the engine
	ringSpans        spanFile // replaces spans for data in the ring
	unlinked         bool
	createdByProcess bool // this process created the file
	listed           bool // a WAL file may list it

	end int64 // where the last frame ends; set by the writer or the replay when the file is full
	// Sockets may still read the file's bytes without a reference (see recycle.go). lent counts the outstanding loans,
	// and lentForever is set if there was one that is never returned.
	lent        atomic.Int32
	lentForever atomic.Bool
	reads       atomic.Int32 // pins by unreleased Reads
	// suspectUntil is set after a failed read, in nanoseconds since 1970; see read_errors.go.
	suspectUntil atomic.Int64
	// Used by the writer and the syncer.
	dirSynced bool
	staleEnd  int64 // a recycled file has stale bytes up to this position
	sequence  uint64
	last      bool // no file follows, because the engine is closed
}

// fileTable tracks all existing files. All kinds share one sequence of numbers.
type fileTable struct {
	fs        env.FS
	dir       string
	directory [16]byte     // the data directory's id, which is part of the frames' checksums
	mu        sync.RWMutex // readers of open files share it
	byID      map[uint32]*file
	open      map[uint32]*file // those with a descriptor
	tick      atomic.Uint64    // counts references, for file.lastUsed
	spares    spares
	leftovers []string // paths that are no longer in the table, and could not be removed

	pinned     atomic.Int32 // files that unreleased Reads keep open
	lists      fileLists
	checker    *readChecker // nil unless an engine runs
	recent     *recentData  // likewise
	background *background  // likewise
}

// errUnlinked means that a file was unlinked after one of its entries was looked up. Its records are dead, or
// compaction has copied them to another file, so the caller must repeat the lookup.
var errUnlinked = errors.New("the file was removed")

// maxRetries is how often a lookup is repeated after errUnlinked.
const maxRetries = 10

func fileName(id uint32) string { return fileWAL.name(id) }

func (k fileKind) suffix() string {
	return [...]string{fileWAL: ".wal", fileSorted: ".sorted", fileLinked: ".linked"}[k]
}

func (k fileKind) name(id uint32) string { return fmt.Sprintf("%010d%s", id, k.suffix()) }

func parseFileName(name string) (id uint32, kind fileKind, ok bool) {
	for _, kind = range []fileKind{fileWAL, fileSorted} {
		if base, is := strings.CutSuffix(name, kind.suffix()); is && len(base) == 10 {
			n, err := strconv.ParseUint(base, 10, 32)
			return uint32(n), kind, err == nil
		}
	}
	return 0, fileWAL, false
}

func newFileTable(f env.FS, dir string, directory [16]byte) *fileTable {
	return &fileTable{fs: f, dir: dir, directory: directory, byID: map[uint32]*file{}, open: map[uint32]*file{}}
}

func (t *fileTable) path(kind fileKind, id uint32) string {
	if kind == fileLinked {
		return filepath.Join(filepath.Dir(t.dir), linkedDir, kind.name(id))
	}
	return filepath.Join(t.dir, kind.name(id))
}

// add adds a file to the table.
func (t *fileTable) add(id uint32, kind fileKind) *file {
	t.mu.Lock()
	defer t.mu.Unlock()
	f := &file{table: t, id: id, kind: kind, path: t.path(kind, id)}
	if old := t.byID[id]; old != nil {
		t.remove(old)
	}
	t.lists.counts[kind]++
	t.byID[id] = f
	return f
}

// acquire takes a reference to a file, and opens it if it is not open.
func (t *fileTable) acquire(id uint32) (*file, error) {
	t.mu.RLock()
	f := t.byID[id]
	open := f != nil && f.handle != nil
	if open {
		f.retain()
	}
	t.mu.RUnlock()
	switch {
	case open:
		return f, nil
	case f == nil:
		return nil, unlinkedError(id)
	}
	return t.openAndRetain(f)
}

// acquireFor is acquire for reading an entry. It reports a file that is missing or unreadable.
func (t *fileTable) acquireFor(ent *entry) (*file, error) {
	f, err := t.acquire(ent.file)
	if err != nil {
		t.reportLoss(ent.file, int64(ent.pos), int64(ent.length), err)
		return nil, asStorageError(err)
	}
	return f, nil
}

// reportLoss is file.readFailed for callers that have no reference to the file. It ignores errors that indicate no data loss.
func (t *fileTable) reportLoss(id uint32, pos, n int64, err error) {
	t.mu.RLock()
	f := t.byID[id]
	t.mu.RUnlock()
	if f != nil && isDataLoss(err) {
		f.readFailed(pos, n, err)
	}
}

func unlinkedError(id uint32) error {
	return fmt.Errorf("%w: file %d: %w", ErrCorrupt, id, errUnlinked)
}

// openAndRetain opens the file without the lock, so that a slow disk does not block the readers of other files.
func (t *fileTable) openAndRetain(f *file) (*file, error) {
	h, err := t.fs.Open(f.path)
	t.mu.Lock()
	defer t.mu.Unlock()
	removed := t.byID[f.id] != f // and possibly recycled
	if err == nil && (removed || f.handle != nil) {
		_ = h.Close()
	}
	switch {
	case removed:
		return nil, unlinkedError(f.id)
	case err != nil:
		return nil, err
	case f.handle == nil:
		f.setHandle(h)
		t.open[f.id] = f
	}
	f.retain()
	return f, nil
}

// setHandle is called with fileTable.mu held.
func (f *file) setHandle(h env.File) {
	f.handle = h
	f.spans = spanFile{h, f}
	if f.direct != nil {
		f.handle = &directHandle{h, f.direct}
		f.ringSpans = spanFile{f.handle, f}
	}
}

func (f *file) retain() {
	f.refs.Add(1)
	f.lastUsed.Store(f.table.tick.Add(1))
}

// release releases a reference. A file that was unlinked meanwhile is closed with its last reference, so readers can always finish.
func (t *fileTable) release(f *file) {
	t.mu.RLock()
	closes := f.refs.Add(-1) == 0 && (f.unlinked || len(t.open) > maxIdleFiles)
	t.mu.RUnlock()
	if !closes {
		return
	}
	var last env.File
	t.mu.Lock()
	if f.unlinked && f.refs.Load() == 0 {
		last, f.handle = f.handle, nil
		delete(t.open, f.id)
	} else if len(t.open) > maxIdleFiles {
		t.closeIdlest()
	}
	t.mu.Unlock()
	if last != nil {
		_ = last.Close() // frees the file's blocks, which takes too long for the lock
	}
}

func (t *fileTable) close(f *file) {
	if f.handle != nil {
		_ = f.handle.Close()
		f.handle = nil
		delete(t.open, f.id)
	}
}

func (t *fileTable) closeIdlest() {
	var oldest *file
	for _, f := range t.open {
		if f.refs.Load() == 0 && (oldest == nil || f.lastUsed.Load() < oldest.lastUsed.Load()) {
			oldest = f
		}
	}
	if oldest != nil {
		t.close(oldest)
	}
}

// unlink removes the file's name. Its bytes stay until the last reference is released.
func (t *fileTable) unlink(id uint32) error {
	if f, _ := t.detach(id); f != nil {
		return t.removePaths(f.path)
	}
	return nil
}

// detach removes a file from the table, and returns it, or nil if it is not there. unused reports that it has no references.
func (t *fileTable) detach(id uint32) (f *file, unused bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if f = t.byID[id]; f == nil {
		return nil, false
	}
	t.remove(f)
	f.unlinked = true
	if f.refs.Load() > 0 {
		return f, false
	}
	t.close(f)
	return f, true
}

// removePaths removes files that are not in the table, if they exist. It keeps failed removals for removeLeftovers,
// because those files take space and may contain deleted records.
func (t *fileTable) removePaths(paths ...string) (err error) {
	for _, path := range paths {
		if failed := ignoreMissing(t.fs.Remove(path)); failed != nil {
			err = failed
			t.mu.Lock()
			t.leftovers = append(t.leftovers, path)
			t.mu.Unlock()
		}
	}
	return err
}

// removeLeftovers retries the removals that have failed.
func (t *fileTable) removeLeftovers() error {
	t.mu.Lock()
	paths := t.leftovers
	t.leftovers = nil
	t.mu.Unlock()
	return t.removePaths(paths...)
}

// forget removes a file from the table without unlinking it.
func (t *fileTable) forget(id uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if f := t.byID[id]; f != nil {
		t.close(f)
		t.remove(f)
	}
}

func (t *fileTable) ids() []uint32 {
	t.mu.Lock()
	defer t.mu.Unlock()
	ids := make([]uint32, 0, len(t.byID))
	for id := range t.byID {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return ids
}

func (t *fileTable) closeAll() {
	if t.recent != nil {
		t.recent.close()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, f := range t.byID {
		if f.refs.Load() == 0 {
			t.close(f)
		}
		f.unlinked = true // closed by its last reader
	}
}

func (t *fileTable) counts() (open, files int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.open), len(t.byID)
}

// filePath returns the path of a file.
func (e *Engine) filePath(kind fileKind, id uint32) string {
	return e.files.path(kind, id)
}

// listFiles returns the numbers of the files of a kind in dir, in ascending order.
func listFiles(f env.FS, dir string, kind fileKind) ([]uint32, error) {
	names, err := f.List(dir)
	if err != nil {
		return nil, err
	}
	var ids []uint32
	for _, name := range names {
		if id, k, ok := parseFileName(name); ok && k == kind {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, cmp.Compare[uint32])
	return ids, nil
}

// readFull reads len(p) bytes at off. The error is io.ErrUnexpectedEOF if the file is too short, and wraps errReadFailed otherwise.
func readFull(f env.File, p []byte, off int64) error {
	n, err := f.ReadAt(p, off)
	if n == len(p) {
		return nil
	}
	if err == nil || errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return fmt.Errorf("%w: %w", errReadFailed, err)
}
