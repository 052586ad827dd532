package log

import (
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/concurrency/ratelimit"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/index"
	"github.com/streambus/streambus/log/internal/iosched"
)

// ScrubOptions are the options of Engine.Scrub.
type ScrubOptions struct {
	BytesPerSecond int64         // must be above 0
	Interval       time.Duration // minimum time between the starts of two passes
	// Deadline, if above 0, raises the rate so that a pass takes no longer. Stats.ScrubLate reports if it does anyway.
	Deadline time.Duration
	// Damaged is called when records of a log are corrupt; from is the first of them. It must not block.
	Damaged func(id tp, from offset)
	// Passed is called at the end of each pass. It must not block. It may be nil.
	Passed func(files int, bytes int64)
}

// scrubChunk is how many bytes are read between two pauses that limit the rate.
const scrubChunk = 256 << 10

// scrubber periodically reads all sealed files from the disk, bypassing the page cache, and verifies every frame.
// Otherwise corruption of rarely read records could stay unnoticed until no other replica has them.
type scrubber struct {
	e      *Engine
	o      ScrubOptions
	worker *iosched.Worker // belongs to run

	began   time.Time // of the current pass
	total   int64     // size of the files at that time
	files   int
	bytes   int64
	unpaced int64 // bytes read since the last pause
}

// Scrub starts a scrubber, which runs until the engine is closed. It may be called once.
func (e *Engine) Scrub(o ScrubOptions) {
	s := &scrubber{e: e, o: o, worker: e.background.unhurried.NewWorker()}
	e.counts.scrubbing.Store(true)
	e.wg.Add(1)
	go func() {
		defer e.wg.Done()
		s.run()
	}()
	if len(e.linked.files) > 0 {
		e.wg.Go(s.watchCorruptLinks)
	}
}

func (s *scrubber) run() {
	for {
		s.began = s.e.env.Clock.Now()
		s.total, s.files, s.bytes = 0, 0, 0
		for _, f := range s.e.seal.sealedFiles(true) {
			s.total += f.End - f.Erasure.Listed
		}
		s.worker.Resume()
		if !s.pass() {
			return
		}
		s.e.counts.scrubLate.Store(s.late())
		if s.o.Passed != nil {
			s.o.Passed(s.files, s.bytes)
		}
		s.e.counts.unscrubbed.Store(0)
		if !s.pause(max(s.o.Interval-s.elapsed(), time.Second)) {
			return
		}
	}
}

func (s *scrubber) elapsed() time.Duration { return s.e.env.Clock.Now().Sub(s.began) }

func (s *scrubber) late() bool { return s.o.Deadline > 0 && s.elapsed() > s.o.Deadline }

// pauseFor returns the pause after reading some bytes. With a deadline it is short enough to read the remaining files by
// three quarters of that. The last quarter, without pauses, is for a disk that is slow or busy.
func (s *scrubber) pauseFor(bytes int64) time.Duration {
	pause := ratelimit.Cost(bytes, s.o.BytesPerSecond)
	if s.o.Deadline <= 0 {
		return pause
	}
	share := float64(bytes) / float64(max(s.total-s.bytes, 0)+bytes)
	return min(pause, time.Duration(share*float64(max(s.o.Deadline/4*3-s.elapsed(), 0))))
}

// pause is wait for the goroutine of the passes.
func (s *scrubber) pause(d time.Duration) bool {
	s.e.meters.scrubber.Pause(d)
	defer s.e.meters.scrubber.Advance()
	return s.wait(d)
}

// wait waits for d. It returns false if the engine is closed or fails meanwhile.
func (s *scrubber) wait(d time.Duration) bool {
	t := s.e.env.Clock.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C():
		return s.e.Failed() == nil
	case <-s.e.maintenance.stop:
		return false
	}
}

