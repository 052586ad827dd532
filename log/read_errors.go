package log

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/stored"
)

// How failed reads lead to the detection of corruption. Most reads happen outside the engine, through spans, and one
// system call may cover the records of many logs. So a failure is reported for a range of a file, and not for a log:
//
//  1. file.readFailed marks the file as suspect and queues the range. While a file is suspect, Log.Read test-reads each
//     span before it returns it. An error then fails one partition of a fetch, instead of a response that is partly
//     sent.
//  2. The readChecker finds the entries in the range, and verifies them.
//  3. An entry that still fails after confirmDelay becomes a hole, and is reported as Events.Corruption. Errors that
//     are no evidence about the stored bytes, such as EMFILE and ENOMEM, never create a hole.
//  4. The readChecker keeps verifying the entry, and removes the hole if the entry becomes readable. So a temporary
//     outage of the device does not hide the records of an only replica until a restart.

const (
	// suspectTime is how long after its last failed read a file is suspect.
	suspectTime = time.Minute
	// confirmDelay is the first pause before a failed entry is verified again. It doubles up to maxRecheckDelay.
	confirmDelay    = time.Second
	maxRecheckDelay = time.Minute
)

// spanFile is a file as the spans of a Read refer to it. It is valid until the Read is released.
type spanFile struct {
	env.File
	owner *file
}

// ReadAt fills p, or reports and returns an error. The error is never io.EOF, which callers would mistake for the end
// of the span.
func (s *spanFile) ReadAt(p []byte, off int64) (int, error) {
	if err := diskio.ReadFull(s.File, p, off); err != nil {
		s.owner.readFailed(off, int64(len(p)), err)
		return 0, asStorageError(fmt.Errorf("read %s at %d: %w", s.owner.path, off, err))
	}
	return len(p), nil
}

// ReportSpan makes the engine verify a span of an unreleased Read. Call it if the span's batches are invalid, or if reading through the
// file descriptor has failed; a failed ReadAt reports itself. A false report does no harm, and spans of other files are ignored.
func ReportSpan(span env.Span, cause error) {
	if b, ok := span.File.(backgroundSpan); ok {
		span.File = b.source
	}
	if s, ok := span.File.(*spanFile); ok {
		s.owner.readFailed(span.Pos, int64(span.Len), cause)
	}
}

// readFailed reports that n bytes at pos are unreadable or invalid. It does not block, and the caller may hold a log's lock.
func (f *file) readFailed(pos, n int64, cause error) {
	if f.table != nil && f.table.checker != nil {
		f.table.checker.report(f, failedRange{f.path, pos, pos + n, cause})
	}
}

// probe test-reads a span if the file is suspect.
func (s *spanFile) probe(pos int64, n int) error {
	f := s.owner
	until := f.suspectUntil.Load()
	if until == 0 {
		return nil
	}
	if monotime.Of(f.table.checker.e.env.Clock.Now()) >= until {
		f.suspectUntil.CompareAndSwap(until, 0)
		return nil
	}
	buf := walkBuffers.Get().(*[walkBuffer]byte)
	defer walkBuffers.Put(buf)
	for end := pos + int64(n); pos < end; pos += walkBuffer {
		if _, err := s.ReadAt(buf[:min(walkBuffer, end-pos)], pos); err != nil {
			return err
		}
	}
	return nil
}

// failedRange covers the failed reads of a file.
type failedRange struct {
	path       string
	begin, end int64
	cause      error
}

func (r *failedRange) overlaps(e *stored.Entry) bool {
	return int64(e.Pos)-format.FrameHeaderLen < r.end && int64(e.Pos)+int64(e.Length) > r.begin
}

// readChecker is the goroutine that verifies entries after failed reads. It has no timer while no entry is failing.
type readChecker struct {
	e    *Engine
	wake chan struct{}
	// staleNote is set while noteFoundHoles may differ from the logs' holes.
	staleNote atomic.Bool

	mu      sync.Mutex // no other lock is taken while it is held
	ranges  map[uint32]failedRange
	failing []failingEntry
}

// failingEntry is an entry that has failed its last verification.
type failingEntry struct {
	logEntry
	due   time.Time
	delay time.Duration
}

func (c *readChecker) init(e *Engine) {
	c.e = e
	c.wake = make(chan struct{}, 1)
	c.ranges = map[uint32]failedRange{}
	e.files.checker = c
}

func (c *readChecker) report(f *file, r failedRange) {
	f.suspectUntil.Store(monotime.Of(c.e.env.Clock.Now()).Add(suspectTime))
	c.mu.Lock()
	if old, ok := c.ranges[f.id]; ok {
		r.begin = min(r.begin, old.begin)
		r.end = max(r.end, old.end)
	}
	c.ranges[f.id] = r
	c.mu.Unlock()
	c.signal()
}

// watch schedules an entry to be verified again, unless it is scheduled already.
func (c *readChecker) watch(x logEntry, delay time.Duration) {
	due := c.e.env.Clock.Now().Add(delay)
	c.mu.Lock()
	if !slices.ContainsFunc(c.failing, func(f failingEntry) bool { return f.logEntry == x }) {
		c.failing = append(c.failing, failingEntry{x, due, delay})
	}
	c.mu.Unlock()
	c.signal()
}

