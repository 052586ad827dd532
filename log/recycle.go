package log

import (
	"cmp"
	"errors"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/log/internal/format"
)

// Recycling WAL files
//
// A WAL file without live records is kept as a spare, and a later WAL file is written over it. Its disk blocks already
// exist, and often its pages in memory too. Allocating them for a new file would cost as much as writing the bytes. The
// stale frames in it cannot be mistaken for new ones: a frame header names its file number and position, and the
// checksum is salted with the file number.
//
// Bytes that may still be read must not change. sendfile passes pages by reference, and a receiver on the same machine
// may read them long after the call has returned; even its next request does not prove that it has. Overwriting them
// early could expose records that the client is not authorized to read. So a reader reports when it passes pages to a
// socket (Loan.Lend), and when they are no longer in use (Loan.Return). A file that is still lent is recycled only if the
// kernel can evict all its pages, which it cannot while a socket refers to one.
//
// A file passes through these names, and a crash is safe at each step:
//
//  1. retire renames 7.wal to 7.wal.spare, after its unlink record is durable (unlink.go). Recovery does not replay
//     spares.
//  2. syncRetired syncs the directory. Only then may the contents change, or a power failure could restore the name
//     7.wal with other contents.
//  3. create renames the spare to the next name, 12.wal, and writes a new header. Until that is on the disk, the header names
//     file 7, so recovery treats 12.wal as torn.

const (
	spareSuffix = ".spare"
	// maxSpares is the maximum number of spares, whatever the file size.
	maxSpares = 16
)

type spare struct {
	path  string
	since time.Time // see recycle_tails.go
}

// spares holds the files that are kept for reuse. It is guarded by fileTable.mu.
type spares struct {
	max     int     // maximum number of spares
	needed  int     // a lower limit from the last step of sorting, or 0
	zeroed  int     // spares that the zeroer has added; needed does not discard those, or it would have to replace them
	maxSize int64   // larger files are not kept
	ready   []spare // may be reused; the most recently retired one is last
	renamed []spare // may not be reused yet, because the rename is not durable
	tails   map[uint32]tail
	noSpace bool // the disk has too little free space for spares

	// These need no lock.
	neededAt monotime.Atomic // when producers last needed a spare that the zeroer could provide
	purged   atomic.Bool     // the deletion of a log discards the spares; the zeroer resets it
}

