package log

// The speed of sorting. Unlike reclamation, it can wait for as long as producers need the disk: the records are only slower to read
// meanwhile. So a step has two speeds:
//
//   - While the disk is saturated, it does not start, or is suspended.
//   - Otherwise it copies a little faster than producers write, so that a backlog shrinks, and fast enough to finish while its input is
//     still in memory. Its writes grow only as far as that needs (iosched/writes.go).

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/iosched"
)

const (
	// sortedPerAppended is the lowest rate of a step, relative to that of appends. It has no pauses once it is maxSortDeficit behind.
	sortedPerAppended = 1.5
	maxSortDeficit    = 16 << 20
	// maxSortedPerAppended is the rate of a step whose input is about to leave the memory.
	maxSortedPerAppended = 4
	// Under load, the rewriter looks for a step checksPerFile times for each WAL file, and at most maxChecks times in a maintenance interval.
	checksPerFile = 8
	maxChecks     = 16
	// A step yields after either amount. Reading the clock for each small frame would cost as much as copying it.
	bytesPerYield  = 16 << 10
	framesPerYield = 16
	// A suspended step checks the disk at this interval. It continues after maxSuspension, because it keeps other jobs from its files.
	suspensionInterval = 100 * time.Millisecond
	maxSuspension      = 5 * time.Minute
	// sortIdleTime is how long after the last append sorting stops waiting for more files.
	sortIdleTime = 10 * time.Second
	// unsortedRingRetention replaces ringRetention while sorting needs the data.
	unsortedRingRetention = 10 * time.Minute
)

// sortingYields reports whether producers need the disk more than the space that the headers of small frames take.
func (b *background) sortingYields() bool {
	return (b.scheduler.WAL.Saturated() || b.e.flow.IsCongested()) && b.waiters.Load() == 0 && b.spacePressure(b.headerBytes.Load()) < 1
}

// sortingBlocks reports whether other work waits for the files or the space of the running steps.
func (b *background) sortingBlocks() bool {
	return b.e.rewrite.planningWaiters.Load() > 0 || b.e.disk.low.Load() || b.purgeBlocked.Load()
}

// sortPace belongs to the goroutine of a step.
type sortPace struct {
	e         *Engine
	ratio     float64 // to the rate of appends
	appended  int64   // counters.appendedBytes at the last call of advance
	deficit   int64
	carried   *atomic.Int64 // the deficit with which the next step continues
	unchecked int64
	unyielded int64
	suspended time.Duration
}

func newSortPace(e *Engine, kind catalog.JobKind) (*sortPace, *iosched.Task) {
	p := &sortPace{e: e, ratio: sortedPerAppended, appended: e.counts.appendedBytes.Load(), carried: new(atomic.Int64)}
	if kind == catalog.JobSort { // a slow merge must not make the next step of level 0 hurry
		p.carried = &e.rewrite.sortDeficit
	}
	p.deficit = p.carried.Load()
	return p, e.background.scheduler.NewSteadyTask(func() float64 {
		switch {
		case e.background.waiters.Load() > 0:
			return iosched.Urgent
		case e.background.sortingBlocks():
			return 1
		}
		return min(float64(p.deficit)/maxSortDeficit, 1)
	})
}

// finishWithin raises the rate so that bytes are copied before producers have written headroom, unless it is too late for that.
func (p *sortPace) finishWithin(bytes, headroom int64) {
	if headroom > 0 {
		p.ratio = min(max(float64(bytes+maxSortDeficit)/float64(headroom), sortedPerAppended), maxSortedPerAppended)
	}
}

// advance counts copied bytes, yields, and waits while the step is suspended.
func (p *sortPace) advance(bytes int64, w *iosched.Worker) {
	p.unyielded += max(bytes, bytesPerYield/framesPerYield)
	if p.unyielded >= bytesPerYield {
		p.unyielded = 0
		w.Yield()
	}
	p.unchecked += bytes
	if p.unchecked < iosched.MinPieceBytes {
		return
	}
	e := p.e
	appended := e.counts.appendedBytes.Load()
	p.deficit = min(max(p.deficit+int64(p.ratio*float64(appended-p.appended))-p.unchecked, 0), 2*maxSortDeficit)
	p.carried.Store(p.deficit)
	p.appended = appended
	p.unchecked = 0
	for e.background.sortingYields() && p.suspended < maxSuspension && !e.background.sortingBlocks() && e.usable() == nil {
		w.Pause(suspensionInterval)
		p.suspended += suspensionInterval
	}
}

// checkInterval is how long the rewriter waits before it looks for work. At a high rate, the input of a step would leave the memory within a
// maintenance interval.
type checkInterval struct {
	shortened time.Duration // 0 at a low rate
	at        time.Time     // of the last measurement
	written   int64         // counters.writtenBytes at that time
}

