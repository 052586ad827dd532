package index

// Repair of the index while the engine runs
//
// The keys of the index cannot be recomputed for a range. Which copy of a record is live, where a log starts and which transactions were
// aborted follow only from a replay of all files, and a corrupt block may also have held deletions that hide keys in other tables. So the
// repair does not interpret keys. Pebble's tables are immutable, and each gets a parity file (internal/parity), from which its damaged
// pages are restored to their exact bytes:
//
//  1. Shortly after Pebble has written a table, protect verifies its checksums and writes its parity. That includes the tables that an
//     earlier release or a crash has left without one.
//  2. A read or a compaction that meets corruption or a bad sector calls repair, which overwrites the damaged pages in place. Pebble's
//     open descriptors then see them, and the disk remaps the sector. That read fails with pebbledb.ErrRetry, and the next one succeeds.
//  3. The scrubber compares each table on the disk with its parity, and repairs either from the other.
//  4. If the parity is missing or does not suffice, the corruption is final, and needs a rebuild (index_rebuild.go).
//
// A repair needs no record of its own: it writes only pages that are damaged already, so after a crash it is simply repeated. No job can
// act on a damaged block, because Pebble fails every read of it.

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/streambus/streambus/internal/disk/pebbledb"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/iosched"
	"github.com/streambus/streambus/log/internal/parity"
)

const (
	paritySuffix = ".parity"
	// maxProtectedAtClose limits how many bytes of tables a shutdown reads.
	maxProtectedAtClose = 64 << 20
	// maxVerifiedAtStart is the size up to which a startup verifies the tables. A larger index is left to the scrubber, which begins with it.
	maxVerifiedAtStart = 16 << 20
	// With more unreadable pages in one table, it is the disk that has failed. Each may take seconds.
	maxBadPages = 64
)

// Tables maintains the parity of the index's tables, and repairs them. It outlives an index that is dropped and opened again.
type Tables struct {
	fs      env.FS
	dir     string
	written *atomic.Int64
	report  func(operation string, err error)
	onLost  func(cause error)
	db      *pebbledb.Handle // of the index that was opened last
	changed chan struct{}    // Pebble has added or removed a table

	mu       sync.Mutex      // held during a repair, which may run under any lock of the engine or of Pebble
	lost     map[string]bool // paths of the tables that cannot be repaired
	replaced map[string]bool // paths of those that were repaired by a copy
	repaired int
}

// Init prepares for the index of a data directory. written counts the bytes of parity. report receives repairs and retriable errors, and
// onLost the corruption that needs a rebuild. Both may be called with the lock held.
func (t *Tables) Init(fsys env.FS, dir string, written *atomic.Int64, report func(operation string, err error), onLost func(cause error)) {
	t.fs = fsys
	t.dir = filepath.Join(dir, DirName)
	t.written = written
	t.report = report
	t.onLost = onLost
	t.changed = make(chan struct{}, 1)
	t.lost = map[string]bool{}
	t.replaced = map[string]bool{}
}

// Reset forgets the tables of a dropped index, because the new ones have the same names. No index is open.
func (t *Tables) Reset() {
	clear(t.lost)
	clear(t.replaced)
}

// Repairs returns the number of repairs so far.
func (t *Tables) Repairs() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.repaired
}

// Changes receives a value when update has work.
func (t *Tables) Changes() <-chan struct{} { return t.changed }

func (t *Tables) signal() {
	select {
	case t.changed <- struct{}{}:
	default:
	}
}

// Update protects the current tables, and removes the parity of the others. Pebble may reuse the number of a table that is not current yet.
func (t *Tables) Update(w *iosched.Worker, mayWrite func() bool) error {
	tables, err := t.db.Tables()
	if err != nil {
		return err
	}
	missing, err := t.removeObsolete(tables)
	for _, path := range missing {
		if !mayWrite() || t.isLost(path) {
			continue
		}
		_, failed := t.protect(path, w)
		if errors.Is(failed, pebbledb.ErrCorrupt) {
			t.giveUp(path, failed)
		} else if failed != nil {
			err = failed
		}
	}
	return err
}

// Close protects the last tables, after the index was closed. It leaves any errors to the next run.
func (t *Tables) Close() {
	names, err := t.fs.List(t.dir)
	if err != nil {
		return
	}
	missing, _ := t.removeObsolete(slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, pebbledb.TableSuffix) }))
	for read := 0; len(missing) > 0 && read < maxProtectedAtClose; missing = missing[1:] {
		size, _ := t.protect(missing[0], nil)
		read += size
	}
}

