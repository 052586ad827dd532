package log

import (
	"errors"
	"sync"
	"time"
)

// Background copying. Files are immutable, so every reorganization copies records to new sorted files:
//
//   - Reclamation copies the live records out of files with dead bytes, so that those files can be unlinked.
//   - Sorting makes the records of each log contiguous, so that a consumer needs few disk reads.
//   - Compaction by key (clean.go) copies a log through a filter that removes records.
//
// The compactor's goroutine performs the first two in bounded steps: pick files (picker.go), find their runs
// (compact_plan.go), read them (copy_read.go), write and install sorted files (copy.go, sorted_commit.go), and unlink
// the sources (unlink.go). Compaction by key has its own workers (cleaner.go), because a pass over a large log takes
// long.
//
// If two jobs copy the same run, the second copy is discarded (copy_check.go). To avoid that waste, a cleaner claims
// the offsets of its pass between two steps of the compactor, and later steps skip the claimed runs.

const (
	// A file that a step could not empty is picked again after retryDelay, or after lowSpaceRetryDelay if the disk is nearly full.
	retryDelay         = time.Minute
	lowSpaceRetryDelay = time.Second
	// sortStepFiles is the size of a sorting step, in sorted files.
	sortStepFiles = 2
)

// compactor runs reclamation and sorting.
type compactor struct {
	e       *Engine
	cleaner cleaner
	faults  readFaults
	stop    chan struct{}
	workers sync.WaitGroup

	installing fifoLock // held while sorted files are checked and installed

	planning  fifoLock // held during a step, and while a cleaner claims logs; guards the next two fields
	stepCount int
	wasLow    bool
}

// fifoLock is a mutex that is granted in request order, and may be held while waiting for the clock or the disk.
type fifoLock chan struct{}

func newFIFOLock() fifoLock { return make(fifoLock, 1) }
func (l fifoLock) lock()    { l <- struct{}{} }
func (l fifoLock) unlock()  { <-l }

func (c *compactor) init() {
	c.stop = make(chan struct{})
	c.planning = newFIFOLock()
	c.installing = newFIFOLock()
	c.faults.init(c.e)
	c.cleaner.e = c.e
	c.cleaner.claimed = map[tp]offset{}
}

func (c *compactor) close() {
	close(c.stop)
	c.workers.Wait()
}

func (c *compactor) run() {
	timer := c.e.env.Clock.NewTimer(c.e.opts.MaintenanceInterval)
	defer timer.Stop()
	for {
		select {
		case <-c.stop:
			return
		case <-timer.C():
		}
		for more := true; more && c.e.usable() == nil; {
			c.cleaner.startWorkers()
			var err error
			more, err = c.step(true)
			if more && err == nil {
				err = c.e.unlink.runThrottled()
			}
			c.report("reclaim space or sort records", err)
			more = more && err == nil
		}
		timer.Reset(c.e.opts.MaintenanceInterval)
	}
}

// report reports the failure of a background job. A full disk has its own event.
func (c *compactor) report(operation string, err error) {
	if err != nil && !errors.Is(err, errStop) && !errors.Is(err, ErrFull) && c.e.usable() == nil {
		c.e.reportRetriable(operation, err)
	}
}

// Compact runs all reclamation and sorting that is due, without throttling. The engine also does this in the background. If work remains
// because the disk is full, the error wraps ErrFull.
func (e *Engine) Compact() error {
	defer e.background.hurry()()
	for more := true; more; {
		var err error
		if more, err = e.compact.step(false); err != nil {
			return err
		}
	}
	if e.Full() && e.Stats().CompactionBacklog > 0 {
		return asStorageError(ErrFull)
	}
	return nil
}

