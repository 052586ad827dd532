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
//  5. Punch the holes (erase_holes.go), sync the file, and store the result in the index (erasureStats).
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
//     without room for any copy (step.smallHoles).
//
// The listed bytes outside the holes are remnants: small ranges, and the ends of large ones. Only a copy of the file frees their space.
// At the deletion deadline they are overwritten with zeros, which takes a read and a write each, unless a copy is worth its cost. Where
// remnants are many, expired records get a delay (expiry.go), by the end of which their file is usually gone.
//
// Erasure is an optimization. Whatever it leaves is copied (picker.go): small ranges, frames that are partly live, and files on which it fails.

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/env"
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
	s.catalog.setErasure(enabled)
}

func (s *sealer) erases() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.catalog.erasure
}

// erasure is the work on one file.
type erasure struct {
	*job
	info           *fileInfo // when it began
	began          time.Time
	start          uint32 // of the file's deletion deadline; 0: it has none
	due            bool   // the deadline is near
	final          bool   // the same, and no delay applies any more
	smallHoles     bool   // see step.smallHoles
	clearsRemnants bool

	old, found erasedRanges
	logs       map[tp]bool // with frames in found
	partlyLive map[tp]bool // logs with removed batches in a live frame of the file

	result     erasureStats
	incomplete bool // readers have kept some bytes
}

