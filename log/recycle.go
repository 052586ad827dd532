package log

import (
	"errors"
	"path/filepath"
	"slices"

	"github.com/streambus/streambus/internal/env"
)

// Recycling WAL files
//
// A WAL file without live records is not removed, but becomes a spare: the next WAL file is written over it. Its blocks on the disk exist
// already, and often its pages in memory. Allocating them for a new file costs as much as writing the bytes. The old frames in it are
// invalid: a frame's header names its file and its position there, and its checksum depends on the file's number.
//
// Bytes that may still be read must not change. A file is therefore recycled only if this process created it, it has no references, and no
// socket can still hold its pages. sendfile passes pages by reference, and a receiver on the same machine may read them long after the
// call; even its next request does not prove that it has. Overwriting them early could expose records that the client is not authorized to
// read. So the reader reports when it passes pages to a socket (Loan.Lend) and when they are no longer in use (Loan.Return).

const (
	spareSuffix = ".spare"
	// maxSpares is the largest number of spares, whatever the size of a file.
	maxSpares = 16
)

// spares are the paths of the files that will be written again. Guarded by fileTable.mu.
type spares struct {
	max     int      // how many are kept
	maxSize int64    // larger files are not kept
	ready   []string // may be written; the last one was retired last
	renamed []string // may not be written yet: their renaming is not durable
	noRoom  bool     // the disk has no room for spares
}

// retire removes a WAL file from the log. It makes a spare of the file if possible, else it unlinks it.
func (t *fileTable) retire(id uint32) error {
	t.mu.Lock()
	f := t.byID[id]
	keep := f != nil && f.kind == fileWAL && f.begun && f.refs.Load() == 0 && f.lent.Load() == 0 && !f.given.Load() &&
		f.end <= t.spares.maxSize && !t.spares.noRoom && len(t.spares.ready)+len(t.spares.renamed) < t.spares.max
	if !keep {
		t.mu.Unlock()
		return t.unlink(id)
	}
	t.remove(f)
	f.unlinked = true
	t.close(f)
	t.mu.Unlock()
	name := f.path + spareSuffix
	if t.fs.Rename(f.path, name) != nil {
		return t.removePaths(f.path)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.spares.renamed = append(t.spares.renamed, name)
	return nil
}

// syncRetired makes the spares of the last calls of retire ready to be written. That needs a sync of the directory first: else a power cut may
// bring the old name back, with other bytes under it.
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
	noRoom := t.spares.noRoom
	t.mu.Unlock()
	if noRoom {
		_, err := t.allowSpares(false)
		return err
	}
	return nil
}

// create creates a WAL file: from a spare if there is one, else a new file.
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
	if err != nil {
		return nil, err
	}
	if f.stale, err = h.Size(); err != nil {
		return nil, errors.Join(err, h.Close())
	}
	return h, nil
}

// findSpares finds the spares of an earlier process. It removes those above the limit.
func (t *fileTable) findSpares() error {
	names, err := t.fs.List(t.dir)
	if err != nil {
		return err
	}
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
	return nil
}

// allowSpares sets whether spares may be kept, which depends on the disk's free room. If not, it removes those that are ready, and returns how
// many.
func (t *fileTable) allowSpares(room bool) (removed int, err error) {
	t.mu.Lock()
	t.spares.noRoom = !room
	var paths []string
	if !room {
		paths, t.spares.ready = t.spares.ready, nil
	}
	t.mu.Unlock()
	return len(paths), t.removePaths(paths...)
}

func (t *fileTable) spareCount() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.spares.ready) + len(t.spares.renamed)
}

// Loan lists the files whose pages may still be in a socket after the reads were released. Those files are not recycled. A Loan must be used
// by one goroutine at a time. The zero value is empty.
type Loan struct{ files []*file }

// maxLent is how many files a Loan lists. Further files count as lent for ever.
const maxLent = 64

// Lend notes that the read's bytes may be read after its Release, until Return. It must be called before Release.
func (n *Loan) Lend(r *Read) {
	for _, f := range r.files {
		switch {
		case slices.Contains(n.files, f):
		case len(n.files) < maxLent:
			f.lent.Add(1)
			n.files = append(n.files, f)
		default:
			f.given.Store(true)
		}
	}
}

// Return notes that nobody reads the lent bytes any more.
func (n *Loan) Return() {
	for _, f := range n.files {
		f.lent.Add(-1)
	}
	clear(n.files)
	n.files = n.files[:0]
}

// Lend is Loan.Lend for a reader that can't tell when it has finished. The files are never recycled.
func (r *Read) Lend() {
	for _, f := range r.files {
		f.given.Store(true)
	}
}

// toBlock returns how many zeros must follow a frame that ends at pos. In a recycled file the zeros fill the block, so that the kernel need not
// read it from the disk, and recovery finds the end of the frames.
func (f *file) toBlock(pos int64) int64 {
	if pos >= f.stale {
		return 0
	}
	return env.BlockSize - pos%env.BlockSize
}

// trim frees the space behind the last frame of a WAL file that was sealed before it was full: preallocated blocks, and the old contents
// of a recycled file. No reader was ever given those bytes.
func (t *fileTable) trim(f *file) error {
	size, err := t.fs.Size(f.path)
	if err != nil {
		return err
	}
	return env.Truncate(t.fs, f.path, min(size, alignUp(f.end)))
}
