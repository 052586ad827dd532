package log

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/concurrency/fifolock"
	"github.com/streambus/streambus/internal/disk/diskspace"
	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/log/internal/catalog"
)

// Background rewriting. Live frames are immutable, so every reorganization copies records to new sorted files:
//
//   - Reclamation copies the live records out of files with dead bytes, so that those files can be unlinked. Where it can, it erases
//     the dead frames instead (erase.go).
//   - Sorting makes the records of each log contiguous, so that a consumer needs few disk reads (sort.go).
//   - Compaction by key (clean.go) copies a log through a filter that removes records.
//
// The rewriter performs the first two in bounded steps: pick files (internal/catalog), find their runs (rewrite_plan.go),
// read them (copy_read.go), write and install sorted files (copy.go, sorted_commit.go), and unlink the sources
// (unlink.go). Compaction by key has its own workers (cleaner.go), because a pass over a large log takes long.
//
// Normally one step runs at a time. A step of sorting can be slow, so one of each other kind may start beside it (lanes).
// When copying falls behind, or the input of sorting is about to leave the memory, more are admitted, up to Options.CopyJobs.
// A round is the time from the start of a step until no step runs. One goroutine picks all steps of a round, and each
// step is planned, copied and installed on a goroutine of its own. The invariants:
//
//   - Disjoint inputs. No file is the source of two running steps, so no run is. Two steps may copy adjacent runs of a
//     log, but a step joins only runs of its own files. The source WAL files of a log's runs therefore never decrease
//     with their offsets, whichever copy is installed first.
//   - Installation. The sealer installs one step at a time, in the order in which they finish, and recovery replays the
//     same order from the WAL. It need not be the order of the file numbers: a rebuild orders runs by their source WAL
//     file, and uses the number only to prefer a copy to its source, which is always older (replay_sorted.go). A step
//     that fails or is cut off by a crash leaves its sources in place, and affects no other step's copy.
//   - Truncation, deletion and moves to another directory never wait for a step. Each step's installation omits the
//     records that its logs have lost (sorted_commit.go), or is discarded (copy_check.go). That check depends only on the
//     index, not on the other steps.
//   - Compaction by key. A cleaner claims the offsets of its pass between two rounds, and steps skip the claimed runs.
//     So no step holds a copy of records that a cleaner removes. A round ends soon when a cleaner waits.
//   - Disk space. A step is picked only if it fits beside the whole output of the running ones, so none can leave
//     another half done. When space is low, it is picked only if no other runs, except for sorting.
//   - Memory. Each step has one copy buffer, and the input of all steps fits into the page cache.
//   - Shutdown. A step stops at its next frame and removes its files, unless they are valid already. A round ends only
//     when all its steps have, and Engine.Close waits for that before it stops the writer and the sealer.

const (
	// A file that a step could not empty is picked again after retryDelay, or after lowSpaceRetryDelay if the disk is nearly full.
	retryDelay         = time.Minute
	lowSpaceRetryDelay = time.Second
	// The largest step of level 0, in sorted files or in WAL files. The default number of spares suffices for it.
	sortStepFiles    = 2
	sortStepWALFiles = 6
	// sortedPerFreed estimates the space that sorting frees: the headers and index entries of small frames.
	sortedPerFreed = 8
)

// rewriter runs reclamation and sorting.
type rewriter struct {
	e       *Engine
	cleaner cleaner
	faults  readFaults
	cache   copyCache
	stop    chan struct{}
	workers sync.WaitGroup

	enableErasure sync.Once
	configured    atomic.Bool // a log has received its configuration
	survey        survey
	sortDeficit   atomic.Int64  // of the last step of sorting, with which the next one continues; 0 once none is due
	checks        checkInterval // used by the goroutine of run

	compacting fifolock.Mutex // held while the index is compacted

	planningWaiters atomic.Int32
	planning        fifolock.Mutex // held during a round, and while a cleaner claims logs; guards the next two fields
	stepCount       int
	wasLow          bool
}

func (c *rewriter) init() {
	c.stop = make(chan struct{})
	c.faults.init(c.e)
	c.cache.init(c.e)
	c.survey.e = c.e
	c.cleaner.e = c.e
	c.cleaner.claimed = map[tp]offset{}
}

func (c *rewriter) close() {
	close(c.stop)
	c.workers.Wait()
}

