package log

// Which copies are written through the page cache. Consumers that keep up have read the records from the WAL before they are sorted, so
// most copies are not read for a long time, or never. The exceptions:
//
//   - Readers of the log lag. They show that by reading copies that are so new that the page cache could still hold them. Each such byte
//     counts for one byte of the log's next copies, so a single replay has a bounded effect, and none on other logs.
//   - Consumers have paused or are slow: they have read a log recently, but none of the records that are being copied.
//   - A job will read the copy: that of a compacted log, or a quiet log's if memory lasts until it is merged.
//   - The operator has chosen WALBuffered, or the file system does not suit direct writes.

import (
	"sync/atomic"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/catalog"
)

// A file is cached if readers await at least one byte in cachedPerAwaited. Readers of a smaller share use the disk.
const cachedPerAwaited = 16

// copyCache decides whether copies are cached, and knows how much page cache there is.
type copyCache struct {
	e           *Engine
	suitsDirect bool
	measured    atomic.Int64 // Options.FreePageCache, as of the last maintenance
	tick        atomic.Int32 // counts maintenances; it spares reads the clock
}

func (c *copyCache) init(e *Engine) {
	c.e = e
	c.suitsDirect = e.opts.WALIO == WALDirect || (e.opts.WALIO == WALAuto && env.SuitsDirectWrites(e.fs, e.dir))
}

// bytes returns the page cache that the directory can use now, or 0 if that is unknown.
func (c *copyCache) bytes() int64 { return max(c.e.opts.PageCacheBytes, c.measured.Load()) }

// noteRead counts a read of l from a file that sorting has written. The log's lock is not held.
func (c *copyCache) noteRead(l *Log, f *file, bytes int64) {
	memory := c.bytes()
	if memory == 0 || c.e.counts.writtenBytes.Load()-f.sortedAt < memory {
		l.mu.Lock()
		defer l.mu.Unlock()
		rare := l.mutableRare()
		rare.lagBytes = min(rare.lagBytes+bytes, max(memory, sortStepFiles*c.e.opts.SortedFileBytes))
	}
}

// update is called at each maintenance.
func (c *copyCache) update() {
	c.tick.Add(1)
	measure := c.e.opts.FreePageCache
	if measure != nil && (c.e.maintenance.idleTime() == 0 || c.measured.Load() == 0) {
		c.measured.Store(measure())
	}
}

// takeAwaited returns how many bytes of the tasks are likely to be read soon, and uses up the lag that says so.
func (c *copyCache) takeAwaited(tasks []copyTask) (bytes int64) {
	oldest := max(int64(c.tick.Load())-int64(bufferedHold/c.e.opts.MaintenanceInterval), 0)
	for i := range tasks {
		task := &tasks[i]
		l := c.e.lookup(task.Log)
		if l == nil {
			continue
		}
		l.mu.Lock()
		awaited := min(l.rare().lagBytes, task.bytes)
		if awaited > 0 {
			l.mutableRare().lagBytes -= awaited
		}
		if int64(l.consumedTick) > oldest && l.consumedFrom < task.First {
			awaited = task.bytes
		}
		l.mu.Unlock()
		bytes += awaited
	}
	return bytes
}

// keeps reports whether a file of that size with the tasks is written through the page cache.
func (c *copyCache) keeps(kind catalog.JobKind, tasks []copyTask, bytes int64) bool {
	first := &tasks[0]
	switch {
	case !c.suitsDirect || kind == catalog.JobClean || first.class == catalog.ClassInternal || first.class == catalog.ClassCompacted:
		return true
	case first.to.level > 0 && c.bytes() >= catalog.MergeWindows*c.e.rewrite.maxStepBytes():
		return true
	case !kind.Sorts():
		return false
	}
	return cachedPerAwaited*c.takeAwaited(tasks) >= bytes
}
