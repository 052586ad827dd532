package log

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/stored"
)

// Replay: recovering the logs from unsealed WAL files at startup
//
// The index covers everything up to the last sealed WAL file. Replay reads the later WAL files and applies their frames
// in the order in which they were written, with the same functions as the writer (publish.go). If the index was lost, or
// disagrees with the files (index_agreement.go), no file counts as sealed, and the replay of all files rebuilds it. The steps, in run:
//
//  1. open makes the files durable and selects those that belong to the WAL: the newest file with an intact first
//     frame, and the files that this frame lists. They are called the chain.
//  2. If the index is rebuilt, three things are read ahead: which files were about to be unlinked (excludeUnlinking),
//     which sorted files are valid (openSorted), and where the current incarnation of each log begins
//     (findIncarnations). Applying the frames in order would not reveal these in time, because the file with the
//     original record may have been unlinked.
//  3. replayFile applies each file and passes it to the sealer. A rebuild inserts the runs of sorted files between them
//     (insertRuns). Other goroutines read the next files meanwhile (replay_parallel.go).
//  4. reportCorruption decides whether the invalid data found on the way is a torn tail or corruption. Corruption fails
//     the startup, unless Options.AcceptCorruption is set (replay_corruption.go).
//  5. startNewFile (recover.go) creates a new WAL file. Its first frame records where the WAL ended, so later startups
//     also ignore everything after that position. Recovery thus needs to overwrite nothing. It removes the files that the WAL
//     proves to be dead, and sets aside any others that it cannot use (replay_obsolete.go).
//
// Torn tail or corruption
//
// Unsynced writes can reach the disk in any order, so a crash may leave intact frames after an invalid one. Their
// presence alone does not prove corruption. Instead, each frame header carries the position up to which the WAL was
// durable when the frame was written (format.FrameHeader.Synced). Let D be the largest such position in any intact frame,
// or the start of the newest file that the index names.
//
//   - Invalid data at or above D is a torn tail: nothing shows that it was ever synced. The WAL ends there. Intact
//     frames after it are discarded too, because they may depend on the missing ones.
//   - Invalid data below D was durable once, and may have been acknowledged. That is corruption.
//
// For example:
//
//	frame     A     B     C     E
//	position  100   200   300   400
//	synced    100   100   300   300
//
// A sync has covered A and B before C was written, so D is 300. If C is invalid, E still gives D = 300, and the WAL
// ends at 300 without C and E. If B is invalid, C proves that it was durable, and the startup fails. If no append
// follows a sync, the syncer writes an empty frame to carry this proof (syncer.markSynced).
//
// So replay cannot stop reading at the first invalid frame. It resynchronizes to the next intact frame (datafile.Scanner.Resync)
// and keeps reading to find D, but applies nothing more. Accepted corruption is skipped and does not stop the replay.
// So if run succeeds, only a torn tail can have stopped it.

