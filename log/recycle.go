package log

import (
	"errors"
	"path/filepath"
	"slices"

	"github.com/streambus/streambus/internal/env"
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
// socket (Loan.Lend), and when they are no longer in use (Loan.Return).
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

// spares holds the paths of the files that are kept for reuse. It is guarded by fileTable.mu.
type spares struct {
	max     int      // maximum number of spares
	maxSize int64    // larger files are not kept
	ready   []string // may be reused; the most recently retired one is last
	renamed []string // may not be reused yet, because the rename is not durable
	noSpace bool     // the disk has too little free space for spares
}

// retire removes a file from the table, and either keeps it as a spare or unlinks it. It is kept only if all of the
// following hold:
//
//   - It is a WAL file that this process created. Sockets of an earlier process may still hold pages of older files.
//   - It has no references, so no read or sync is in progress.
//   - It has no outstanding Loan, and was never lent permanently.
//   - It has no holes and is not oversized, the disk has space for spares, and their limit is not reached.
func (t *fileTable) retire(id uint32) error {
	f, unused := t.detach(id)
	switch {
	case f == nil:
		return nil
	case f.kind == fileLinked:
		return t.removePaths(f.path)
	case !unused:
		return errors.Join(t.removeAroundReads(f), t.removeErasureList(f.path))
	case !t.wantsSpare(f):
		return errors.Join(t.removeGradually(f.path), t.removeErasureList(f.path))
	}
	name := f.path + spareSuffix
	if t.fs.Rename(f.path, name) != nil {
		return t.removePaths(f.path)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.spares.renamed = append(t.spares.renamed, name)
	return nil
}

func (t *fileTable) wantsSpare(f *file) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return f.kind == fileWAL && !f.mayBeLent() && !f.hasErasures.Load() && f.end <= t.spares.maxSize && t.spares.hasSpace()
}

// preferSpare makes create take a spare of at least that size next, and reports whether there is one.
func (t *fileTable) preferSpare(minBytes int64) bool {
	t.mu.Lock()
	ready := slices.Clone(t.spares.ready)
	t.mu.Unlock()
	for _, path := range slices.Backward(ready) {
		if size, _ := t.fs.Size(path); size < minBytes { // create may have taken it
			continue
		}
		t.mu.Lock()
		i := slices.Index(t.spares.ready, path)
		if i >= 0 {
			t.spares.ready = append(slices.Delete(t.spares.ready, i, i+1), path)
		}
		t.mu.Unlock()
		return i >= 0
	}
	return false
}

func (t *fileTable) mayAddSpare() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.spares.hasSpace()
}

// addSpare keeps a file that has never had another name, and reports whether the limits allow that.
func (t *fileTable) addSpare(path string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.spares.hasSpace() {
		return false
	}
	t.spares.ready = append(t.spares.ready, path)
	return true
}

func (s *spares) hasSpace() bool { return !s.noSpace && len(s.ready)+len(s.renamed) < s.max }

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
	spare := ""
	if n := len(t.spares.ready); n > 0 {
		spare = t.spares.ready[n-1]
		t.spares.ready = t.spares.ready[:n-1]
	}
	t.mu.Unlock()
	if spare == "" {
		return t.fs.Create(f.path)
	}
	if t.fs.Rename(spare, f.path) != nil { // for example, the spare was removed from outside
		_ = t.removePaths(spare) // removeLeftovers reports the error if it persists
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
	return h, nil
}

// findSpares finds the spares of an earlier process among the names in the directory. It removes those above the limit.
func (t *fileTable) findSpares(names []string) {
	t.mu.Lock()
	for _, name := range names {
		if filepath.Ext(name) != spareSuffix {
			continue
		}
		path := filepath.Join(t.dir, name)
		if len(t.spares.ready) < t.spares.max {
			t.spares.ready = append(t.spares.ready, path)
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
	paths := t.setSparesAllowed(allowed)
	return len(paths), t.removePaths(paths...)
}

// removeSpares is allowSpares(false) as background work.
func (t *fileTable) removeSpares() (err error) {
	for _, path := range t.setSparesAllowed(false) {
		err = errors.Join(err, t.removeGradually(path))
	}
	return err
}

// setSparesAllowed returns the spares that the caller must remove.
func (t *fileTable) setSparesAllowed(allowed bool) (paths []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.spares.noSpace = !allowed
	if !allowed {
		paths, t.spares.ready = t.spares.ready, nil
	}
	return paths
}

func (t *fileTable) spareCount() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.spares.ready) + len(t.spares.renamed)
}

// Loan lists the files whose pages may still be in a socket after the reads were released. Those files are not recycled. A Loan must be used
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

// Lend is Loan.Lend for a reader that cannot know when the access ends. The files are never recycled.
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
