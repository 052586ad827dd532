package log

// Erasure: freeing dead frames in place
//
// Logs share files, so a removal leaves dead frames between live ones. Copying the live ones would cost as much as the whole file.
// Erasure punches holes instead, and reads no live records. For one sealed file, the steps are:
//
//  1. Find the dead frames (erase_plan.go).
//  2. Checkpoint their logs, as before a file is unlinked.
//  3. Add their ranges to the file's erasure list, durably (erase_list.go). That is the commit point.
//  4. Leave out the bytes that a reader or a socket still has (read_pins.go).
//  5. Punch the holes (erase_holes.go), sync the file, and store the result in the index (catalog.ErasureStats).
//
// Invariants:
//
//   - Only dead bytes. A range consists of whole data frames to which neither the index nor a log's memory points, and of sync marks.
//     The index changes only with durable records and never regains an entry, so no crash revives such a frame. Control frames and a
//     sorted file's table stay.
//   - The list alone says what is erased. Readers skip a listed range whatever it contains, so a crash may interrupt step 5 anywhere.
//     Zeros or holes outside the list are corruption, and so is an index entry within it.
//   - Lost records are never listed. A range has only frames that were intact when they entered the frame map. A file is not erased if it is
//     truncated, if its list is invalid, or while one of the affected logs has a hole.
//   - A rebuild needs no erased frame. To the replay they are like the frames of an unlinked file, and the same rule covers them: the log
//     is deleted, or has a durable checkpoint in a later WAL file.
//   - A list only grows, and is removed after its file, durably in that order.
//   - Bytes never change under a reader. Step 4 publishes the list, which makes later lookups of a listed entry fail and be repeated. It
//     then requires that all earlier references are reads of other bytes, and that the kernel can evict the pages which would change.
//   - Holes are large (minHoleBlocks), so that a write costs the same on an old file system as on a new one. The only exception is a disk
//     without room for any copy (catalog.Step.SmallHoles).
//
// The listed bytes outside the holes are remnants: small ranges, and the ends of large ones. Only a copy of the file frees their space.
// At the deletion deadline they are overwritten with zeros, which takes a read and a write each, unless a copy is worth its cost. Where
// remnants are many, expired records get a delay (expiry.go), by the end of which their file is usually gone.
//
// Erasure is an optimization. Whatever it leaves is copied (catalog.Picker): small ranges, frames that are partly live, and files on which it fails.

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/stored"
)

const (
	// maxCopyPerRemnant is how many live bytes are copied at the deadline, rather than overwrite one byte of remnants, which frees nothing.
	maxCopyPerRemnant = 4
	// busyRetryDelay is the maximum time after which the erasure of a file that was in use is repeated.
	busyRetryDelay = 5 * time.Second
)

var (
	errFileBusy    = errors.New("the file is in use")
	errCopyInstead = errors.New("the file is left to reclamation")
)

// EnableErasure lets the engine free dead records by punching holes in its files. Releases before 0.6.0 would report those as corruption.
// The setting lasts for as long as the directory has such files.
func (e *Engine) EnableErasure() {
	e.rewrite.enableErasure.Do(func() { e.seal.setErasure(true) })
}

func (c *rewriter) disableErasure(reason error) {
	c.e.seal.setErasure(false)
	if report := c.e.opts.Events.ErasureUnsupported; report != nil {
		report(c.e.dir, reason)
	}
}

func (s *sealer) setErasure(enabled bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.catalog.SetErasure(enabled)
}

func (s *sealer) erases() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.catalog.Erasure
}

// erasure is the work on one file.
type erasure struct {
	*job
	info           *catalog.File // when it began
	began          time.Time
	start          uint32 // of the file's deletion deadline; 0: it has none
	due            bool   // the deadline is near
	final          bool   // the same, and no delay applies any more
	smallHoles     bool   // see catalog.Step.SmallHoles
	clearsRemnants bool

	old, found datafile.Ranges
	logs       map[tp]bool // with frames in found
	partlyLive map[tp]bool // logs with removed batches in a live frame of the file

	result     catalog.ErasureStats
	incomplete bool // readers have kept some bytes
}