// replay is the state of one replay.
type replay struct {
	e     *Engine
	state stored.EngineState // how far the index covers the WAL
	// rebuild is set if the replay's history is incomplete, because files were unlinked once they had no live records,
	// or because records were erased or moved to sorted files. This happens only if the index was lost. Offset gaps then prove no
	// loss.
	rebuild bool

	chain []*datafile.Scanner // the unsealed files of the WAL, in order; all scanners are suspended
	torn  []*datafile.Scanner // files newer than the chain, without an intact first frame
	ends  map[uint32]int64    // the end of each listed file
	// surveyed has the offsets of the frames that controls needs, by file. controls reads the whole of a file that has none.
	surveyed map[uint32][]uint32

	durable          position // D, according to the frames read so far
	end              position // end of the last frame that was applied
	lastSequence     uint64   // of the last frame that was applied
	maxSequence      uint64   // largest sequence number of any intact frame
	invalid          []*CorruptionError
	stopped          bool             // invalid data was found: later frames are read, but not applied
	listed           []format.FileEnd // the files that the newest intact file lists
	newestIntact     uint32           // that file
	highestListed    uint32           // the largest number in listed
	missingChecked   uint32           // checkMissingBefore has checked the files below this number
	unlinking        map[uint32]bool  // files that were about to be unlinked; see isUnlinking
	searched         int              // number of files at the end of chain that isUnlinking has searched
	incarnations     map[tp]uint64    // see incarnations.go
	hasRebuildMarker bool             // see markIncomplete
	hasRebuildKeys   bool             // see replay_resume.go
	digest           []byte           // see computeDigest
	sealEach         bool             // seal each file as soon as it was applied

	progress replayProgress

	// See replay_sorted.go.
	sortedIDs   []uint32                                 // the sorted files that exist
	toLoad      []pendingFile                            // files that were not reached yet, in order
	loading     *prefetcher[pendingFile, readSortedFile] // toLoad
	toInsert    []pendingFile                            // the other files with further groups, in order
	heldEntries int                                      // in toInsert
	inserted    groupID                                  // the last group that is in the index or in batch
	batch       runBatch
	cleaned     map[tp]stored.Extent            // for each log, a range with all runs that were compacted by key
	derived     map[uint32][]datafile.SortedRun // see replay_table.go; it does not change once files are loaded
	unusable    map[uint32]bool                 // valid files that could not be loaded

	// See replay_holes.go.
	claims        map[tp][]stored.Extent
	corruptFrames map[tp][]stored.Hole

	loss *acceptedLoss // see replay_corruption.go

	// See replay_linked.go.
	table        *linkTable // nil unless the directory was imported
	missingLinks []linkedChunk
}

// maxReportedCorruptions limits the number of corrupt ranges that are reported.
const maxReportedCorruptions = 100

// inChain reports whether a file is in the chain.
func (r *replay) inChain(id uint32) bool {
	_, found := slices.BinarySearchFunc(r.chain, id, func(s *datafile.Scanner, id uint32) int { return cmp.Compare(s.ID, id) })
	return found
}

func (r *replay) run(ids []uint32) error {
	if err := r.prepare(ids); err != nil {
		return err
	}
	if err := r.computeDigest(); err != nil {
		return err
	}
	if err := r.checkResumed(); err != nil {
		return err
	}
	if err := r.markIncomplete(); err != nil {
		return err
	}
	if err := r.openLinked(); err != nil {
		return err
	}
	if err := r.markResumable(); err != nil {
		return err
	}
	if r.hasRebuildMarker {
		r.e.provisional = &provisionalEntries{}
		defer func() { r.e.provisional = nil }()
	}
	r.end = format.At(r.state.Sealed, r.state.End)
	unsealed := r.skipSealed()
	r.loading = prefetch(r.e, r.toLoad, func(f pendingFile) readSortedFile { return r.readSorted(f.listed()) })
	defer r.loading.close()
	verified := prefetch(r.e, unsealed, r.verifyFrames)
	defer verified.close()
	for _, s := range unsealed {
		if err := r.checkMissingBefore(s.ID); err != nil {
			return err
		}
		if err := r.insertRuns(s.ID); err != nil {
			return err
		}
		if err := r.replayFile(s, verified.next()); err != nil {
			return err
		}
		r.countFile()
	}
	for _, s := range r.torn {
		if err := r.scanTornFile(s); err != nil {
			return err
		}
	}
	rec := &r.e.recovery
	rec.Clean = len(r.chain)+len(r.torn) == 0
	rec.CutFile, rec.CutPosition = r.end.File(), r.end.Offset()
	if err := errors.Join(r.reportCorruption(), r.checkMissingLinks()); err != nil {
		return err
	}
	return r.checkProvisional()
}

// prepare performs the first two steps. A resumed rebuild performs them as if no file were sealed (replay_resume.go).
func (r *replay) prepare(ids []uint32) error {
	if r.e.resumed != nil {
		defer func(sealed uint32) { r.state.Sealed = sealed }(r.state.Sealed)
		r.state.Sealed = 0
		r.inserted = *r.e.resumed
		r.rebuild = true
		r.hasRebuildKeys = true
	}
	if err := r.open(ids); err != nil {
		return err
	}
	if err := r.checkNeededFiles(ids); err != nil {
		return err
	}
	r.progress.total = len(r.chain)
	if r.state.Sealed == 0 {
		r.progress.total += len(r.sortedIDs)
	}
	if err := r.excludeUnlinking(); err != nil {
		return err
	}
	if err := r.openSorted(); err != nil {
		return err
	}
	return r.findIncarnations()
}