func (c *readChecker) signal() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// run performs at most one step per maintenance interval, which coalesces the reports of readers that retry.
func (c *readChecker) run() {
	for {
		select {
		case <-c.wake:
		case <-c.e.maintenance.stop:
			return
		}
		timer := c.e.env.Clock.NewTimer(c.e.opts.MaintenanceInterval)
		select {
		case <-timer.C():
			c.step()
		case <-c.e.maintenance.stop:
			timer.Stop()
			return
		}
	}
}

// step verifies the failing entries that are due, and the ranges that were reported.
func (c *readChecker) step() {
	ranges, due := c.take()
	for _, f := range due {
		c.recheck(f)
	}
	for _, id := range slices.Sorted(maps.Keys(ranges)) {
		r := ranges[id]
		c.e.reportRetriable("read "+r.path, r.cause)
		if err := c.checkRange(id, r); err != nil && c.e.usable() == nil {
			c.e.reportRetriable("find the records in "+r.path, err)
		}
	}
	c.updateNote()
}

// holesChanged schedules an update of the note that keeps holes across a restart (holes_found.go).
func (c *readChecker) holesChanged() {
	c.staleNote.Store(true)
	c.signal()
}

// updateNote is called by the readChecker's goroutine, and once after it has ended.
func (c *readChecker) updateNote() {
	if !c.staleNote.Swap(false) || c.e.Failed() != nil {
		return
	}
	if err := c.e.noteFoundHoles(); err != nil {
		c.e.reportRetriable("record the corrupt offsets", err)
		c.staleNote.Store(true) // the next verification of a failing entry retries
	}
}

func (c *readChecker) take() (ranges map[uint32]failedRange, due []failingEntry) {
	now := c.e.env.Clock.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failing = slices.DeleteFunc(c.failing, func(f failingEntry) bool {
		if f.due.After(now) {
			return false
		}
		due = append(due, f)
		return true
	})
	if len(c.failing) > 0 {
		c.signal()
	}
	ranges = c.ranges
	c.ranges = map[uint32]failedRange{}
	return ranges, due
}

// checkRange verifies the live entries in a range, and watches the first one of each log that fails. A truncated file can have a million
// more, and a repair replaces all that follow the first.
func (c *readChecker) checkRange(id uint32, r failedRange) error {
	if errors.Is(r.cause, io.ErrUnexpectedEOF) {
		if size, err := c.e.fs.Size(r.path); err == nil && size < r.end {
			r.begin = min(r.begin, size)
			r.end = math.MaxInt64
		}
	}
	extents, err := c.extentsIn(id)
	for _, x := range extents {
		if l := c.e.lookup(x.Log); l != nil && err == nil {
			err = c.checkExtent(l, x, id, &r)
		}
	}
	return err
}

// extentsIn returns offset ranges that include all live records of a file.
func (c *readChecker) extentsIn(id uint32) (extents []stored.Extent, err error) {
	if c.e.linked.has(id) {
		f := c.e.linked.file(id)
		return []stored.Extent{{Log: f.log, First: f.Base, Last: f.Last}}, nil
	}
	for _, l := range c.e.all() { // before the index, to which a seal moves entries
		x := stored.Extent{Log: l.id, First: -1, Last: -1}
		l.mu.Lock()
		for _, e := range l.unsealed.entries {
			if e.File == id {
				x.First = minOffset(x.First, e.Base)
				x.Last = e.Last
			}
		}
		l.mu.Unlock()
		if x.First >= 0 {
			extents = append(extents, x)
		}
	}
	info := c.e.seal.fileInfo(id)
	if info == nil {
		return extents, nil
	}
	runs, err := c.e.index.RunsIn(map[uint32]*catalog.File{id: info})
	for _, r := range runs {
		extents = append(extents, stored.Extent{Log: r.Log, First: r.Base, Last: r.Last})
	}
	return extents, c.e.handleIndexError(err)
}

func (c *readChecker) checkExtent(l *Log, x stored.Extent, id uint32, r *failedRange) error {
	for next := x.First; next <= x.Last && c.e.usable() == nil; {
		found, ok, err := findLogEntry(next, l)
		if err != nil || !ok {
			return ignoreClosed(err)
		}
		next = found.Last + 1
		if found.File != id {
			continue
		}
		parts, err := found.parts()
		if err != nil {
			return err
		}
		for _, part := range parts {
			if !r.overlaps(&part.Entry) {
				continue
			}
			if part.inHole() {
				return nil
			}
			if _, err := part.verify(); diskio.IsDataLoss(err) {
				c.watch(part, confirmDelay)
				return nil
			}
		}
	}
	return nil
}

// ignoreClosed drops the error of a log that was deleted meanwhile.
func ignoreClosed(err error) error {
	if errors.Is(err, ErrClosed) {
		return nil
	}
	return err
}

// recheck verifies a failing entry again, and adds or removes its hole.
func (c *readChecker) recheck(f failingEntry) {
	if c.e.usable() != nil {
		return
	}
	lost, err := f.verify()
	switch {
	case err == nil || errors.Is(err, diskio.ErrUnlinked):
		f.removeHole()
		return
	case f.isOutdated():
		return
	case diskio.IsDataLoss(err):
		_ = f.addHole(lost, err) // it reports the corruption
	}
	c.watch(f.logEntry, min(2*f.delay, maxRecheckDelay))
}