// retire removes a file from the table, and either keeps it as a spare or unlinks it. It is kept only if all of the
// following hold:
//
//   - It is a WAL file that this process created. Sockets of an earlier process may still hold pages of older files.
//   - It has no references, so no read or sync is in progress.
//   - No socket has its pages.
//   - It has no holes and is not oversized, the disk has space for spares, and their limit is not reached.
//   - It is not short, or there is no other spare. Short ones would otherwise take the places of those that a whole file fits into.
func (t *fileTable) retire(id uint32, now time.Time) error {
	since := t.takeTail(id, now)
	f, unused := t.detach(id)
	switch {
	case f == nil:
		return nil
	case f.kind == format.FileLinked:
		return t.removePaths(f.path)
	case !unused:
		return errors.Join(t.removeAroundReads(f), t.removeErasureList(f.path))
	case !t.wantsSpare(f) || f.mayBeLent() && t.evict(f) != nil:
		return errors.Join(t.removeGradually(f.path), t.removeErasureList(f.path))
	}
	name := f.path + spareSuffix
	if t.fs.Rename(f.path, name) != nil {
		return t.removePaths(f.path)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.spares.renamed = append(t.spares.renamed, spare{name, since})
	return nil
}

func (t *fileTable) wantsSpare(f *file) bool {
	if f.kind != format.FileWAL || !f.createdByProcess || f.hasErasures.Load() || f.end > t.spares.maxSize {
		return false
	}
	size, _ := t.fs.Size(f.path) // 0 after an error
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.spares.hasSpace() && (!t.spares.isShort(size) || t.spares.count() == 0)
}

// isShort reports whether a file of that size has ended early, and has lost its tail. It needs no lock.
func (s *spares) isShort(size int64) bool { return size < s.maxSize/4*3 }

// evictBytes is how much of a file leaves the page cache in one piece of background work.
const evictBytes = 4 << 20

// evict drops the frames of a file from the page cache. It fails if a socket may still have one of their pages.
func (t *fileTable) evict(f *file) error {
	h, err := t.fs.OpenReadWrite(f.path)
	if err != nil {
		return err
	}
	defer func() { _ = h.Close() }() // nothing was written
	sparse := env.SparseOf(h)
	_, err = sparse.HoleAlignment() // other file systems may cache pages elsewhere
	for pos := int64(0); pos < f.end && err == nil; pos += evictBytes {
		t.background.removal.Do(func() { err = sparse.Evict(pos, min(evictBytes, f.end-pos)) })
	}
	return err
}

// releaseDead frees the memory of dead files, which may wait long for a checkpoint (unlink_cost.go). It reports whether they would make half
// of the spares. If many more were unlinked together, the excess would be removed, while the writer has to create and zero new files.
func (t *fileTable) releaseDead(ids []uint32) (manySpares bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	full := 0
	for _, id := range ids {
		f := t.byID[id]
		if f == nil || f.kind != format.FileWAL {
			continue
		}
		f.releaseMemory()
		if !t.spares.isShort(f.end) {
			full++
		}
	}
	return t.spares.max > 0 && 2*full >= t.spares.max
}

// limitSpares keeps a backlog of sorting from leaving more spares than the producers need.
func (t *fileTable) limitSpares(needed int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.spares.needed = needed
}

// hasFullSpare reports whether create would take a spare that is not short.
func (t *fileTable) hasFullSpare() bool {
	t.mu.Lock()
	ready := slices.Clone(t.spares.ready)
	t.mu.Unlock()
	if len(ready) == 0 {
		return false
	}
	size, _ := t.fs.Size(ready[len(ready)-1].path) // 0 if create has taken it
	return !t.spares.isShort(size)
}

func (t *fileTable) mayAddSpare() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.spares.hasSpace()
}

// addSpare keeps a file that has never had another name, and reports whether the limits allow that.
func (t *fileTable) addSpare(s spare) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.spares.hasSpace() {
		return false
	}
	t.spares.ready = append(t.spares.ready, s)
	t.spares.zeroed++
	return true
}

func (s *spares) count() int { return len(s.ready) + len(s.renamed) }

func (s *spares) hasSpace() bool {
	return !s.noSpace && s.count() < min(s.max, max(cmp.Or(s.needed, s.max), s.zeroed))
}

// mayBeLent reports whether a socket may have pages of the file.
func (f *file) mayBeLent() bool {
	return !f.createdByProcess || f.lent.Load() > 0 || f.lentForever.Load()
}

// syncRetired makes the spares of earlier calls of retire ready for reuse. It syncs the directory first, or a power
// failure could restore the old name with new contents.
func (t *fileTable) syncRetired() error {
	t.mu.Lock()
	n := len(t.spares.renamed)
	t.mu.Unlock()
	if n == 0 {
		return nil
	}
	if err := t.fs.SyncDir(t.dir); err != nil {
		return err
	}
	t.mu.Lock()
	t.spares.ready = append(t.spares.ready, t.spares.renamed[:n]...)
	t.spares.renamed = slices.Delete(t.spares.renamed, 0, n)
	noSpace := t.spares.noSpace
	t.mu.Unlock()
	if noSpace {
		_, err := t.allowSpares(false)
		return err
	}
	return nil
}

