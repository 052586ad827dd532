package log

// The speed of sorting. Unlike reclamation, it can wait for as long as producers need the disk: the records are only slower to read
// meanwhile. So a step has two speeds:
//
//   - While the disk is saturated, it does not start, or is suspended.
//   - Otherwise it copies a little faster than producers write, in small pieces. Its input is then still in memory, and a backlog shrinks.

import (
	"time"

	"github.com/streambus/streambus/log/internal/iosched"
)

const (
	// sortedPerAppended is the lowest rate of a step, relative to that of appends. It has no pauses once it is maxSortDeficit behind.
	sortedPerAppended = 1.5
	maxSortDeficit    = 16 << 20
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
	return (b.scheduler.WAL.Saturated() || b.e.flow.congested.Load()) && b.waiters.Load() == 0 && b.spacePressure(b.headerBytes.Load()) < 1
}

// sortingBlocks reports whether other work waits for the files or the space of the running steps.
func (b *background) sortingBlocks() bool {
	return b.e.rewrite.planningWaiters.Load() > 0 || b.e.disk.low.Load() || b.purgeBlocked.Load()
}

// sortPace belongs to the goroutine of a step.
type sortPace struct {
	e         *Engine
	appended  int64 // counters.appendedBytes at the last call of advance
	deficit   int64
	unchecked int64
	suspended time.Duration
}

func newSortPace(e *Engine) (*sortPace, *iosched.Task) {
	p := &sortPace{e: e, appended: e.counts.appendedBytes.Load()}
	return p, e.background.scheduler.NewSteadyTask(func() float64 {
		switch {
		case e.background.waiters.Load() > 0:
			return iosched.Urgent
		case e.background.sortingBlocks():
			return 1
		}
		return float64(p.deficit) / maxSortDeficit
	})
}

// advance counts copied bytes, and waits while the step is suspended.
func (p *sortPace) advance(bytes int64, w *iosched.Worker) {
	p.unchecked += bytes
	if p.unchecked < iosched.MinPieceBytes {
		return
	}
	e := p.e
	appended := e.counts.appendedBytes.Load()
	p.deficit = min(max(p.deficit+int64(sortedPerAppended*float64(appended-p.appended))-p.unchecked, 0), maxSortDeficit)
	p.appended = appended
	p.unchecked = 0
	for e.background.sortingYields() && p.suspended < maxSuspension && !e.background.sortingBlocks() && e.usable() == nil {
		w.Pause(suspensionInterval)
		p.suspended += suspensionInterval
	}
}

// sortInputs must be called without sealer.mu.
func (c *rewriter) sortInputs() sortInputs {
	e := c.e
	in := sortInputs{
		sortBytes: max(sortStepFiles*e.opts.SortedFileBytes, sortStepWALFiles*min(e.opts.FileBytes, e.opts.SortedFileBytes)),
		idle:      e.maintenance.idleTime() >= sortIdleTime || e.background.waiters.Load() > 0,
		suspended: e.background.sortingYields() || e.disk.outOfSpace() || !c.isConfigured(),
	}
	memory := e.opts.PageCacheBytes
	if memory > 0 {
		in.sortBytes = min(in.sortBytes, memory/2) // see copy_load.go
	}
	if e.write.io.direct.Load() {
		memory = e.opts.RecentBytes
	}
	if memory > 0 {
		in.recentAfter = max(e.counts.writtenBytes.Load()-memory, 0)
	}
	in.ampleBytes = in.sortBytes
	if e.write.io.mode != WALBuffered {
		in.ampleBytes = min(in.sortBytes, e.opts.RecentBytes/2)
	}
	return in
}

// isConfigured is false after a startup, while the logs' retention is still unknown.
func (c *rewriter) isConfigured() bool {
	return c.configured.Load() || c.e.counts.appends.Load() > 0 || c.e.background.waiters.Load() > 0
}

// prepareJournal adapts the WAL to steps like this one.
func (c *rewriter) prepareJournal(s *step) {
	e := c.e
	e.files.limitSpares(s.sparesNeeded())
	needed := float64(s.input) * (1 + 1/sortedPerAppended) // with the appends during the step
	if s.complete && needed > float64(e.opts.RecentBytes+e.opts.FileBytes) {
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
