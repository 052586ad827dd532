package log

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// Replay: startup recovery of the logs from unsealed files.
//
// The index holds everything up to the last sealed WAL file. Replay reads the WAL files after that one and applies their frames in the
// order in which they were written, with the same functions as the writer. If the index was lost, no file is sealed and all files are read.
// The steps, in run:
//
//  1. open makes the files durable and chooses those that belong to the WAL: the newest file with an intact first frame, and the
//     files that this frame lists.
//  2. If the index is rebuilt, three things are read before any frame is applied: which files were about to be unlinked
//     (excludeUnlinking), which sorted files are valid (openSorted), and where the current incarnation of each log begins
//     (findIncarnations). Frames in the files that remain are not enough to decide this in order, because the file that said so may
//     have been unlinked.
//  3. replayFile applies one file after the other, and gives each to the sealer. A rebuild inserts the runs of sorted files between
//     them (insertRuns).
//  4. reportDamage decides whether the damage found on the way is normal after a crash. If it is not, the start fails, unless
//     Options.AcceptCorruption is set (replay_damage.go).
//  5. begin (recover.go) creates a new WAL file. Its first frame says where the WAL ended, so everything after that place is ignored at the
//     next start too.
//
// Where the WAL ends: each frame carries the position up to which the WAL was durable when the frame was written (synced). Let D be the
// largest one in all intact frames.
//   - Damage at D or above is what a crash leaves of writes that were never synced. The WAL ends there.
//   - Damage below D destroyed something durable. That is corruption.
//
// So replay can't stop reading at the first damage: a later frame may prove that the damaged place was durable. It goes on reading to
// find D, but applies nothing more. Accepted corruption is skipped and does not stop the replay. So if run succeeds, only a torn tail
// can have stopped it.

// replay is the state of one replay.
type replay struct {
	e     *Engine
	state engineState // what the index knows of the files
	// rebuild is set if files are missing that were unlinked because nothing in them was live. This happens only if the index was lost.
	rebuild bool

	chain []*scanner       // the files of the WAL that are not sealed, in order; all scanners are suspended
	torn  []*scanner       // files newer than the chain, without an intact first frame
	ends  map[uint32]int64 // where the listed files end

	durable        position // D, as far as frames were read
	end            position // end of the last frame that was applied
	lastSequence   uint64   // of the last frame that was applied
	maxSequence    uint64   // of all intact frames
	damage         []*CorruptionError
	stopped        bool            // damage was found: the frames behind it are read, but not applied
	listed         []fileEnd       // the files that the newest intact file lists
	highestNamed   uint32          // the largest number in listed
	missingChecked uint32          // checkMissingBefore has looked at the files below this number
	unlinking      map[uint32]bool // files that were about to be unlinked; see isUnlinking
	searched       int             // how many files at the end of chain were searched for unlinking
	incarnations   map[tp]uint64   // see incarnations.go
	marked         bool            // see markIncomplete
	sealEach       bool            // seal each file as soon as it was applied

	// See replay_sorted.go.
	sortedIDs []uint32       // the sorted files that exist
	toInsert  []runGroup     // runs that are not in the index yet, in the order in which they are inserted
	toLoad    []unloadedFile // ordered by place
	cleaned   []extent       // of the inserted runs that were compacted by key

	// See replay_holes.go.
	claims map[tp][]extent

	loss acceptedLoss // see replay_damage.go

	// See replay_linked.go.
	table        *linkTable // nil unless the directory was imported
	missingLinks []linkPiece
}

// maxDamage bounds how many damaged places are reported.
const maxDamage = 100

// inChain reports whether a file is in the chain.
func (r *replay) inChain(id uint32) bool {
	_, found := slices.BinarySearchFunc(r.chain, id, func(s *scanner, id uint32) int { return cmp.Compare(s.id, id) })
	return found
}

func (r *replay) run(ids []uint32) error {
	if err := r.open(ids); err != nil {
		return err
	}
	if err := r.checkNeededFiles(ids); err != nil {
		return err
	}
	r.end = at(r.state.sealed, r.state.end)
	if err := r.excludeUnlinking(); err != nil {
		return err
	}
	if err := r.openSorted(); err != nil {
		return err
	}
	if err := r.findIncarnations(); err != nil {
		return err
	}
	if err := r.markIncomplete(); err != nil {
		return err
	}
	if err := r.openLinked(); err != nil {
		return err
	}
	for _, s := range r.chain {
		if err := r.checkMissingBefore(s.id); err != nil {
			return err
		}
		if err := r.insertRuns(s.id); err != nil {
			return err
		}
		if err := r.replayFile(s); err != nil {
			return err
		}
	}
	for _, s := range r.torn {
		if err := r.scanTornFile(s); err != nil {
			return err
		}
	}
	rec := &r.e.recovery
	rec.Clean = len(r.chain)+len(r.torn) == 0
	rec.CutFile, rec.CutPosition = r.end.file(), r.end.off()
	return errors.Join(r.reportDamage(), r.checkMissingLinks())
}