// erase performs a step of erasure. It returns a step that copies the partly live frames which are due.
func (c *rewriter) erase(s *catalog.Step, background bool) (catalog.Step, error) {
	j := newJob(c.e, catalog.JobErase, background)
	var done []*erasure
	for _, f := range s.Files {
		x := c.newErasure(j, f.ID)
		if x == nil {
			continue
		}
		x.smallHoles = s.SmallHoles
		switch err := x.run(); {
		case err == nil:
			done = append(done, x)
			c.e.meters.reclamation.Advance()
		case c.e.usable() != nil:
			return catalog.Step{}, c.e.usable()
		case errors.Is(err, errors.ErrUnsupported):
			c.disableErasure(err)
			return catalog.Step{}, nil
		default:
			c.erasureFailed(x, err)
		}
	}
	if len(done) == 0 {
		return catalog.Step{}, nil
	}
	err := c.e.seal.runJob(func() error {
		b := c.e.seal.newChange()
		for _, x := range done {
			x.store(b)
		}
		return b.commit()
	})
	if err != nil {
		return catalog.Step{}, err
	}
	for _, x := range done {
		if x.incomplete {
			c.erasureFailed(x, errFileBusy)
		}
	}
	c.e.disk.check()
	return c.partlyLiveStep(done), nil
}

// newErasure returns nil if the file has no live records any more.
func (c *rewriter) newErasure(j *job, id uint32) *erasure {
	x := &erasure{job: j, began: c.e.env.Clock.Now(), logs: map[tp]bool{}, partlyLive: map[tp]bool{}}
	c.e.seal.withCatalog(func(files *catalog.Catalog) {
		x.info = files.Infos[id]
		if x.info != nil {
			x.start = files.DeadlineStart(x.info)
		}
	})
	f := x.info
	if f == nil || f.Live == 0 {
		return nil
	}
	isDue := func(start uint32) bool { return start != 0 && int64(start) <= catalog.Seconds(c.purgeBefore()) }
	x.due = isDue(x.start)
	x.final = isDue(c.e.opts.fileLimits().DeadlineStart(f))
	// After a deletion, or when space is low, the space is freed first, which is much faster. But a file's records expire at many
	// times, and clearing all its remnants again at each deadline would cost more than clearing the new ones at once.
	x.clearsRemnants = x.due || f.HasLargeWrites() && f.OnlyExpired() && !c.e.disk.low.Load()
	return x
}

// partlyLiveStep returns a step for the files whose partly live frames are due, and postpones those for whose copy there is no space.
func (c *rewriter) partlyLiveStep(done []*erasure) catalog.Step {
	rest := catalog.Step{Kind: catalog.JobPurge, Only: map[uint32]map[tp]bool{}}
	p := c.picker()
	c.e.seal.withCatalog(func(files *catalog.Catalog) {
		for _, x := range done {
			switch f := files.Infos[x.info.ID]; {
			case f == nil || !x.final || len(x.partlyLive) == 0:
			case f.Live > p.ReclaimSpace:
				files.Postpone(f.ID, c.e.env.Clock.Now().Add(c.retryDelay()))
			case rest.Bytes+f.Live <= p.ReclaimSpace: // a later step takes the others
				rest.Add(f)
				rest.Only[f.ID] = x.partlyLive
			}
		}
	})
	return rest
}