// open opens the unsealed files, makes them durable, and selects those that belong to the WAL.
func (r *replay) open(ids []uint32) error {
	dir := filepath.Join(r.e.dir, walDir)
	var all []*datafile.Scanner
	for _, id := range ids {
		if id <= r.state.Sealed {
			r.addSealed(id)
			continue
		}
		if err := r.progress.interrupted(); err != nil {
			return err
		}
		path := filepath.Join(dir, fileName(id))
		if err := r.makeDurable(path); err != nil {
			return err
		}
		s, err := datafile.Open(r.e.openForRecovery, path, r.e.opts.Directory.ID())
		if err != nil {
			return err
		}
		s.Suspend()
		if s.First != nil {
			r.listed = s.First.Files // only the newest list is needed, and all of them would take quadratic memory
			s.First.Files = nil
		}
		all = append(all, s)
		if dirID := s.Header.Directory; dirID != [16]byte{} && dirID != r.e.opts.Directory.ID() {
			return fmt.Errorf("%s belongs to the data directory with directory.id %s, but this is %s: copy directories as a whole, including %s",
				path, kafkaproto.TopicID(dirID), kafkaproto.TopicID(r.e.opts.Directory.ID()), metaFile)
		}
	}
	if len(all) > 0 {
		if err := r.e.fs.SyncDir(dir); err != nil {
			return err
		}
	}
	if err := r.chooseFiles(all); err != nil {
		return err
	}
	r.sealEach = len(r.chain) > 4
	return nil
}

func (r *replay) addSealed(id uint32) {
	if info := r.e.seal.catalog.Infos[id]; info != nil {
		r.e.files.add(id, format.FileWAL)
		r.e.files.list(id, uint32(info.End))
	}
}

// makeDurable syncs a file and drops it from the page cache, so that replay reads the contents of the disk. After a
// failed sync, the page cache may hold data that never reached the disk.
func (r *replay) makeDurable(path string) error {
	h, err := r.e.fs.OpenReadWrite(path)
	if errors.Is(err, env.ErrHardLinked) {
		h, err = r.e.fs.Open(path)
	}
	if err != nil {
		return err
	}
	if err := h.SyncData(); err != nil {
		return errors.Join(fmt.Errorf("sync recovered WAL file: %w", err), h.Close())
	}
	return errors.Join(h.DropCache(), h.Close())
}

// chooseFiles selects the files that belong to the WAL: the newest one with an intact first frame, and the files that
// this frame lists. Older files that it does not list are obsolete, because an earlier recovery has discarded them.
// Newer files are torn.
//
// Each first frame also names the preceding file. Following those links backwards would not work, because it would end
// at the first file whose own first frame is corrupt.
func (r *replay) chooseFiles(all []*datafile.Scanner) error {
	r.ends = map[uint32]int64{}
	var newest *datafile.Scanner
	for _, s := range all {
		if s.First != nil {
			newest = s
		}
	}
	if newest != nil {
		r.newestIntact = newest.ID
		for _, f := range r.listed {
			r.ends[f.ID] = int64(f.End)
			r.highestListed = max(r.highestListed, f.ID)
		}
	}
	for _, s := range all {
		_, named := r.ends[s.ID]
		switch {
		case newest == nil || s.ID > newest.ID:
			if err := r.addTorn(s); err != nil {
				return err
			}
		case named || s == newest:
			r.chain = append(r.chain, s)
		}
	}
	for _, f := range r.listed {
		r.rebuild = r.rebuild || f.ID > r.state.Sealed && !r.inChain(f.ID)
	}
	for _, s := range r.chain {
		r.rebuild = r.rebuild || s.HasErasures
		if s.First != nil && s.First.Prev != 0 {
			prev := s.First.Prev.File()
			r.rebuild = r.rebuild || prev > r.state.Sealed && !r.inChain(prev)
		}
	}
	return nil
}