// picker returns a picker for the current state. It may be used while sealer.mu is held.
func (c *compactor) picker() picker {
	e := c.e
	disk := e.Disk()
	sortBytes := sortStepFiles * e.opts.SortedFileBytes
	if e.opts.PageCacheBytes > 0 {
		sortBytes = min(sortBytes, e.opts.PageCacheBytes) // see copy_load.go
	}
	return picker{
		catalog: &e.seal.catalog, lowSpace: disk.Low, purgeBefore: e.env.Clock.Now().Add(-e.opts.DeletionDeadline / 2),
		fileBytes: e.opts.FileBytes, reclaimBytes: e.opts.SortedFileBytes, sortBytes: sortBytes,
		reclaimSpace: e.disk.available(disk.floor(reclaimFloor)), sortSpace: e.disk.available(disk.Reserve),
	}
}

// pick returns the next step, and the bytes that wait to be copied.
func (c *compactor) pick() (s step, backlog int64) {
	p := c.picker()
	p.stepCount = c.stepCount
	if p.lowSpace && !c.wasLow {
		c.resumeAll()
	}
	c.wasLow = p.lowSpace
	now := c.e.env.Clock.Now()
	c.e.seal.mu.Lock()
	defer c.e.seal.mu.Unlock()
	p.catalog.resume(now)
	reclaim, sort := p.backlogs()
	s = p.pick()
	deadlineNear := p.catalog.deleted.countUpTo(now.Add(-c.e.opts.DeletionDeadline/4*3)) > 0
	c.e.background.deadlineNear.Store(deadlineNear && s.kind != jobNone)
	return s, reclaim + sort
}

// step performs one step of copying. more is false if there was nothing to do.
func (c *compactor) step(background bool) (more bool, err error) {
	c.planning.lock()
	defer c.planning.unlock()
	if err := c.e.seal.retryPending(); err != nil {
		return false, err
	}
	c.report("compact the index", c.e.index.dropGarbage(c.picker().reclaimSpace, c.stop))
	s, backlog := c.pick()
	if s.kind == jobNone {
		c.e.background.copyGrowth.observe(0)
		return false, nil
	}
	c.e.background.copyGrowth.observe(backlog)
	c.stepCount++
	tasks, err := c.plan(s)
	if err != nil {
		return false, err
	}
	j := newJob(c.e, s.kind, background)
	j.backlog = backlog
	if err := j.copy(tasks); errors.Is(err, errSourcesChanged) {
		c.report("reclaim space or sort records", err) // a later step plans again
	} else if err != nil {
		return false, err
	} else if s.kind == jobSort {
		c.e.counts.sorts.Add(1)
	}
	c.postponeUnchanged(s.files)
	return true, nil
}

// postponeUnchanged postpones the files from which nothing could be copied, so that they do not block other candidates.
func (c *compactor) postponeUnchanged(files []*fileInfo) {
	delay := min(retryDelay, c.e.opts.DeletionDeadline/8)
	if c.wasLow {
		delay = lowSpaceRetryDelay
	}
	until := c.e.env.Clock.Now().Add(delay)
	s := &c.e.seal
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range files {
		if s.catalog.infos[f.id] == f {
			s.catalog.postpone(f.id, until)
		}
	}
}

func (c *compactor) resumeAll() {
	until := c.e.env.Clock.Now().Add(2 * retryDelay)
	c.e.seal.mu.Lock()
	defer c.e.seal.mu.Unlock()
	c.e.seal.catalog.resume(until)
}

// addStats fills in the sizes and backlogs.
func (c *compactor) addStats(s *Stats) {
	p := c.picker()
	overdue := c.e.env.Clock.Now().Add(-c.e.opts.DeletionDeadline)
	s.Backlog.Clean = c.cleaner.backlog.Load()
	c.e.seal.mu.Lock()
	defer c.e.seal.mu.Unlock()
	s.UnsealedFiles = len(c.e.seal.full) + 1
	s.LiveBytes = p.catalog.live
	s.Backlog.DeadBytes = p.catalog.dead
	s.Backlog.OverdueFiles = p.catalog.deleted.countUpTo(overdue)
	s.Backlog.Reclaim, s.Backlog.Sort = p.backlogs()
	s.CompactionBacklog = s.Backlog.Reclaim + s.Backlog.Sort
}