// create creates a WAL file, by reusing a spare if there is one.
func (t *fileTable) create(f *file) (env.File, error) {
	t.mu.Lock()
	var s spare
	if n := len(t.spares.ready); n > 0 {
		s = t.spares.ready[n-1]
		t.spares.ready = t.spares.ready[:n-1]
	}
	t.mu.Unlock()
	if s.path == "" {
		return t.fs.Create(f.path)
	}
	if t.fs.Rename(s.path, f.path) != nil { // for example, the spare was removed from outside
		_ = t.removePaths(s.path) // removeLeftovers reports the error if it persists
		return t.fs.Create(f.path)
	}
	h, err := t.fs.OpenReadWrite(f.path)
	if errors.Is(err, env.ErrHardLinked) {
		if err := t.fs.Remove(f.path); err != nil {
			return nil, err
		}
		return t.fs.Create(f.path)
	}
	if err != nil {
		return nil, err
	}
	if f.staleEnd, err = h.Size(); err != nil {
		return nil, errors.Join(err, h.Close())
	}
	f.staleSince = s.since
	return h, nil
}

// findSpares finds the spares of an earlier process among the names in the directory. It removes those above the limit.
func (t *fileTable) findSpares(names []string, now time.Time) {
	t.mu.Lock()
	for _, name := range names {
		if filepath.Ext(name) != spareSuffix {
			continue
		}
		path := filepath.Join(t.dir, name)
		if len(t.spares.ready) < t.spares.max {
			t.spares.ready = append(t.spares.ready, spare{path, now})
		} else {
			t.leftovers = append(t.leftovers, path)
		}
	}
	t.mu.Unlock()
	_ = t.removeLeftovers() // the unlinker retries, and reports the error
}

// allowSpares sets whether spares may be kept, which depends on the free disk space. If not, it removes those that are
// ready and returns their number.
func (t *fileTable) allowSpares(allowed bool) (removed int, err error) {
	t.mu.Lock()
	t.spares.noSpace = !allowed
	t.mu.Unlock()
	paths := t.takeSpares(func(spare) bool { return !allowed })
	return len(paths), t.removePaths(paths...)
}

// removeSpares removes the spares whose contents are not newer than staleBefore, as background work.
func (t *fileTable) removeSpares(staleBefore time.Time) (err error) {
	for _, path := range t.takeSpares(func(s spare) bool { return !s.since.After(staleBefore) }) {
		err = errors.Join(err, t.removeGradually(path))
	}
	return err
}

// takeSpares returns the paths of the matching spares, which the caller must remove.
func (t *fileTable) takeSpares(matches func(spare) bool) (paths []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.spares.ready {
		if matches(s) {
			paths = append(paths, s.path)
		}
	}
	t.spares.ready = slices.DeleteFunc(t.spares.ready, matches)
	return paths
}

func (t *fileTable) spareCount() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.spares.count()
}

// Loan lists the files whose pages may still be in a socket after the reads were released. Those pages are not overwritten. A Loan must be used
// by one goroutine at a time. The zero value is empty.
type Loan struct{ files []*file }

// maxLent is the maximum number of files in a Loan. Further files count as lent permanently.
const maxLent = 64

// Lend records that the read's bytes may be accessed after its Release, until Return. It must be called before Release.
func (n *Loan) Lend(r *Read) {
	for _, f := range r.files {
		switch {
		case slices.Contains(n.files, f):
		case len(n.files) < maxLent:
			f.lent.Add(1)
			n.files = append(n.files, f)
		default:
			f.lentForever.Store(true)
		}
	}
}

// Return records that the lent bytes are no longer accessed.
func (n *Loan) Return() {
	for _, f := range n.files {
		f.lent.Add(-1)
	}
	clear(n.files)
	n.files = n.files[:0]
}

// Lend is Loan.Lend for a reader that cannot know when the access ends.
func (r *Read) Lend() {
	for _, f := range r.files {
		f.lentForever.Store(true)
	}
}

// paddingToBlock returns how many zeros must follow a frame that ends at pos. In a recycled file, zeros fill the
// remainder of the block, so that the kernel need not read it from the disk, and recovery finds the end of the frames.
func (f *file) paddingToBlock(pos int64) int64 {
	if pos >= f.staleEnd {
		return 0
	}
	return env.BlockSize - pos%env.BlockSize
}