// erasureFailed decides between trying a file again and leaving it to reclamation.
func (c *rewriter) erasureFailed(x *erasure, err error) {
	mustCopy := errors.Is(err, errCopyInstead)
	busy := errors.Is(err, errFileBusy) || errors.Is(err, diskio.ErrUnlinked)
	if !mustCopy && !busy {
		c.report("erase records in "+x.info.Name(), err)
	}
	delay := c.retryDelay()
	if busy {
		delay = min(delay, busyRetryDelay)
	}
	urgent := x.start != 0 && int64(x.start) <= catalog.Seconds(c.hurryBefore()) || c.e.disk.low.Load() && !busy
	// A copy needs more space than a list. And the copy of a file with another link would neither free space nor remove a record.
	copyHelps := !env.IsNoSpace(err) && !errors.Is(err, env.ErrHardLinked)
	c.e.seal.withCatalog(func(files *catalog.Catalog) {
		if mustCopy || urgent && copyHelps || diskio.IsDataLoss(err) {
			files.CopyOnly(x.info.ID)
		} else {
			files.Postpone(x.info.ID, c.e.env.Clock.Now().Add(delay))
		}
	})
}

func (x *erasure) run() (err error) {
	f, err := x.e.files.acquire(x.info.ID) // a reference, so that the file is not recycled
	if err != nil {
		return err
	}
	defer func() {
		x.e.files.release(f)
		if f.unlinked.Load() {
			err = errors.Join(diskio.ErrUnlinked, x.e.files.removeErasureList(f.path))
		}
	}()
	h, err := x.e.fs.OpenReadWrite(f.path)
	if err != nil {
		return err
	}
	defer func() { _ = h.Close() }() // nothing is left unsynced on success
	block, err := env.SparseOf(h).HoleAlignment()
	if err != nil {
		return err
	}
	if size, err := h.Size(); err != nil || size < x.info.End {
		return cmp.Or[error](err, &CorruptionError{File: f.path, Position: size, Detail: errFileShort.Error()})
	}
	if err := x.findDeadFrames(f); err != nil {
		return err
	}
	return x.eraseFrames(&fileEraser{file: f, handle: h, runner: x.worker, usable: x.e.usable}, block)
}

// eraseFrames performs steps 2 to 5, and sets the result.
func (x *erasure) eraseFrames(w *fileEraser, block int64) error {
	last := x.info.Erasure
	all := x.old.Union(x.found)
	holes := x.holesIn(all, block)
	if !x.isWorthwhile(holes.Bytes() - last.Freed) {
		x.clearsRemnants = false
		x.result = last
		x.result.Live = x.info.Live
		x.result.SmallHoles = false
		return nil
	}
	var punched, remnants datafile.Ranges
	resumes := last.Listed == x.old.Bytes() // the last erasure was complete, and the index has not been rebuilt since
	if resumes {
		punched = largeHoles(x.old, block)
	}
	switch {
	case x.clearsRemnants && resumes && !last.HasRemnants:
		remnants = x.found.Minus(holes)
	case x.clearsRemnants:
		remnants = all.Minus(holes)
	}
	if x.prefersCopy(remnants, block) {
		return errCopyInstead
	}
	if err := x.commitList(w.file, all); err != nil {
		return err
	}
	pinned, err := w.file.excludeReaders(all, 1)
	if err != nil {
		return err
	}
	unpinned := all.Minus(pinned)
	holes = x.holesIn(unpinned, block)
	if err := w.apply(holes.Minus(punched), w.punch); err != nil {
		return err
	}
	freed := max(holes.Minus(w.skipped).Bytes(), last.Freed)
	if err := w.apply(remnants.Minus(pinned), w.clear); err != nil {
		return err
	}
	x.worker.Do(func() { err = w.handle.SyncData() })
	if err != nil {
		return fmt.Errorf("sync %s: %w", w.handle.Name(), err)
	}
	x.incomplete = unpinned.Bytes() < all.Bytes() || len(w.skipped) > 0
	x.result = catalog.ErasureStats{Live: x.info.Live, Listed: all.Bytes(), HasRemnants: !x.clearsRemnants, SmallHoles: x.smallHoles}
	if x.incomplete {
		x.result = last
	}
	x.result.Freed = freed
	return nil
}