// next returns the interval. After a failure it is not shortened.
func (c *checkInterval) next(e *Engine, failure error) time.Duration {
	now, written, longest := e.env.Clock.Now(), e.counts.writtenBytes.Load(), e.opts.MaintenanceInterval
	elapsed := now.Sub(c.at)
	if elapsed >= longest/maxChecks {
		checks := float64(written-c.written) / float64(e.opts.FileBytes) * checksPerFile
		*c = checkInterval{at: now, written: written}
		if float64(elapsed) < checks*float64(longest) {
			c.shortened = max(time.Duration(float64(elapsed)/checks), longest/maxChecks)
		}
	}
	if failure != nil || c.shortened == 0 {
		return longest
	}
	return c.shortened
}

// recentBytes returns how much of the newest WAL data is in memory, or 0 if that is unknown.
func (c *rewriter) recentBytes() int64 {
	if c.e.write.io.direct.Load() {
		return c.e.opts.RecentBytes
	}
	return c.cache.bytes()
}

// headroom returns how much producers can write before the start of a WAL file leaves the memory. It is at most 0 if that is past or unknown.
func (c *rewriter) headroom(f *catalog.File) int64 {
	if !f.SealedByProcess() {
		return 0
	}
	return c.recentBytes() - (c.e.counts.writtenBytes.Load() - f.SealedAt + f.End)
}

// inputIsLeaving reports whether a file that no step has taken has spent half of its time in memory.
func (c *rewriter) inputIsLeaving(running []*catalog.Step) bool {
	p := catalog.Picker{SortInputs: c.sortInputs()}
	var oldest *catalog.File
	c.e.seal.withCatalog(func(files *catalog.Catalog) {
		p.Catalog = files
		for f := range p.RecentFiles() {
			taken := slices.ContainsFunc(running, func(s *catalog.Step) bool { return s.Takes(f.ID) })
			if !taken {
				oldest = f
				return
			}
		}
	})
	return oldest != nil && c.headroom(oldest) < c.recentBytes()/2 && c.recentBytes() > 0
}

// maxStepBytes returns the largest input of a step of level 0 if memory is plentiful.
func (c *rewriter) maxStepBytes() int64 {
	o := &c.e.opts
	return max(sortStepFiles*o.SortedFileBytes, sortStepWALFiles*min(o.FileBytes, o.SortedFileBytes))
}

// sortInputs must be called without sealer.mu.
func (c *rewriter) sortInputs() catalog.SortInputs {
	e := c.e
	in := catalog.SortInputs{
		SortBytes:      c.maxStepBytes(),
		FreeCacheBytes: c.cache.bytes(),
		Idle:           e.maintenance.idleTime() >= sortIdleTime || e.background.waiters.Load() > 0,
		Behind:         c.sortDeficit.Load() >= maxSortDeficit,
		Suspended:      e.background.sortingYields() || e.disk.outOfSpace() || !c.isConfigured(),
	}
	in.StretchedBytes = in.SortBytes
	if e.opts.PageCacheBytes > 0 { // half is left for the appends during the step; see also copy_load.go
		in.SortBytes = min(in.SortBytes, e.opts.PageCacheBytes/2)
		in.StretchedBytes = min(in.StretchedBytes, in.FreeCacheBytes/2)
	}
	in.ShortOfMemory = in.StretchedBytes < c.maxStepBytes()
	memory := c.recentBytes()
	if memory > 0 {
		in.RecentAfter = max(e.counts.writtenBytes.Load()-memory, 0)
	}
	in.AmpleBytes = in.SortBytes
	if e.write.io.mode != WALBuffered {
		in.AmpleBytes = min(in.SortBytes, e.opts.RecentBytes/2)
	}
	return in
}

// isConfigured is false after a startup, while the logs' retention is still unknown.
func (c *rewriter) isConfigured() bool {
	return c.configured.Load() || c.e.counts.appends.Load() > 0 || c.e.background.waiters.Load() > 0
}

// prepareJournal adapts the WAL to steps like this one.
func (c *rewriter) prepareJournal(s *catalog.Step) {
	e := c.e
	e.files.limitSpares(s.SparesNeeded())
	needed := float64(s.Input) * (1 + 1/sortedPerAppended) // with the appends during the step
	if s.Complete && needed > float64(e.opts.RecentBytes+e.opts.FileBytes) {
		e.write.io.ringTooSmall.Store(true)
	}
}

// ringRetention returns how long the ring keeps data.
func (c *rewriter) ringRetention() time.Duration {
	if c.e.seal.lastStays.Load() || c.e.maintenance.idleTime() >= ringRetention {
		return ringRetention
	}
	return unsortedRingRetention
}