// removeObsolete removes the parity files, also unfinished ones, that belong to none of the tables. It returns the paths of the tables
// without one.
func (t *Tables) removeObsolete(tables []string) (missing []string, err error) {
	names, err := t.fs.List(t.dir)
	if err != nil {
		return nil, err
	}
	slices.Sort(tables)
	for _, name := range names {
		_, current := slices.BinarySearch(tables, strings.TrimSuffix(name, paritySuffix))
		if strings.Contains(name, paritySuffix) && !current {
			err = errors.Join(err, diskio.IgnoreMissing(t.fs.Remove(filepath.Join(t.dir, name))))
		}
	}
	for _, table := range tables {
		if _, found := slices.BinarySearch(names, table+paritySuffix); !found {
			missing = append(missing, filepath.Join(t.dir, table))
		}
	}
	return missing, err
}

// protect writes the parity of a table, unless that is corrupt or gone. It returns the table's size. w may be nil.
func (t *Tables) protect(path string, w *iosched.Worker) (size int, err error) {
	table, _, err := t.readTable(t.fs.Open, path, w)
	if err != nil {
		return 0, diskio.IgnoreMissing(err)
	}
	if err := t.db.VerifyTable(table); err != nil {
		return len(table), err
	}
	encoded := parity.Compute(table)
	write := func() { err = t.fs.WriteFileAtomic(path+paritySuffix, encoded) }
	if w != nil {
		w.Do(write)
	} else {
		write()
	}
	t.written.Add(int64(len(encoded)))
	return len(table), err
}

func readWhole(open func(string) (env.File, error), path string, w *iosched.Worker, read func(env.File, []byte) error) ([]byte, error) {
	f, err := open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	if w != nil {
		f = iosched.File{File: f, Runner: w}
	}
	data := make([]byte, size)
	return data, read(f, data)
}

func readParity(open func(string) (env.File, error), table string, w *iosched.Worker) ([]byte, error) {
	return readWhole(open, table+paritySuffix, w, readFromStart)
}

func readFromStart(f env.File, data []byte) error { return diskio.ReadFull(f, data, 0) }

// readTable returns zeros for the pages with bad sectors, which then look like any other damage. If the disk seems to have failed as a
// whole, it returns the error, because that is no evidence against the table.
//
// The search for those pages bypasses the page cache. Cached pages would make an outage look like a few bad sectors, and a buffered read
// can fail for the neighbors of a bad sector too.
func (t *Tables) readTable(open func(string) (env.File, error), path string, w *iosched.Worker) (table []byte, bad int, err error) {
	table, err = readWhole(open, path, w, readFromStart)
	if !pebbledb.IsBadSector(err) {
		return table, 0, err
	}
	table, err = readWhole(t.fs.OpenDisk, path, w, func(f env.File, data []byte) (err error) {
		pages := make([]int, (len(data)+parity.PageBytes-1)/parity.PageBytes)
		for n := range pages {
			pages[n] = n
		}
		for attempt := 0; attempt < 2 && err == nil; attempt++ { // an outage may have ended during the first
			pages, err = readPages(f, data, pages)
		}
		bad = len(pages)
		return err
	})
	return table, bad, err
}

// readPages reads some pages of a table into data. It clears and returns those with bad sectors.
func readPages(f env.File, data []byte, pages []int) (bad []int, _ error) {
	for _, n := range pages {
		page := parity.Page(data, n)
		err := diskio.ReadFull(f, page, int64(n)*parity.PageBytes)
		if err == nil {
			continue
		}
		clear(page)
		bad = append(bad, n)
		if !pebbledb.IsBadSector(err) || len(bad) > maxBadPages || len(bad)*parity.PageBytes >= len(data) {
			return nil, err
		}
	}
	return bad, nil
}

// repair is pebbledb.Owner.Repair.
func (t *Tables) repair(path string, cause error) (retry bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.lost[path] {
		return false
	}
	if t.replaced[path] && pebbledb.IsBadSector(cause) { // Pebble still reads the old file
		t.lost[path] = true
		t.onLost(cause)
		return false
	}
	table, bad, tableErr := t.readTable(t.fs.Open, path, nil)
	if pebbledb.IsBadSector(cause) && (bad == 0 || tableErr != nil) {
		return false // a mere I/O error
	}
	encoded, err := readParity(t.fs.Open, path, nil)
	err = errors.Join(tableErr, err)
	var pages []int
	if err == nil {
		pages, err = parity.Restore(table, encoded)
	}
	if diskio.IsDataLoss(err) || errors.Is(err, parity.ErrInvalid) || errors.Is(err, parity.ErrUnrecoverable) {
		t.lost[path] = true
		if bad > 0 { // which the caller does not report as corruption
			t.onLost(fmt.Errorf("%s: %w", filepath.Base(path), err))
		}
		return false
	}
	if err == nil && len(pages) == 0 {
		return false // an earlier call has restored them, or the table was written that way
	}
	if err == nil {
		err = t.writePages(path, table, pages)
	}
	if err != nil {
		t.report("repair "+path, err)
	}
	return true
}

