package log

import (
	"cmp"
	"container/list"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/ring"
	"github.com/streambus/streambus/log/internal/stored"
)

const (
	// Above one in readFilesPerOpenFile of Options.MaxReadFiles, within these bounds, unreferenced files are closed.
	minOpenFiles         = 32
	maxOpenFiles         = 768
	readFilesPerOpenFile = 8
	// maxIdleSearch is how many open files are examined to make room for another.
	maxIdleSearch = 64
)

// file is a WAL file, a sorted file or a linked file. Its descriptor is open while there are references, and is closed some time later.
type file struct {
	id    uint32
	kind  format.FileKind
	path  string
	salt  uint64
	table *fileTable
	// direct is set before the file has readers, if this process writes it with direct I/O (wal_io.go).
	direct *ring.File
	// sortedAt is counters.writtenBytes when this process began to sort records into the file, or 0. It is set as early.
	sortedAt int64

	// refs is 0 while the file is closed. Otherwise it counts the references, and one of the table. It changes from and to 0 only
	// under fileTable.mu, so a reader that raises it from any other value needs no lock.
	refs     atomic.Int32
	used     atomic.Bool // acquired since closeIdle last examined it
	unlinked atomic.Bool // the last reference closes it

	// Guarded by fileTable.mu. A reference allows reading the first three.
	handle           env.File
	spans            spanFile      // wraps handle for readers outside the engine
	ringSpans        spanFile      // replaces spans for data in the ring
	queued           *list.Element // in fileTable.open
	createdByProcess bool          // this process created the file
	listed           bool          // a WAL file may list it

	end int64 // where the last frame ends; set by the writer or the replay when the file is full
	// Sockets may still read the file's bytes without a reference (see recycle.go). lent counts the outstanding loans,
	// and lentForever is set if there was one that is never returned.
	lent        atomic.Int32
	lentForever atomic.Bool
	reads       atomic.Int32 // pins by unreleased Reads
	complete    completeReads
	// suspectUntil is set after a failed read; see read_errors.go.
	suspectUntil monotime.Atomic
	// hasErasures is set once this process erases frames of the file. erased has all their ranges, or is nil; see checkNotErased.
	hasErasures atomic.Bool
	erased      atomic.Pointer[datafile.Ranges]
	// Used by the writer and the syncer.
	dirSynced    bool
	staleEnd     int64 // a recycled file has stale bytes up to this position
	preallocated int64 // when it was created
	staleSince   time.Time
	sequence     uint64
	last         bool // no file follows, because the engine is closed
}

// fileTable tracks all existing files. All kinds share one sequence of numbers.
type fileTable struct {
	fs        env.FS
	dir       string
	directory [16]byte // the data directory's id, which is part of the frames' checksums
	maxOpen   int
	readable  sync.Map // the open files of byID, so that readers of an open file take no lock

	mu        sync.Mutex
	byID      map[uint32]*file
	open      list.List // the files with a descriptor, in the order in which closeIdle examines them
	spares    spares
	leftovers []string // paths that are no longer in the table, and could not be removed

	pinned     atomic.Int32 // files that unreleased Reads keep open
	lists      fileLists
	checker    *readChecker // nil unless an engine runs
	recent     *recentData  // likewise
	background *background  // likewise
}

// maxRetries is how often a lookup is repeated after diskio.ErrUnlinked.
const maxRetries = 10

func fileName(id uint32) string { return format.FileWAL.Name(id) }

func newFileTable(f env.FS, dir string, directory [16]byte) *fileTable {
	return &fileTable{fs: f, dir: dir, directory: directory, byID: map[uint32]*file{}, maxOpen: minOpenFiles}
}

func (t *fileTable) path(kind format.FileKind, id uint32) string {
	if kind == format.FileLinked {
		return filepath.Join(filepath.Dir(t.dir), linkedDir, kind.Name(id))
	}
	return filepath.Join(t.dir, kind.Name(id))
}

// add adds a file to the table.
func (t *fileTable) add(id uint32, kind format.FileKind) *file {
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
	if f, ok := t.readable.Load(id); ok && f.(*file).retain() {
		return f.(*file), nil
	}
	f := t.lookup(id)
	if f == nil {
		return nil, unlinkedError(id)
	}
	return t.openAndRetain(f)
}

func (t *fileTable) lookup(id uint32) *file {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.byID[id]
}

// acquireFor is acquireEntry that also reports a file that is missing or unreadable.
func (t *fileTable) acquireFor(ent *stored.Entry) (*file, error) {
	f, err := t.acquireEntry(ent)
	if err != nil {
		t.reportLoss(ent.File, int64(ent.Pos), int64(ent.Length), err)
		return nil, asStorageError(err)
	}
	return f, nil
}

// acquireEntry is acquire for reading an entry. Its bytes do not change until the reference is released.
func (t *fileTable) acquireEntry(ent *stored.Entry) (*file, error) {
	f, err := t.acquire(ent.File)
	if err != nil {
		return nil, err
	}
	if err := f.checkNotErased(ent); err != nil {
		t.release(f)
		return nil, err
	}
	return f, nil
}

// reportLoss is file.readFailed for callers that have no reference to the file. It ignores errors that indicate no data loss.
func (t *fileTable) reportLoss(id uint32, pos, n int64, err error) {
	if f := t.lookup(id); f != nil && diskio.IsDataLoss(err) {
		f.readFailed(pos, n, err)
	}
}