// addTorn adds a file that has no intact first frame, and is newer than all that have one. If it is known to have been durable, that frame is
// corrupt. With accepted corruption only the frame is given up, and the file continues the chain.
func (r *replay) addTorn(s *datafile.Scanner) error {
	durable, err := r.shouldSkipIn(s)
	if durable && len(r.torn) == 0 {
		r.chain = append(r.chain, s)
	} else {
		r.torn = append(r.torn, s)
	}
	return err
}

// validEnd returns where the valid part of a file of the chain ends. Any later bytes were discarded by an earlier
// recovery, or come from a failed write. The newest file has no recorded end.
func (r *replay) validEnd(s *datafile.Scanner) int64 {
	if end, declared := r.ends[s.ID]; declared && s.ID != r.chain[len(r.chain)-1].ID {
		return end
	}
	return s.Size
}

// excludeUnlinking removes the files from the chain that were about to be unlinked when the process ended. Only an
// index rebuild needs this; otherwise such files are sealed and not in the chain.
//
// These files had no live records. But the sorted file that replaced their records may have been unlinked already, so
// replaying them could restore records that compaction has removed. startNewFile unlinks them later.
func (r *replay) excludeUnlinking() error {
	if r.state.Sealed > 0 || r.neverSorted() {
		return nil
	}
	if err := r.survey(); err != nil {
		return err
	}
	unlinking := map[uint32]bool{}
	if err := r.readAhead(func(_ *format.FrameHeader, c *format.Control) error { noteUnlink(c, unlinking); return nil }); err != nil {
		return err
	}
	r.chain = slices.DeleteFunc(r.chain, func(s *datafile.Scanner) bool {
		if unlinking[s.ID] {
			r.rebuild = true
		}
		return unlinking[s.ID]
	})
	r.searched = 0 // it counted files of the old chain
	return nil
}

// noteUnlink adds the file of an unlink record to a set, and ignores other records.
func noteUnlink(c *format.Control, into map[uint32]bool) {
	if c.Kind == format.CtlUnlink {
		into[c.Unlinked()] = true
	}
}

// isUnlinking reports whether the chain has an unlink record for a file. It searches backwards and stops at the first
// match, because that record is usually in one of the newest files.
func (r *replay) isUnlinking(id uint32) (bool, error) {
	for !r.unlinking[id] && r.searched < len(r.chain) {
		r.searched++
		s := r.chain[len(r.chain)-r.searched]
		if _, err := r.controls(s, func(_ *format.FrameHeader, c *format.Control) error { noteUnlink(c, r.unlinking); return nil }); err != nil {
			return false, err
		}
	}
	return r.unlinking[id], nil
}

// checkMissingBefore stops the replay if a listed file with a number below before is missing and has no unlink record.
// That need not be corruption, because a crash may have occurred before the file's directory entry was durable.
// reportCorruption decides once D is known.
func (r *replay) checkMissingBefore(before uint32) error {
	from, _ := slices.BinarySearchFunc(r.listed, max(r.state.Sealed, r.missingChecked)+1, func(f format.FileEnd, id uint32) int { return cmp.Compare(f.ID, id) })
	for _, f := range r.listed[from:] {
		if f.ID >= before {
			break
		}
		if r.inChain(f.ID) {
			continue
		}
		if unlinking, err := r.isUnlinking(f.ID); unlinking || err != nil {
			if err != nil {
				return err
			}
			continue
		}
		if err := r.noteMissingFrames(format.At(f.ID, 0), errFileGone); err != nil {
			return err
		}
	}
	r.missingChecked = before
	return nil
}

// replayFile applies one file of the chain. If the file is shorter than its recorded end, the frames that it still has
// are valid, so the missing part is recorded only after they are applied.
func (r *replay) replayFile(s *datafile.Scanner, verified []verifiedFrame) (err error) {
	s, err = s.Reopen()
	if err != nil {
		return err
	}
	defer s.Close()
	limit := r.validEnd(s)
	short := s.Size < limit
	limit = min(limit, s.Size)
	if err := r.checkSequence(s); err != nil {
		return err
	}
	r.e.recovery.Files++
	r.e.recovery.Bytes += limit
	r.e.files.add(s.ID, format.FileWAL) // applying a truncation may have to read this file
	end, err := r.replayFrames(s, verified, limit)
	if err != nil {
		return err
	}
	if r.endsIn(s.ID) {
		err = r.handToSealer(s, end)
	} else {
		r.e.files.forget(s.ID)
	}
	if short && err == nil {
		err = r.noteMissingFrames(format.At(s.ID, s.Size), errFileShort)
	}
	return err
}