func (c *rewriter) run() {
	timer := c.e.env.Clock.NewTimer(c.e.opts.MaintenanceInterval)
	defer timer.Stop()
	for {
		select {
		case <-c.stop:
			return
		case <-timer.C():
		}
		var err error
		for more := true; more && c.e.usable() == nil; {
			c.startPeriodic()
			more, err = c.round(true)
			if more && err == nil {
				err = c.awaitUnlinker()
			}
			c.report("reclaim space or sort records", err)
			more = more && err == nil
		}
		timer.Reset(c.checks.next(c.e, err))
	}
}

// startPeriodic is called between rounds, and during those that last.
func (c *rewriter) startPeriodic() {
	c.cleaner.startWorkers()
	c.report("examine the layout of files", c.survey.step())
}

// report reports the failure of a background job. A full disk has its own event.
func (c *rewriter) report(operation string, err error) {
	if err != nil && !errors.Is(err, errStop) && !errors.Is(err, ErrFull) && c.e.usable() == nil {
		c.e.reportRetriable(operation, err)
	}
}

// Compact runs all reclamation and sorting that is due, at full speed. The engine also does this in the background. If work remains
// because the disk is full, the error wraps ErrFull.
func (e *Engine) Compact() error {
	defer e.background.hurry()()
	if err := e.rewrite.drain(); err != nil {
		return err
	}
	if e.Full() && e.Stats().CompactionBacklog > 0 {
		return asStorageError(ErrFull)
	}
	return nil
}

// drain runs rounds until no step is due.
func (c *rewriter) drain() error {
	for {
		more, err := c.round(false)
		if !more {
			return err
		}
	}
}

// picker returns a picker for the current state. The caller sets its Catalog, inside sealer.withCatalog.
func (c *rewriter) picker() catalog.Picker {
	e := c.e
	disk := e.Disk()
	return catalog.Picker{
		LowSpace: disk.Low, Full: disk.Full, NoInodes: e.disk.noInodes.Load(), PurgeBefore: c.purgeBefore(),
		CacheBytes: e.opts.PageCacheBytes, FileBytes: e.opts.FileBytes, ReclaimBytes: e.opts.SortedFileBytes, SortInputs: c.sortInputs(),
		ReclaimSpace: e.disk.available(disk.floor(diskspace.Reclaim)), SortSpace: e.disk.available(disk.Reserve),
	}
}

// A file is purged if its deletion deadline started by purgeBefore, and at full speed if it did by hurryBefore.
func (c *rewriter) purgeBefore() time.Time {
	return c.e.env.Clock.Now().Add(-c.e.opts.DeletionDeadline / 2)
}
func (c *rewriter) hurryBefore() time.Time {
	return c.e.env.Clock.Now().Add(-c.e.opts.DeletionDeadline / 4 * 3)
}

// lockPlanning takes rewriter.planning. The current round ends soon (excluded).
func (c *rewriter) lockPlanning() {
	c.planningWaiters.Add(1)
	defer c.planningWaiters.Add(-1)
	c.planning.Lock()
}

// pauseRounds waits for the end of the current round, and starts no other until resume is called.
func (c *rewriter) pauseRounds() (resume func()) {
	c.lockPlanning()
	return c.planning.Unlock
}

// pick returns the next step beside the running ones, and the bytes that wait to be reclaimed and sorted.
func (c *rewriter) pick(excluded map[catalog.JobKind]bool, running ...*catalog.Step) (s catalog.Step, reclaim, sort int64) {
	p := c.picker()
	p.Excluded = excluded
	p.StepCount = c.stepCount
	if p.LowSpace && !c.wasLow {
		c.resumeAll()
	}
	c.wasLow = p.LowSpace
	now := c.e.env.Clock.Now()
	c.e.seal.withCatalog(func(files *catalog.Catalog) {
		p.Catalog = files
		files.Resume(now)
		files.ResumeSorting(now)
		reclaim, sort = p.Backlogs()
		s = p.PickBeside(running)
		deadlineNear := files.DeadlinesStartedBy(c.hurryBefore()) > 0
		c.e.background.deadlineNear.Store(deadlineNear && (s.Kind != catalog.JobNone && s.Reclaims() || slices.ContainsFunc(running, (*catalog.Step).Reclaims)))
		c.e.background.purgeBlocked.Store(slices.ContainsFunc(running, p.BlocksPurge))
	})
	return s, reclaim, sort
}