// pass reads every sealed file once, starting with the unchecked linked files. It continues at a random file, so that
// all files are eventually read even if the process never runs long enough for a whole pass.
func (s *scrubber) pass() bool {
	read, more := s.firstChecks()
	if !more || !s.indexTables() {
		return false
	}
	infos := slices.DeleteFunc(s.e.seal.sealedFiles(true), func(f catalog.File) bool { return read[f.ID] })
	if n := len(infos); n > 1 {
		first := int(s.e.env.Rand.Uint64() % uint64(n))
		infos = append(slices.Clone(infos[first:]), infos[:first]...)
	}
	for _, info := range infos {
		more, err := s.file(info)
		if more && info.Kind != format.FileLinked && isUnreadable(err) {
			more, err = s.confirmUnreadable(info)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // a file that was unlinked meanwhile has no live records
			s.e.reportRetriable("read "+info.Name()+" again", err)
		}
		if !more {
			return false
		}
	}
	return true
}

func (s *scrubber) indexTables() (more bool) {
	t := &s.e.tables
	failed, more := t.Scrub(s.worker, s.keepPace)
	for _, name := range failed {
		s.watchFailed(filepath.Join(index.DirName, name), func(w *iosched.Worker) error {
			_, err := t.ScrubTable(filepath.Join(s.e.dir, index.DirName, name), w)
			return err
		})
	}
	return more
}

// file checks one file, and marks it as corrupt or intact (corrupt_files.go). more is false if the engine is closed or fails meanwhile.
func (s *scrubber) file(info catalog.File) (more bool, err error) {
	if info.Kind == format.FileLinked {
		return s.linkedFile(info.ID)
	}
	corrupt, err := s.readFile(info)
	if errors.Is(err, errStop) || errors.Is(err, diskio.ErrUnlinked) {
		return !errors.Is(err, errStop), nil
	}
	s.files++
	if corrupt != info.Corrupt && (corrupt || err == nil) { // only a complete read clears the mark
		err = errors.Join(err, s.e.seal.setCorrupt(info.ID, corrupt))
	}
	return true, err
}

func isUnreadable(err error) bool { return diskio.IsDataLoss(err) || errors.Is(err, fs.ErrPermission) }

// confirmUnreadable marks a file as corrupt if it fails again after a pause. A short outage must not cause a copy.
func (s *scrubber) confirmUnreadable(info catalog.File) (more bool, err error) {
	if !s.pause(confirmDelay) {
		return false, nil
	}
	s.files--
	more, err = s.file(info)
	if isUnreadable(err) && !info.Corrupt {
		err = errors.Join(err, s.e.seal.setCorrupt(info.ID, true))
	}
	return more, err
}

// readFile reports whether any part of a file is corrupt.
func (s *scrubber) readFile(info catalog.File) (corrupt bool, err error) {
	f, err := s.e.files.acquire(info.ID) // a reference, so that the file is not reused during the read
	if err != nil {
		return false, s.reportUnreadable(info.ID, 0, info.End, err)
	}
	defer s.e.files.release(f)
	r, err := datafile.Open(s.open, s.e.filePath(info.Kind, info.ID), s.e.opts.Directory.ID())
	if err == nil {
		defer r.Close()
	}
	if f.unlinked.Load() { // its erasure list may have been removed before the scanner read it
		return false, diskio.ErrUnlinked
	}
	if err != nil {
		return false, s.reportUnreadable(info.ID, 0, info.End, err)
	}
	if r.Size < info.End {
		f.readFailed(r.Size, info.End-r.Size, io.ErrUnexpectedEOF)
	}
	found, err := r.CheckStructure(&info)
	for _, c := range found {
		s.report(c)
	}
	if err != nil {
		return len(found) > 0, err
	}
	corrupt, err = s.readFrames(f, r, info.End)
	return corrupt || len(found) > 0, err
}