var (
	errFileShort = errors.New("the file is truncated")
	errSequence  = errors.New("the sequence of frames is broken")
	errGap       = errors.New("offsets are missing before this frame")
)

// checkSequence checks that a file continues with the frame sequence number at which the replay of its predecessor
// ended. A mismatch means that frames are missing between the two.
//
// There is nothing to compare if the file has no intact first frame or no predecessor, if the replay has stopped, or if
// the predecessor is not the file that was applied last. A mismatch is expected if the end of the predecessor was
// skipped as accepted corruption: by this startup, or by an earlier one that sealed the predecessor and then exited.
func (r *replay) checkSequence(s *datafile.Scanner) error {
	if s.First == nil || r.stopped || s.First.Prev == 0 || s.First.Prev.File() != r.end.File() || s.First.Sequence == r.lastSequence {
		return nil
	}
	skipping := r.loss.recorded || r.end.File() == r.state.Sealed && r.e.opts.Directory.LostRecords()
	if skipping && r.end < s.First.Prev {
		return nil
	}
	return r.noteMissingFrames(format.At(s.ID, format.FileHeaderLen), errSequence)
}

// endsIn reports whether the last applied frame is in the file. Right after replayFrames, this means that at least a
// part of the file belongs to the WAL.
func (r *replay) endsIn(id uint32) bool { return r.end.File() == id }

// replayFrames applies the frames of a file below limit, and returns the end of the last one that it applied. After
// invalid data it resynchronizes to the next intact frame. If that data stopped the replay, the remaining frames only
// contribute to D and maxSequence. verified holds the first frames, which it need not read again.
func (r *replay) replayFrames(s *datafile.Scanner, verified []verifiedFrame, limit int64) (end int64, err error) {
	end = format.FileHeaderLen
	var prevSequence uint64
	for off := int64(format.FileHeaderLen); off < limit; {
		var h format.FrameHeader
		var payload []byte
		var err error
		if len(verified) > 0 && verified[0].header.At.Offset() == off {
			h, payload, verified = verified[0].header, verified[0].payload, verified[1:]
		} else {
			h, payload, err = s.Frame(off)
		}
		// Sequence numbers are consecutive within a file. There is no predecessor to compare with at the start of the
		// file, after erased frames and after a resynchronization, and the check ends once any invalid data has been found.
		erased := h.Kind == format.FrameErased
		if err == nil && !erased && prevSequence != 0 && h.Sequence != prevSequence+1 && !r.stopped && len(r.invalid) == 0 {
			err = errSequence
		}
		if err != nil {
			if diskio.IsIO(err) {
				return end, fmt.Errorf("read %s at %d: %w", s.Path, off, err)
			}
			cause := err
			next, err := s.Resync(off, limit)
			if err == nil {
				err = r.noteBadFrame(s, off, next, cause)
			}
			if err != nil {
				return end, err
			}
			off = next
			prevSequence = 0
			continue
		}
		if prevSequence = h.Sequence; erased {
			prevSequence = 0
		}
		r.durable = max(r.durable, h.Synced)
		r.maxSequence = max(r.maxSequence, h.Sequence)
		if !r.stopped {
			if err := r.apply(s, &h, payload); err != nil {
				return end, err
			}
		}
		off += h.Span()
		if !r.stopped {
			end = min(off, s.Size)
			r.end = format.At(s.ID, off)
			r.lastSequence = h.Sequence
		}
	}
	return end, nil
}