func unlinkedError(id uint32) error {
	return fmt.Errorf("%w: file %d: %w", ErrCorrupt, id, diskio.ErrUnlinked)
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
		t.setOpen(f, h, 1)
	default:
		f.retain()
	}
	return f, nil
}

// setOpen gives a closed file its descriptor and its first references. The lock is held.
func (t *fileTable) setOpen(f *file, h env.File, refs int32) {
	f.handle = h
	f.spans = spanFile{h, f}
	if f.direct != nil {
		f.handle = &directHandle{h, f.direct}
		f.ringSpans = spanFile{f.handle, f}
	}
	f.refs.Store(1 + refs)
	f.queued = t.open.PushBack(f)
	t.readable.Store(f.id, f)
	t.closeIdle(maxIdleSearch)
}

// retain takes a reference, unless the file is closed.
func (f *file) retain() bool {
	for n := f.refs.Load(); n > 0; n = f.refs.Load() {
		if f.refs.CompareAndSwap(n, n+1) {
			if !f.used.Load() {
				f.used.Store(true)
			}
			return true
		}
	}
	return false
}

// release releases a reference. A file that was unlinked meanwhile is closed with its last reference, so readers can always finish.
func (t *fileTable) release(f *file) {
	if f.refs.Add(-1) != 1 || !f.unlinked.Load() {
		return
	}
	t.mu.Lock()
	last := t.takeHandle(f)
	t.mu.Unlock()
	if last != nil {
		_ = last.Close() // frees the file's blocks, which takes too long for the lock
	}
}

// takeHandle marks a file as closed, and returns the descriptor to close. It returns nil if the file has references, or is
// closed already. The lock is held.
func (t *fileTable) takeHandle(f *file) env.File {
	if !f.refs.CompareAndSwap(1, 0) {
		return nil
	}
	h := f.handle
	f.handle = nil
	f.erased.Store(nil)
	f.complete.free()
	t.open.Remove(f.queued)
	t.readable.CompareAndDelete(f.id, f)
	return h
}

// closeUnused closes a file unless it has references, and reports whether it is closed now. The lock is held.
func (t *fileTable) closeUnused(f *file) bool {
	if h := t.takeHandle(f); h != nil {
		_ = h.Close()
	}
	return f.handle == nil
}

// closeIdle closes files while too many are open, and examines at most limit of them. It spares a file once if that was
// used since its last turn (the clock algorithm). The lock is held.
func (t *fileTable) closeIdle(limit int) {
	for ; limit > 0 && t.open.Len() > t.maxOpen; limit-- {
		if f := t.open.Front().Value.(*file); f.used.Swap(false) || !t.closeUnused(f) {
			t.open.MoveToBack(f.queued)
		}
	}
}

// closeExcess closes the files that stayed open beyond the limit because they had references.
func (t *fileTable) closeExcess() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closeIdle(2 * t.open.Len())
}

// CloseIdleFiles closes the data files that an engine keeps open only for later reads.
func CloseIdleFiles(e *Engine) { e.files.closeAllUnused() }

// closeAllUnused closes every file without a reference, whatever the limit.
func (t *fileTable) closeAllUnused() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for next := t.open.Front(); next != nil; {
		f := next.Value.(*file)
		next = next.Next()
		t.closeUnused(f)
	}
}

// awaitDescriptor reports whether a descriptor was free. Unlike the opens of readers, it waits for one if writes do (env.RetryOpens).
func (t *fileTable) awaitDescriptor() bool {
	dir, err := t.fs.VFS().OpenDir(t.dir)
	return err == nil && dir.Close() == nil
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
	f.unlinked.Store(true) // before the references are counted, so that either this call or release closes the file
	return f, t.closeUnused(f)
}

// removePaths removes files that are not in the table, if they exist. It keeps failed removals for removeLeftovers,
// because those files take space and may contain deleted records.
func (t *fileTable) removePaths(paths ...string) (err error) {
	for _, path := range paths {
		if failed := diskio.IgnoreMissing(t.fs.Remove(path)); failed != nil {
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
func (t *fileTable) forget(id uint32) { t.detach(id) }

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
		f.unlinked.Store(true) // closed by its last reader
		t.closeUnused(f)
	}
}

func (t *fileTable) counts() (open, files int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.open.Len(), len(t.byID)
}

// filePath returns the path of a file.
func (e *Engine) filePath(kind format.FileKind, id uint32) string {
	return e.files.path(kind, id)
}

// listFiles returns the numbers of the files of a kind in dir, in ascending order.
func listFiles(f env.FS, dir string, kind format.FileKind) ([]uint32, error) {
	names, err := f.List(dir)
	if err != nil {
		return nil, err
	}
	var ids []uint32
	for _, name := range names {
		if id, k, ok := format.ParseName(name); ok && k == kind {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, cmp.Compare[uint32])
	return ids, nil
}

// setCreated registers the handle of a WAL file that the writer has just created.
func (t *fileTable) setCreated(f *file, h env.File) {
	t.mu.Lock()
	defer t.mu.Unlock()
	f.createdByProcess = true
	t.setOpen(f, h, 2) // the writer's reference, until the file is sealed, and the syncer's, until it is durable
}