// open opens the files that are not sealed, makes them durable, and chooses those that belong to the WAL.
func (r *replay) open(ids []uint32) error {
	dir := filepath.Join(r.e.dir, walDir)
	var all []*scanner
	for _, id := range ids {
		if id <= r.state.sealed {
			r.addSealed(id)
			continue
		}
		path := filepath.Join(dir, fileName(id))
		if err := r.makeDurable(path); err != nil {
			return err
		}
		s, err := openScanner(r.e.fs.Open, path, r.e.opts.Directory.ID())
		if err != nil {
			return err
		}
		s.suspend()
		if s.first != nil {
			r.listed = s.first.files // only the newest list is needed, and all of them would take quadratic memory
			s.first.files = nil
		}
		all = append(all, s)
		if of := s.header.directory; of != [16]byte{} && of != r.e.opts.Directory.ID() {
			return fmt.Errorf("%s belongs to the data directory with directory.id %s, but this is %s: copy directories as a whole, including %s",
				path, kafkaproto.TopicID(of), kafkaproto.TopicID(r.e.opts.Directory.ID()), metaFile)
		}
	}
	if len(all) > 0 {
		if err := r.e.fs.SyncDir(dir); err != nil {
			return err
		}
	}
	r.chooseFiles(all)
	r.sealEach = len(r.chain) > 4
	return nil
}

func (r *replay) addSealed(id uint32) {
	if info := r.e.seal.catalog.infos[id]; info != nil {
		r.e.files.add(id, fileWAL)
		r.e.files.list(id, uint32(info.end))
	}
}

// makeDurable syncs a file and drops it from the page cache, so that replay reads what is on the disk. After a failed sync the page
// cache may hold data that never reached the disk.
func (r *replay) makeDurable(path string) error {
	h, err := r.e.fs.OpenReadWrite(path)
	if err != nil {
		return err
	}
	if err := h.SyncData(); err != nil {
		return errors.Join(fmt.Errorf("sync recovered WAL file: %w", err), h.Close())
	}
	return errors.Join(h.DropCache(), h.Close())
}

// chooseFiles finds the files that belong to the WAL: the newest one with an intact first frame, and the files that this frame lists.
// Older files that it does not list are void: an earlier recovery cut them off.
//
// Each first frame also names the file before it. Following these names backwards would not work: it ends at the first file whose
// beginning is damaged.
func (r *replay) chooseFiles(all []*scanner) {
	r.ends = map[uint32]int64{}
	var newest *scanner
	for _, s := range all {
		if s.first != nil {
			newest = s
		}
	}
	if newest != nil {
		for _, f := range r.listed {
			r.ends[f.id] = int64(f.end)
			r.highestNamed = max(r.highestNamed, f.id)
		}
	}
	for _, s := range all {
		_, named := r.ends[s.id]
		switch {
		case len(all) == 1 && s.id == r.state.newest && r.state.sealed > 0 && r.e.opts.AcceptCorruption:
			// The index says where the WAL ended before this file, so the frames after a corrupt first one need not be given up.
			r.chain = append(r.chain, s)
		case newest == nil || s.id > newest.id:
			r.torn = append(r.torn, s)
		case named || s == newest:
			r.chain = append(r.chain, s)
		}
	}
	for _, f := range r.listed {
		r.rebuild = r.rebuild || f.id > r.state.sealed && !r.inChain(f.id)
	}
	for _, s := range r.chain {
		if s.first != nil && s.first.prev != 0 {
			prev := s.first.prev.file()
			r.rebuild = r.rebuild || prev > r.state.sealed && !r.inChain(prev)
		}
	}
}

// validEnd is where the valid part of a file of the chain ends. An earlier recovery cut off what is behind it.
func (r *replay) validEnd(s *scanner) int64 {
	if end, declared := r.ends[s.id]; declared && s.id != r.chain[len(r.chain)-1].id {
		return end
	}
	return s.size
}