// apply applies the control records or the batches of one frame.
//
// A data frame claims the offsets from first-gap to last, where gap is the number of unused offsets before its first
// record. The start of the claim is compared with the log:
//
//   - Below the log start offset: the log restarts there (rewindEmpty).
//   - Below the log end offset: the log was truncated in between. Normally a control record has already done that. In a
//     rebuild, the file with that record may have been unlinked, and the claim alone removes the truncated records.
//   - At the log end offset: the usual case.
//   - Above it: frames are missing. Outside a rebuild that is reported as corruption, with the exceptions below.
//
// For example, file 1 has offsets 0-9, file 2 truncates the log to 5, and file 3 has new offsets 5-7. File 2 has no
// live records and is unlinked. A rebuild applies 0-9 and then meets the claim 5-7, which truncates the log to 5 again.
func (r *replay) apply(s *datafile.Scanner, h *format.FrameHeader, payload []byte) error {
	r.e.recovery.Frames++
	if h.Kind == format.FrameControl {
		return r.e.applyControls(h, [][]byte{payload}, r)
	}
	if h.Kind == format.FrameErased {
		r.e.seal.noteOtherFrames(s.ID, h.Span(), nil)
	}
	if h.Kind == format.FrameErased || r.ofEarlierIncarnation(h, h.Log) {
		r.e.seal.noteSkipped(s.ID)
		return nil
	}
	l := r.e.lookup(h.Log)
	switch {
	case l == nil && r.loss.lastUnknown != 0 && r.incarnations[h.Log] == 0:
		// The log's creation record may be among the skipped frames, and no later record creates it. Create it now, or
		// deleteUncreated would delete its intact records.
		r.e.applyCreate(h, h.Log)
		l = r.e.lookup(h.Log)
	case l == nil:
		l = r.e.addLog(h.Log)
	}
	firstAfterLoss := r.loss.noteFrame(h)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.load(); err != nil {
		return err
	}
	l.touch(h.At.File())
	claim := h.First - offset(h.Gap)
	switch {
	case claim < l.start: // the log start offset was inside the first batch, or belonged to an earlier incarnation
		if err := l.rewindEmpty(claim); err != nil {
			return err
		}
	case claim < l.written:
		r.truncateClaims(l.id, claim)
		if err := l.applyTruncate(claim); err != nil {
			return err
		}
	}
	r.noteClaim(stored.Extent{Log: l.id, First: claim, Last: h.First - 1})
	// Offsets count as missing if the claim starts above the log end offset. A frame whose gap exceeded the header field
	// is exempt, because its claim is unknown. So is a log whose end offset is still 0, unless frames have been skipped
	// as corrupt.
	missing := claim > l.written && h.Gap != math.MaxUint32 && (l.written > 0 || r.loss.recorded)
	var err error
	switch {
	case missing && (r.hasRebuildMarker || r.rebuild && !r.loss.recorded):
		// In a rebuild this proves no loss: the frames may have been in files that were unlinked because they had no
		// live records. markLostOffsets decides at the end.
	case missing:
		err = r.noteHole(l, h, l.written, claim-1, errGap)
	case firstAfterLoss && r.loss.mayBeReplaced(l, payload):
		err = r.noteHole(l, h, l.written, h.Last, errMayBeReplaced)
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

// noteHole reports offsets that the frame h shows to be lost, and turns them into a hole if corruption is accepted. The
// lock is held.
func (r *replay) noteHole(l *Log, h *format.FrameHeader, first, last offset, cause error) error {
	lost := stored.Hole{First: first, Last: last, File: h.At.File(), Pos: h.At.Offset()}
	r.noteInvalid(&CorruptionError{
		File: r.e.filePath(format.FileWAL, lost.File), Position: lost.Pos, Known: true, Log: l.id, First: first, Last: last, Detail: cause.Error(),
	})
	if !r.e.opts.AcceptCorruption {
		return nil
	}
	l.addHole(lost)
	r.loss.withHoles[l.id] = true
	return r.loss.record()
}

// storeHoles passes the holes that a file has revealed to the sealer. It runs after the whole file is applied, because
// later frames may have truncated or deleted the log. A hole that was stored regardless would cover the records that
// now have those offsets.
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
			if h.File == file {
				a.e.seal.noteHole(file, id, h)
			}
		}
	}
	clear(a.withHoles)
}

func (s *sealer) noteHole(file uint32, id tp, h stored.Hole) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.holes[file] = append(s.holes[file], logHole{id, h})
}