func (s *scrubber) readFrames(f *file, r *datafile.Scanner, end int64) (corrupt bool, err error) {
	for off := int64(format.FileHeaderLen); off < end; {
		h, _, err := r.Frame(off)
		next := off + h.Span()
		if err == nil && h.Kind == format.FrameErased {
			off = next
			continue
		}
		if err != nil && diskio.IsIO(err) {
			return corrupt, s.reportUnreadable(f.id, off, end, err)
		}
		if err != nil {
			corrupt = true
			c, frameEnd := r.CorruptionAt(off, err), next
			if next, err = r.Resync(off, min(end, r.Size)); err != nil {
				return true, s.reportUnreadable(f.id, off, end, err)
			}
			if next >= r.Size {
				next = end
			}
			s.noteCorruption(c, next)
			if !c.Known || next != frameEnd {
				// The range may cover frames of any log. The readChecker finds them in the index.
				s.dropCache(f.id)
				f.readFailed(off, next-off, c)
			}
		}
		if !s.keepPace(next - off) {
			return corrupt, errStop
		}
		off = next
	}
	return corrupt, nil
}

func (s *scrubber) open(path string) (env.File, error) { return openUncached(s.e.fs, path, s.worker) }

// reportUnreadable passes the remainder of a file to the readChecker if err indicates data loss, and returns err.
func (s *scrubber) reportUnreadable(id uint32, from, end int64, err error) error {
	if diskio.IsDataLoss(err) {
		s.dropCache(id) // or the check might not reach the disk
		s.e.files.reportLoss(id, from, end-from, err)
	}
	return err
}

// keepPace counts bytes that were read, and pauses after each scrubChunk. It returns false if the engine is closed or fails meanwhile.
//
// It pauses for the full cost of the bytes. A ratelimit.Limiter would deduct the duration of the read, and so leave a slow disk no idle time.
func (s *scrubber) keepPace(read int64) bool {
	s.worker.Yield()
	s.bytes += read
	s.e.counts.scrubbed.Add(read)
	if s.unpaced += read; s.unpaced < scrubChunk {
		return true
	}
	if s.late() {
		s.e.counts.scrubLate.Store(true)
	}
	d := s.pauseFor(s.unpaced)
	s.unpaced = 0
	defer s.worker.Resume()
	s.e.counts.unscrubbed.Store(max(s.total-s.bytes, 0))
	return s.pause(d)
}

// noteCorruption reports a corrupt range of a file, which ends at end, if a log still has records there. The header of
// a corrupt frame cannot be trusted, so it only selects the log to check. CheckAt then reads that log's records from
// the disk.
func (s *scrubber) noteCorruption(c *CorruptionError, end int64) {
	if !c.Known {
		s.report(c)
		return
	}
	l := s.e.lookup(c.Log)
	if l == nil {
		return // the log was deleted since
	}
	id, _, _ := format.ParseName(filepath.Base(c.File))
	live := false
	for next := c.First; next <= c.Last; {
		e, ok, err := findLogEntry(next, l)
		if err != nil || !ok || e.Base > c.Last {
			break
		}
		next = e.Last + 1
		if e.File != id || int64(e.Pos) < c.Position || int64(e.Pos) >= end {
			continue // these records are stored outside the corrupt range
		}
		live = true
		s.dropCache(id)
		err = l.CheckAt(e.Base, 1)
		if corrupt := (*CorruptionError)(nil); errors.As(err, &corrupt) {
			s.o.Damaged(corrupt.Log, corrupt.First)
			return // CheckAt has reported it
		}
	}
	if live {
		s.report(c) // only the frame header is corrupt: the records are readable, and are copied if they can be verified
	}
}

func (s *scrubber) dropCache(id uint32) {
	f, err := s.e.files.acquire(id)
	if err != nil {
		return
	}
	defer s.e.files.release(f)
	f.releaseMemory()
	_ = f.handle.DropCache()
}

func (s *scrubber) report(c *CorruptionError) {
	if f := s.e.opts.Events.Corruption; f != nil {
		f(c)
	}
}