// excludeUnlinking takes those files out of the chain that were about to be unlinked when the process ended. Only a rebuild of the
// index needs this; otherwise such files are sealed and not in the chain.
//
// Nothing in these files was live. But the sorted file that replaced their records may have been unlinked already, so replaying them
// would bring back records that compaction removed. removeVoid unlinks them later.
func (r *replay) excludeUnlinking() error {
	if r.state.sealed > 0 || r.neverSorted() {
		return nil
	}
	unlinking := map[uint32]bool{}
	if err := r.readAhead(func(_ *frameHeader, c *control) error { noteUnlink(c, unlinking); return nil }); err != nil {
		return err
	}
	r.chain = slices.DeleteFunc(r.chain, func(s *scanner) bool {
		if unlinking[s.id] {
			r.rebuild = true
		}
		return unlinking[s.id]
	})
	r.searched = 0 // it counted files of the old chain
	return nil
}

// noteUnlink adds the file to a set if the record says that a file is about to be unlinked.
func noteUnlink(c *control, into map[uint32]bool) {
	if c.kind == ctlUnlink {
		into[binary.BigEndian.Uint32(c.body)] = true
	}
}

// isUnlinking tells whether a record in the chain says that a file is about to be unlinked. It searches from the newest file back and
// stops when it finds the record, because that is mostly in one of the newest files.
func (r *replay) isUnlinking(id uint32) (bool, error) {
	for !r.unlinking[id] && r.searched < len(r.chain) {
		r.searched++
		s := r.chain[len(r.chain)-r.searched]
		if _, err := r.controls(s, func(_ *frameHeader, c *control) error { noteUnlink(c, r.unlinking); return nil }); err != nil {
			return false, err
		}
	}
	return r.unlinking[id], nil
}

// checkMissingBefore stops the replay if a listed file with a number below before is missing. That need not be corruption: a crash may
// have come before the directory entry of the file was durable. reportDamage decides, when it is known what was durable.
func (r *replay) checkMissingBefore(before uint32) error {
	from, _ := slices.BinarySearchFunc(r.listed, max(r.state.sealed, r.missingChecked)+1, func(f fileEnd, id uint32) int { return cmp.Compare(f.id, id) })
	for _, f := range r.listed[from:] {
		if f.id >= before {
			break
		}
		if r.inChain(f.id) {
			continue
		}
		if unlinking, err := r.isUnlinking(f.id); unlinking || err != nil {
			if err != nil {
				return err
			}
			continue
		}
		if err := r.noteLostPart(at(f.id, 0), errFileGone); err != nil {
			return err
		}
	}
	r.missingChecked = before
	return nil
}

// replayFile applies one file of the chain. If the file is shorter than it should be, its frames still count up to its end, so that
// damage is noted last.
func (r *replay) replayFile(s *scanner) (err error) {
	s, err = s.reopen()
	if err != nil {
		return err
	}
	defer s.close()
	limit := r.validEnd(s)
	short := s.size < limit
	limit = min(limit, s.size)
	if err := r.checkSequence(s); err != nil {
		return err
	}
	r.e.recovery.Files++
	r.e.recovery.Bytes += limit
	r.e.files.add(s.id, fileWAL) // a truncation in it may have to read it
	end, err := r.replayFrames(s, limit)
	if err != nil {
		return err
	}
	if r.endsIn(s.id) {
		err = r.handToSealer(s, end)
	} else {
		r.e.files.forget(s.id)
	}
	if short && err == nil {
		err = r.noteLostPart(at(s.id, s.size), errFileShort)
	}
	return err
}

var (
	errFileShort = errors.New("the file is truncated")
	errSequence  = errors.New("the sequence of frames is broken")
	errGap       = errors.New("offsets are missing before this frame")
)

// checkSequence checks that the file continues with the sequence number at which the file before it ended, unless the end of that file
// was skipped: by this start, or by an earlier one that sealed the file and then ended.
func (r *replay) checkSequence(s *scanner) error {
	if s.first == nil || r.stopped || s.first.prev == 0 || s.first.prev.file() != r.end.file() || s.first.sequence == r.lastSequence {
		return nil
	}
	skipping := r.loss.recorded || r.end.file() == r.state.sealed && r.e.opts.Directory.LostRecords()
	if skipping && r.end < s.first.prev {
		return nil
	}
	return r.noteLostPart(at(s.id, fileHeaderLen), errSequence)
}

// endsIn tells whether the last frame that was applied is in the file. Right after replayFrames this means that the file, or a part of
// it, belongs to the WAL.
func (r *replay) endsIn(id uint32) bool { return r.end.file() == id }