// round performs a step, and further ones beside it for as long as the scheduler admits them. more is false if there was nothing to do.
// After an error it starts no step for a maintenance interval.
func (c *rewriter) round(background bool) (more bool, err error) {
	c.lockPlanning()
	defer c.planning.Unlock()
	results := make(chan stepResult)
	var running []*catalog.Step
	lasting := false
	for {
		c.compactIndex(running, background)
		for err == nil {
			var s *catalog.Step
			s, err = c.next(running, c.excluded(running, lasting))
			if s == nil {
				break
			}
			running = append(running, s)
			go func() { results <- stepResult{s, c.performMetered(s, background)} }()
		}
		if err == nil {
			c.noteIdleJobs(running)
		}
		if len(running) == 0 {
			return false, err
		}
		r := c.await(results, background, err)
		lasting = lasting || r.step == nil
		running = slices.DeleteFunc(running, func(s *catalog.Step) bool { return s == r.step })
		err = errors.Join(err, r.err)
		if len(running) == 0 {
			return err == nil, err
		}
		switch {
		case r.step == nil:
			c.report("reclaim space or sort records", err) // as run does between rounds
			err = nil
			c.startPeriodic()
		case err == nil && background:
			c.cleaner.startWorkers()
			err = c.awaitUnlinker()
		}
	}
}

// noteIdleJobs counts as progress that no step of a job was picked. Only if no step runs at all does that show that none is failing.
func (c *rewriter) noteIdleJobs(running []*catalog.Step) {
	m := &c.e.meters
	for _, meter := range [...]*jobs.Meter{&m.reclamation, &m.sorting} {
		if len(running) == 0 {
			meter.Finish(true)
		} else if !slices.ContainsFunc(running, func(s *catalog.Step) bool { return m.of(s.Kind) == meter }) {
			meter.Advance()
		}
	}
}

func (c *rewriter) performMetered(s *catalog.Step, background bool) error {
	err := c.perform(s, background)
	c.e.meters.of(s.Kind).Finish(!isFailure(err))
	return err
}

type stepResult struct {
	step *catalog.Step
	err  error
}

// await returns the next result. In the background it returns none after at most a maintenance interval, because other work may be due by then.
func (c *rewriter) await(results <-chan stepResult, background bool, failure error) (r stepResult) {
	if !background {
		return <-results
	}
	timer := c.e.env.Clock.NewTimer(c.checks.next(c.e, failure))
	defer timer.Stop()
	select {
	case r = <-results:
	case <-timer.C():
	}
	return r
}

// compactIndex drops the index's deleted keys if that is due. It can take minutes, so in the background the steps do not wait for it.
func (c *rewriter) compactIndex(running []*catalog.Step, background bool) {
	if !c.e.index.HasGarbage() || background && c.compacting.IsLocked() {
		return
	}
	space := c.picker().ReclaimSpace
	for _, s := range running {
		space -= s.Bytes
	}
	c.compacting.Lock()
	compact := func() {
		defer c.compacting.Unlock()
		c.report("compact the index", c.e.index.DropGarbage(space, c.stop))
	}
	if background {
		c.workers.Go(compact)
	} else {
		compact()
	}
}

// excluded returns the jobs that may not start beside the running steps. Sorting, merging and all other jobs are three lanes. Once a round
// has lasted, each may run one step. While a cleaner waits, reclamation continues only for as long as sorting does.
func (c *rewriter) excluded(running []*catalog.Step, lasting bool) map[catalog.JobKind]bool {
	excluded := map[catalog.JobKind]bool{}
	ending := len(running) > 0 && c.planningWaiters.Load() > 0
	sorting := slices.ContainsFunc(running, func(s *catalog.Step) bool { return s.Kind.Sorts() })
	leaving := sorting && !c.e.background.scheduler.CPUBusy() && c.inputIsLeaving(running)
	for _, kind := range catalog.Schedule {
		task := c.e.background.copying
		if kind.Sorts() {
			task = c.e.background.sorting
		}
		inLane := slices.ContainsFunc(running, func(s *catalog.Step) bool { return s.Kind == kind || !s.Kind.Sorts() && !kind.Sorts() })
		behind := task.Admits(len(running)) || (kind == catalog.JobSort && leaving)
		admitted := (lasting && !inLane) || (len(running) < c.e.opts.CopyJobs && behind)
		excluded[kind] = !admitted || ending && (kind.Sorts() || !sorting)
	}
	return excluded
}