// erase performs a step of erasure. It returns a step that copies the partly live frames which are due.
func (c *rewriter) erase(s *step, background bool) (step, error) {
	j := newJob(c.e, jobErase, background)
	var done []*erasure
	for _, f := range s.files {
		x := c.newErasure(j, f.id)
		if x == nil {
			continue
		}
		x.smallHoles = s.smallHoles
		switch err := x.run(); {
		case err == nil:
			done = append(done, x)
			c.e.meters.reclamation.Advance()
		case c.e.usable() != nil:
			return step{}, c.e.usable()
		case errors.Is(err, errors.ErrUnsupported):
			c.disableErasure(err)
			return step{}, nil
		default:
			c.erasureFailed(x, err)
		}
	}
	if len(done) == 0 {
		return step{}, nil
	}
	err := c.e.seal.runJob(func() error {
		b := c.e.seal.newChange()
		for _, x := range done {
			x.store(b)
		}
		return b.commit()
	})
	if err != nil {
		return step{}, err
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
	s := &c.e.seal
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.catalog.infos[id]
	if f == nil || f.live == 0 {
		return nil
	}
	x.info, x.start = f, s.catalog.deadlineStart(f)
	isDue := func(start uint32) bool { return start != 0 && int64(start) <= seconds(c.purgeBefore()) }
	x.due = isDue(x.start)
	x.final = isDue(s.catalog.limits.deadlineStart(f))
	// After a deletion, or when space is low, the space is freed first, which is much faster. But a file's records expire at many
	// times, and clearing all its remnants again at each deadline would cost more than clearing the new ones at once.
	x.clearsRemnants = x.due || f.hasLargeWrites() && f.onlyExpired() && !c.e.disk.low.Load()
	return x
}

// partlyLiveStep returns a step for the files whose partly live frames are due, and postpones those for whose copy there is no space.
func (c *rewriter) partlyLiveStep(done []*erasure) step {
	rest := step{kind: jobPurge, only: map[uint32]map[tp]bool{}}
	p := c.picker()
	c.e.seal.mu.Lock()
	defer c.e.seal.mu.Unlock()
	for _, x := range done {
		switch f := p.catalog.infos[x.info.id]; {
		case f == nil || !x.final || len(x.partlyLive) == 0:
		case f.live > p.reclaimSpace:
			p.catalog.postpone(f.id, c.e.env.Clock.Now().Add(c.retryDelay()))
		case rest.bytes+f.live <= p.reclaimSpace: // a later step takes the others
			rest.add(f)
			rest.only[f.id] = x.partlyLive
		}
	}
	return rest
}

// erasureFailed decides between trying a file again and leaving it to reclamation.
func (c *rewriter) erasureFailed(x *erasure, err error) {
	mustCopy := errors.Is(err, errCopyInstead)
	busy := errors.Is(err, errFileBusy) || errors.Is(err, diskio.ErrUnlinked)
	if !mustCopy && !busy {
		c.report("erase records in "+x.info.name(), err)
	}
	delay := c.retryDelay()
	if busy {
		delay = min(delay, busyRetryDelay)
	}
	urgent := x.start != 0 && int64(x.start) <= seconds(c.hurryBefore()) || c.e.disk.low.Load() && !busy
	// A copy needs more space than a list. And the copy of a file with another link would neither free space nor remove a record.
	copyHelps := !env.IsNoSpace(err) && !errors.Is(err, env.ErrHardLinked)
	s := &c.e.seal
	s.mu.Lock()
	defer s.mu.Unlock()
	if mustCopy || urgent && copyHelps || diskio.IsDataLoss(err) {
		s.catalog.copyOnly(x.info.id)
	} else {
		s.catalog.postpone(x.info.id, c.e.env.Clock.Now().Add(delay))
	}
}

func (x *erasure) run() (err error) {
	f, err := x.e.files.acquire(x.info.id) // a reference, so that the file is not recycled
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
	if size, err := h.Size(); err != nil || size < x.info.end {
		return cmp.Or[error](err, &CorruptionError{File: f.path, Position: size, Detail: errFileShort.Error()})
	}
	if err := x.findDeadFrames(f); err != nil {
		return err
	}
	return x.eraseFrames(&fileEraser{file: f, handle: h, runner: x.worker, usable: x.e.usable}, block)
}

// eraseFrames performs steps 2 to 5, and sets the result.
func (x *erasure) eraseFrames(w *fileEraser, block int64) error {
	last := x.info.erasure
	all := x.old.union(x.found)
	holes := x.holesIn(all, block)
	if !x.isWorthwhile(holes.bytes() - last.freed) {
		x.clearsRemnants = false
		x.result = last
		x.result.live = x.info.live
		x.result.smallHoles = false
		return nil
	}
	var punched, remnants erasedRanges
	resumes := last.listed == x.old.bytes() // the last erasure was complete, and the index has not been rebuilt since
	if resumes {
		punched = x.old.largeHoles(block)
	}
	switch {
	case x.clearsRemnants && resumes && !last.hasRemnants:
		remnants = x.found.minus(holes)
	case x.clearsRemnants:
		remnants = all.minus(holes)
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
	unpinned := all.minus(pinned)
	holes = x.holesIn(unpinned, block)
	if err := w.apply(holes.minus(punched), w.punch); err != nil {
		return err
	}
	freed := max(holes.minus(w.skipped).bytes(), last.freed)
	if err := w.apply(remnants.minus(pinned), w.clear); err != nil {
		return err
	}
	x.worker.Do(func() { err = w.handle.SyncData() })
	if err != nil {
		return fmt.Errorf("sync %s: %w", w.handle.Name(), err)
	}
	x.incomplete = unpinned.bytes() < all.bytes() || len(w.skipped) > 0
	x.result = erasureStats{live: x.info.live, listed: all.bytes(), hasRemnants: !x.clearsRemnants, smallHoles: x.smallHoles}
	if x.incomplete {
		x.result = last
	}
	x.result.freed = freed
	return nil
}

func (x *erasure) holesIn(ranges erasedRanges, block int64) erasedRanges {
	if x.smallHoles {
		return ranges.wholeBlocks(block)
	}
	return ranges.largeHoles(block)
}

// isWorthwhile reports whether to erase a file in which that frees the given bytes. If most dead bytes would stay, the file is going to be
// copied anyway.
func (x *erasure) isWorthwhile(freed int64) bool {
	return x.due || x.smallHoles || freed > 0 && (2*freed >= x.info.deadBytes() || x.e.disk.low.Load())
}

// prefersCopy reports whether to meet the deadline by copying the file instead of clearing its remnants.
func (x *erasure) prefersCopy(remnants erasedRanges, block int64) bool {
	limit := max(maxCopyPerRemnant*remnants.bytes(), 2*block*int64(len(remnants)))
	return x.final && x.info.live < limit && x.info.live <= x.e.rewrite.picker().reclaimSpace
}

// commitList performs steps 2 and 3.
func (x *erasure) commitList(f *file, all erasedRanges) error {
	if len(x.found) == 0 {
		return nil
	}
	defer x.worker.Resume()
	if err := x.checkpoint(); err != nil {
		return err
	}
	x.e.counts.written[causeErase].Add(env.BlockSize)
	return x.e.files.writeErasureList(f, erasureList{x.info.sequence, all})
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
		inMemory := slices.ContainsFunc(l.unsealed.entries, func(e stored.Entry) bool { return e.File == x.info.id && x.found.contains(int64(e.Pos)) })
		if l.checkpoint <= x.info.sourceWAL {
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
	info := b.info(x.info.id)
	if info == nil {
		return
	}
	x.e.counts.erased.Add(x.result.freed - x.info.erasure.freed)
	info.erasure = x.result
	info.scattered = info.scattered || x.smallHoles
	if x.incomplete {
		return
	}
	var later uint32 // the earliest time of a removal that this erasure has not seen, or 0 if there was none
	b.s.mu.Lock()
	if b.s.catalog.infos[info.id] != x.info {
		later = uint32(seconds(x.began))
	}
	b.s.mu.Unlock()
	if info.unerasedAt != 0 && (x.clearsRemnants || !info.hasLargeWrites()) {
		info.unerasedAt = later
	}
	if !x.clearsRemnants || len(x.partlyLive) > 0 || info.deletedAt == 0 {
		return
	}
	if info.deletedAt = later; later == 0 {
		info.expiredTopics, info.untieredAt = 0, 0
	} else if info.untieredAt != 0 {
		info.untieredAt = later
	}
}