// replayFrames applies the frames of a file up to the first damage. Behind it, it only reads what frames are intact.
func (r *replay) replayFrames(s *scanner, limit int64) (end int64, err error) {
	end = fileHeaderLen
	var before uint64
	for off := int64(fileHeaderLen); off < limit; {
		h, payload, err := s.frame(off)
		if err == nil && before != 0 && h.sequence != before+1 && !r.stopped && len(r.damage) == 0 {
			err = errSequence
		}
		if err != nil {
			if isIO(err) {
				return end, fmt.Errorf("read %s at %d: %w", s.path, off, err)
			}
			cause := err
			next, err := s.resync(off, limit)
			if err == nil {
				err = r.noteBadFrame(s, off, next, cause)
			}
			if err != nil {
				return end, err
			}
			off = next
			before = 0
			continue
		}
		before = h.sequence
		r.durable = max(r.durable, h.synced)
		r.maxSequence = max(r.maxSequence, h.sequence)
		if !r.stopped {
			if err := r.apply(s, &h, payload); err != nil {
				return end, err
			}
		}
		off += h.span()
		if !r.stopped {
			end = min(off, s.size)
			r.end = at(s.id, off)
			r.lastSequence = h.sequence
		}
	}
	return end, nil
}

// apply applies one frame: its control records, or its batches.
//
// A frame claims the offsets from first-gap up to last. gap is how many offsets before its first record belong to no record. If the log
// already has records at claimed offsets, the log was truncated in between. Normally a control record has said so before. In a rebuild
// the file with that record may have been unlinked; then the claim alone removes the truncated records.
func (r *replay) apply(s *scanner, h *frameHeader, payload []byte) error {
	r.e.recovery.Frames++
	if h.kind == frameControl {
		return r.e.applyControls(h, [][]byte{payload}, r)
	}
	if r.ofEarlierIncarnation(h, h.log) {
		r.e.seal.noteSkipped(s.id)
		return nil
	}
	l := r.e.lookup(h.log)
	switch {
	case l == nil && r.loss.lastUnknown != 0 && r.incarnations[h.log] == 0:
		// Its creation may be among the lost frames, and deleteUncreated would delete the intact records.
		r.e.applyCreate(h, h.log)
		l = r.e.lookup(h.log)
	case l == nil:
		l = r.e.addLog(h.log)
	}
	firstAfterLoss := r.loss.noteFrame(h)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.load(); err != nil {
		return err
	}
	l.touch(h.at.file())
	switch claim := h.first - offset(h.gap); {
	case claim < l.start: // the start was inside the first batch, or belonged to an earlier log of the same name
		if err := l.rewindEmpty(claim); err != nil {
			return err
		}
	case claim < l.written:
		r.truncateClaims(l.id, claim)
		if err := l.applyTruncate(claim); err != nil {
			return err
		}
	}
	r.noteClaim(extent{l.id, h.first - offset(h.gap), h.first - 1})
	gap := h.first > l.written && h.gap == 0 && (l.written > 0 || r.loss.recorded)
	var err error
	switch {
	case gap && (r.marked || r.rebuild && !r.loss.recorded):
		// No damage in a rebuild: the frames may have been in files that were unlinked because nothing in them was live. markLostOffsets
		// decides at the end.
	case gap:
		err = r.noteHole(l, h, l.written, h.first-1, errGap)
	case firstAfterLoss && r.loss.mayBeReplaced(l, payload):
		err = r.noteHole(l, h, l.written, h.last, errMayBeReplaced)
	}
	if err != nil {
		return err
	}
	if err := l.publish(h, [][]byte{payload}); err != nil {
		return err
	}
	l.next = l.written
	return nil
}

// noteHole reports offsets as corrupt because of what frame h shows, and makes a hole of them if corruption is accepted. The lock is held.
func (r *replay) noteHole(l *Log, h *frameHeader, first, last offset, cause error) error {
	lost := hole{first: first, last: last, file: h.at.file(), pos: h.at.off()}
	r.remember(&CorruptionError{
		File: r.e.filePath(fileWAL, lost.file), Position: lost.pos, Known: true, Log: l.id, First: first, Last: last, Detail: cause.Error(),
	})
	if !r.e.opts.AcceptCorruption {
		return nil
	}
	l.addHole(lost)
	r.loss.withHoles[l.id] = true
	return r.loss.record()
}

// storeHoles gives the sealer the holes that a file has revealed. It runs after the whole file, whose later frames may have truncated or
// deleted the log: a hole that was stored nevertheless would cover the records that have those offsets now.
func (a *acceptedLoss) storeHoles(file uint32) {
	for id := range a.withHoles {
		l := a.e.lookup(id)
		if l == nil {
			continue
		}
		l.mu.Lock()
		holes := l.rare().holes
		l.mu.Unlock()
		for _, h := range holes {
			if h.file == file {
				a.e.seal.noteHole(file, id, h)
			}
		}
	}
	clear(a.withHoles)
}