// next returns the step to start, or nil.
func (c *rewriter) next(running []*catalog.Step, excluded map[catalog.JobKind]bool) (*catalog.Step, error) {
	if len(running) > 0 && c.e.usable() != nil {
		return nil, nil
	}
	if err := c.e.seal.retryPending(); err != nil {
		return nil, err
	}
	b, appended := &c.e.background, c.e.counts.appendedBytes.Load()
	s, reclaim, sort := c.pick(excluded, running...)
	reclaims := slices.ContainsFunc(running, (*catalog.Step).Reclaims)
	if sort == 0 {
		c.sortDeficit.Store(0)
	}
	switch {
	case s.Kind != catalog.JobNone:
		b.copyGrowth.observe(reclaim, appended)
		b.sortGrowth.observe(sort, appended)
	case reclaims || excluded[catalog.JobReclaim]:
		return nil, nil
	default:
		b.copyGrowth.observe(0, 0)
		c.cleaner.stopYielding()
		return nil, nil
	}
	c.stepCount++
	if len(running) > 0 {
		c.e.counts.parallelCopies.Add(1)
	}
	return &s, nil
}

// perform erases the files of a step, or plans it and writes and installs its copies.
func (c *rewriter) perform(s *catalog.Step, background bool) error {
	if s.Kind == catalog.JobErase {
		rest, err := c.erase(s, background)
		if err != nil || len(rest.Files) == 0 {
			return err
		}
		s = &rest
	}
	plan, err := c.plan(*s)
	if err != nil {
		return err
	}
	j := newJob(c.e, s.Kind, background)
	if s.Kind == catalog.JobSort {
		c.prepareJournal(s)
		j.sorting.finishWithin(s.Bytes, c.headroom(s.Files[0]))
	}
	err = j.copy(plan.tasks)
	if err == nil {
		err = c.e.seal.settle(plan.settled)
	}
	switch {
	case errors.Is(err, errUnreadableRemoved):
		err = c.e.sealActive() // which an idle directory would not do by itself; a later step plans again
		if err != nil {
			return err
		}
	case errors.Is(err, errSourcesChanged):
		c.report("reclaim space or sort records", err) // a later step plans again
	case err != nil:
		return err
	case s.Kind.Sorts() && len(plan.tasks) > 0:
		c.e.counts.sorts.Add(1)
	}
	c.postponeUnchanged(s)
	return nil
}

// postponeUnchanged postpones the files from which nothing could be copied, so that they do not block other candidates.
func (c *rewriter) postponeUnchanged(done *catalog.Step) {
	until := c.e.env.Clock.Now().Add(c.retryDelay())
	c.e.seal.withCatalog(func(files *catalog.Catalog) {
		for _, f := range done.Files {
			deferred := done.Kind.Sorts() && files.SortAt[f.ID] > 0
			if files.Infos[f.ID] == f && !deferred {
				files.Postpone(f.ID, until)
			}
		}
	})
}

func (c *rewriter) retryDelay() time.Duration {
	if c.e.disk.low.Load() {
		return lowSpaceRetryDelay
	}
	return min(retryDelay, c.e.opts.DeletionDeadline/8)
}

func (c *rewriter) resumeAll() {
	until := c.e.env.Clock.Now().Add(2 * retryDelay)
	c.e.seal.withCatalog(func(files *catalog.Catalog) { files.Resume(until) })
}

// measureExcess is called at each maintenance. It lets a running step speed up if dead bytes accumulate meanwhile.
func (c *rewriter) measureExcess() {
	c.cache.update()
	p := c.picker()
	c.e.seal.withCatalog(func(files *catalog.Catalog) {
		p.Catalog = files
		toErase, toCopy := p.DueBytes()
		_, toSort := p.Backlogs()
		headers := min(toSort, files.SmallFramesLive) / sortedPerFreed
		c.e.background.headerBytes.Store(headers)
		c.e.background.excessDead.Store(toErase + toCopy + headers)
		c.e.background.blockedDead.Store(min(p.Excess(), 0) + files.PostponedDead)
	})
}

// addStats fills in the sizes and backlogs.
func (c *rewriter) addStats(s *Stats) {
	p := c.picker()
	overdue := c.e.env.Clock.Now().Add(-c.e.opts.DeletionDeadline)
	s.Backlog.Clean = c.cleaner.backlog.Load()
	s.UnsealedFiles = c.e.seal.unsealedFiles()
	c.e.seal.withCatalog(func(files *catalog.Catalog) {
		p.Catalog = files
		s.LiveBytes = files.Live
		s.Backlog.DeadBytes = files.Dead
		s.Backlog.OverdueFiles = files.DeadlinesStartedBy(overdue)
		s.Backlog.Reclaim, s.Backlog.Sort = p.Backlogs()
		s.Backlog.Sort += files.WaitingUnsorted
		s.CompactionBacklog = s.Backlog.Reclaim + s.Backlog.Sort
	})
}