// applyDirectoryControl applies the control records that belong to no single log.
func (r *replay) applyDirectoryControl(c *format.Control) error {
	switch c.Kind {
	case format.CtlUnlink:
		noteUnlink(c, r.unlinking)
	case format.CtlRoster:
		ids, err := format.DecodeRoster(c.Body)
		if err != nil {
			return err
		}
		for _, l := range r.e.all() {
			if !ids[l.id] {
				l.mu.Lock()
				l.touch(r.end.File())
				l.applyDelete()
				l.mu.Unlock()
				r.e.removeLog(l)
			}
		}
	}
	return nil
}

// handToSealer passes an applied file to the sealer. A long replay seals each file at once, so that memory holds the
// entries of only a few files.
func (r *replay) handToSealer(s *datafile.Scanner, end int64) error {
	e := r.e
	f, err := e.files.acquire(s.ID)
	if err != nil {
		return err
	}
	f.salt, f.dirSynced, f.end, f.sequence = s.Salt, true, end, r.lastSequence
	e.files.list(f.id, uint32(end))
	e.flow.AddUnsealed(format.AlignUp(end))
	r.loss.storeHoles(f.id)
	e.seal.add(f)
	if r.sealEach && !r.stopped {
		return e.seal.seal(f)
	}
	return nil
}

// reportCorruption reports the invalid data below D as corruption, and returns it as an error unless corruption is
// accepted. Invalid data at or above D is a torn tail.
func (r *replay) reportCorruption() error {
	var corruption []*CorruptionError
	var errs []error
	for _, d := range r.invalid {
		if _, kind, _ := format.ParseName(filepath.Base(d.File)); kind == format.FileWAL && positionOf(d) >= r.durable {
			continue // a torn tail; sorted files have none, because they are durable before the WAL names them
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

func positionOf(d *CorruptionError) position {
	id, _, _ := format.ParseName(filepath.Base(d.File))
	return format.At(id, d.Position)
}

var errFileGone = errors.New("the file is missing")

// checkNeededFiles detects missing or truncated files that the index requires: sealed files with live records, and the
// newest WAL file. The index names the newest one because no other WAL file lists it yet. The check must precede the
// first seal, which removes missing files from the index.
func (r *replay) checkNeededFiles(ids []uint32) error {
	var errs []error
	report := func(c *CorruptionError) {
		if r.e.opts.Events.Corruption != nil {
			r.e.opts.Events.Corruption(c)
		}
		errs = append(errs, c)
	}
	sizes := map[uint32]int64{} // of the files that are too short
	for _, info := range r.e.seal.catalog.Infos {
		if info.Live == 0 || info.Kind == format.FileLinked {
			continue
		}
		path := r.e.filePath(info.Kind, info.ID)
		if !info.ExistsIn(ids, r.sortedIDs) {
			report(&CorruptionError{File: path, Detail: errFileGone.Error()})
			sizes[info.ID] = 0
		} else if size, err := r.e.fs.Size(path); err != nil {
			return err
		} else if size < info.End {
			sizes[info.ID] = size
		}
	}
	var newestMissing *CorruptionError
	if newest := r.state.Newest; newest > 0 && !slices.Contains(ids, newest) {
		newestMissing = &CorruptionError{File: r.e.filePath(format.FileWAL, newest), Detail: errFileGone.Error()}
		report(newestMissing)
	}
	incomplete, err := r.findIncompleteRuns(sizes)
	if err != nil {
		return err
	}
	for _, c := range incomplete {
		if info := r.e.seal.catalog.Infos[c.File]; info.ExistsIn(ids, r.sortedIDs) && len(errs) < maxReportedCorruptions {
			report(c.corruption(r.e))
		}
	}
	if !r.e.opts.AcceptCorruption {
		return errors.Join(errs...)
	}
	for _, c := range incomplete {
		if err := r.loss.accept(c.corruption(r.e)); err != nil {
			return err
		}
	}
	if newestMissing != nil {
		r.loss.skipUnknown(format.At(r.state.Newest, 0))
		if err := r.loss.accept(newestMissing); err != nil {
			return err
		}
	}
	return r.markIncompleteRuns(incomplete)
}