func (s *sealer) noteHole(file uint32, id tp, h hole) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.holes[file] = append(s.holes[file], logHole{id, h})
}

// applyEngine applies the control records that belong to no single log.
func (r *replay) applyEngine(c *control) error {
	switch c.kind {
	case ctlUnlink:
		noteUnlink(c, r.unlinking)
	case ctlRoster:
		ids, err := decodeRoster(c.body)
		if err != nil {
			return err
		}
		for _, l := range r.e.all() {
			if !ids[l.id] {
				l.mu.Lock()
				l.touch(r.end.file())
				l.applyDelete()
				l.mu.Unlock()
				r.e.removeLog(l)
			}
		}
	}
	return nil
}

// handToSealer gives the sealer a file that was applied. A long replay seals it at once, so that memory holds the entries of a few
// files at most.
func (r *replay) handToSealer(s *scanner, end int64) error {
	e := r.e
	f, err := e.files.acquire(s.id)
	if err != nil {
		return err
	}
	f.salt, f.dirSynced, f.end, f.sequence = s.salt, true, end, r.lastSequence
	e.files.list(f.id, uint32(end))
	e.flow.addUnsealed(alignUp(end))
	r.loss.storeHoles(f.id)
	e.seal.add(f)
	if r.sealEach && !r.stopped {
		return e.seal.seal(f, nil)
	}
	return nil
}

// reportDamage reports the damage below D as corruption. Damage at D or above is normal after a crash.
func (r *replay) reportDamage() error {
	var corruption []*CorruptionError
	var errs []error
	for _, d := range r.damage {
		if _, kind, _ := parseFileName(filepath.Base(d.File)); kind == fileWAL && r.positionOf(d) >= r.durable {
			continue // only for WAL files: a sorted file is durable before the WAL names it, so damage in it is always corruption
		}
		if r.e.opts.Events.Corruption != nil {
			r.e.opts.Events.Corruption(d)
		}
		corruption = append(corruption, d)
		errs = append(errs, d)
	}
	if r.e.opts.AcceptCorruption {
		r.loss.corruption = corruption
		return nil
	}
	return errors.Join(errs...)
}

func (r *replay) positionOf(d *CorruptionError) position {
	id, _, _ := parseFileName(filepath.Base(d.File))
	return at(id, d.Position)
}

var errFileGone = errors.New("the file is missing")

// checkNeededFiles finds missing or truncated files that the index needs: sealed files with live records, and the newest WAL file. The
// index names the newest one because no other WAL file does yet. It must precede the first seal, which removes missing files from the index.
func (r *replay) checkNeededFiles(ids []uint32) error {
	var errs []error
	report := func(c *CorruptionError) {
		if r.e.opts.Events.Corruption != nil {
			r.e.opts.Events.Corruption(c)
		}
		errs = append(errs, c)
	}
	sizes := map[uint32]int64{} // of the files that are too short
	for _, info := range r.e.seal.catalog.infos {
		if info.live == 0 || info.kind == fileLinked {
			continue
		}
		path := r.e.filePath(info.kind, info.id)
		if !info.among(ids, r.sortedIDs) {
			report(&CorruptionError{File: path, Detail: errFileGone.Error()})
			sizes[info.id] = 0
		} else if size, err := r.e.fs.Size(path); err != nil {
			return err
		} else if size < info.end {
			sizes[info.id] = size
		}
	}
	var newestMissing *CorruptionError
	if newest := r.state.newest; newest > 0 && !slices.Contains(ids, newest) {
		newestMissing = &CorruptionError{File: r.e.filePath(fileWAL, newest), Detail: errFileGone.Error()}
		report(newestMissing)
	}
	cut, err := r.findCutRuns(sizes)
	if err != nil {
		return err
	}
	for _, c := range cut {
		if info := r.e.seal.catalog.infos[c.file]; info.among(ids, r.sortedIDs) && len(errs) < maxDamage {
			report(c.corruption(r.e))
		}
	}
	if !r.e.opts.AcceptCorruption {
		return errors.Join(errs...)
	}
	for _, c := range cut {
		if err := r.loss.accept(c.corruption(r.e)); err != nil {
			return err
		}
	}
	if newestMissing != nil {
		r.loss.skipUnknown(at(r.state.newest, 0))
		if err := r.loss.accept(newestMissing); err != nil {
			return err
		}
	}
	return r.markCutRuns(cut)
}