func (x *erasure) holesIn(ranges datafile.Ranges, block int64) datafile.Ranges {
	if x.smallHoles {
		return ranges.WholeBlocks(block)
	}
	return largeHoles(ranges, block)
}

// isWorthwhile reports whether to erase a file in which that frees the given bytes. If most dead bytes would stay, the file is going to be
// copied anyway.
func (x *erasure) isWorthwhile(freed int64) bool {
	return x.due || x.smallHoles || freed > 0 && (2*freed >= x.info.DeadBytes() || x.e.disk.low.Load())
}

// prefersCopy reports whether to meet the deadline by copying the file instead of clearing its remnants.
func (x *erasure) prefersCopy(remnants datafile.Ranges, block int64) bool {
	limit := max(maxCopyPerRemnant*remnants.Bytes(), 2*block*int64(len(remnants)))
	return x.final && x.info.Live < limit && x.info.Live <= x.e.rewrite.picker().ReclaimSpace
}

// commitList performs steps 2 and 3.
func (x *erasure) commitList(f *file, all datafile.Ranges) error {
	if len(x.found) == 0 {
		return nil
	}
	defer x.worker.Resume()
	if err := x.checkpoint(); err != nil {
		return err
	}
	x.e.counts.written[causeErase].Add(env.BlockSize)
	return x.e.files.writeErasureList(f, datafile.ErasureList{Sequence: x.info.Sequence, Ranges: all})
}

// checkpoint makes the state of the affected logs independent of their frames in the file.
func (x *erasure) checkpoint() error {
	var outdated []*Log
	for id := range x.logs {
		l := x.e.lookup(id)
		if l == nil {
			continue
		}
		l.mu.Lock()
		hasHoles := slices.ContainsFunc(l.rare().holes, func(h stored.Hole) bool { return h.Last >= l.start })
		inMemory := slices.ContainsFunc(l.unsealed.entries, func(e stored.Entry) bool { return e.File == x.info.ID && x.found.Contains(int64(e.Pos)) })
		if l.checkpoint <= x.info.SourceWAL {
			outdated = append(outdated, l)
		}
		l.mu.Unlock()
		if hasHoles {
			return errCopyInstead
		}
		if inMemory { // see unlinker.referenced
			return errFileBusy
		}
	}
	slices.SortFunc(outdated, func(a, b *Log) int { return a.id.Compare(b.id) })
	if _, err := x.e.writeCheckpoints(outdated); err != nil {
		return err
	}
	// The other logs may have been deleted or checkpointed by a frame that publishedEnd does not cover yet.
	return x.e.sync.wait(position(x.e.sync.writtenEnd.Load()))
}

// store adds the result to a change of the index.
func (x *erasure) store(b *indexChange) {
	info := b.Info(x.info.ID)
	if info == nil {
		return
	}
	x.e.counts.erased.Add(x.result.Freed - x.info.Erasure.Freed)
	info.Erasure = x.result
	info.Scattered = info.Scattered || x.smallHoles
	if x.incomplete || info.DeletedAt < x.info.DeletedAt { // a log was deleted meanwhile, so the file stays due
		return
	}
	var later uint32 // the earliest time of a removal that this erasure has not seen, or 0 if there was none
	if b.s.fileInfo(info.ID) != x.info {
		later = uint32(catalog.Seconds(x.began))
	}
	if info.UnerasedAt != 0 && (x.clearsRemnants || !info.HasLargeWrites()) {
		info.UnerasedAt = later
	}
	if !x.clearsRemnants || len(x.partlyLive) > 0 || info.DeletedAt == 0 {
		return
	}
	if info.DeletedAt = later; later == 0 {
		info.ExpiredTopics, info.UntieredAt = 0, 0
	} else if info.UntieredAt != 0 {
		info.UntieredAt = later
	}
}