// writePages writes the restored pages of a table. The lock is held.
func (t *Tables) writePages(path string, table []byte, pages []int) error {
	f, err := t.fs.OpenReadWrite(path)
	switch {
	case errors.Is(err, env.ErrHardLinked): // a copy of the directory must not change; a descriptor that Pebble has open stays corrupt
		err = t.fs.WriteFileAtomic(path, table)
		t.replaced[path] = t.replaced[path] || err == nil
	case err == nil:
		for i := 0; i < len(pages) && err == nil; i++ {
			_, err = f.WriteVAt([][]byte{parity.Page(table, pages[i])}, int64(pages[i])*parity.PageBytes)
		}
		err = errors.Join(err, f.SyncData(), f.Close())
	}
	if err != nil {
		return err
	}
	t.repaired++
	t.report("the index was corrupt and has been repaired: check the disk",
		fmt.Errorf("%w: %s: %d pages from byte %d", format.ErrCorrupt, path, len(pages), pages[0]*parity.PageBytes))
	return nil
}

func (t *Tables) isLost(path string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.lost[path]
}

// giveUp reports a corrupt table that no read has met yet.
func (t *Tables) giveUp(path string, cause error) {
	t.mu.Lock()
	t.lost[path] = true
	t.mu.Unlock()
	t.onLost(fmt.Errorf("%s: %w", filepath.Base(path), cause))
}

// VerifySmall returns ErrLost if the index is small, and has a table that its parity cannot restore. The rebuild is then short, and
// spares the operator a second restart. Read errors are no evidence against a table. maxBytes defines small; 0 is the default.
func (t *Tables) VerifySmall(maxBytes int64) error {
	tables, _ := t.db.Tables()
	total := int64(0)
	for _, name := range tables {
		size, _ := t.fs.Size(filepath.Join(t.dir, name))
		total += size
		if total > cmp.Or(maxBytes, maxVerifiedAtStart) {
			return nil
		}
	}
	for _, name := range tables {
		path := filepath.Join(t.dir, name)
		table, err := readWhole(t.fs.Open, path, nil, readFromStart)
		if err != nil {
			continue
		}
		corrupt := t.db.VerifyTable(table)
		if !errors.Is(corrupt, pebbledb.ErrCorrupt) {
			continue
		}
		encoded, err := readParity(t.fs.Open, path, nil)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			continue
		}
		pages, _ := parity.Restore(table, encoded)
		if len(pages) == 0 {
			return fmt.Errorf("%w: %s: %w", ErrLost, name, corrupt)
		}
	}
	return nil
}

// Scrub checks each table on the disk. It calls pace with the bytes that it has read, and ends if that returns false. It returns the names of
// the tables that it could neither check nor repair.
func (t *Tables) Scrub(w *iosched.Worker, pace func(bytes int64) bool) (failed []string, more bool) {
	tables, err := t.db.Tables()
	if err != nil {
		return nil, false // the engine is closed or has failed
	}
	for _, name := range tables {
		path := filepath.Join(t.dir, name)
		size, err := t.ScrubTable(path, w)
		if diskio.IgnoreMissing(err) != nil {
			t.report("check "+path, err)
			failed = append(failed, name)
		}
		if !pace(int64(size)) {
			return nil, false
		}
	}
	return failed, true
}

// ScrubTable uses Pebble's checksums to decide whether a table or its parity is wrong.
func (t *Tables) ScrubTable(path string, w *iosched.Worker) (size int, err error) {
	table, _, err := t.readTable(t.fs.OpenDisk, path, w)
	if err != nil {
		return 0, err
	}
	corrupt := t.db.VerifyTable(table)
	encoded, err := readParity(t.fs.OpenDisk, path, w)
	if err != nil && !diskio.IsDataLoss(err) {
		return len(table), err
	}
	missing := errors.Is(err, fs.ErrNotExist)
	pages, err := parity.Restore(table, encoded)
	switch {
	case corrupt == nil && (missing || err == nil && len(pages) == 0):
		return len(table), nil
	case corrupt == nil:
		defer t.signal()
		return len(table), t.fs.Remove(path + paritySuffix)
	case len(pages) == 0:
		t.giveUp(path, corrupt)
		return len(table), nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	defer t.db.Repaired()
	return len(table), t.writePages(path, table, pages)
}
