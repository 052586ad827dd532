package log

// Which copies are written through the page cache. Consumers that keep up have read the records from the WAL before they are sorted, so
// most copies are not read for a long time, or never. The exceptions:
//
//   - Readers lag. They show that by reading copies that are so new that the page cache could still hold them.
//   - Consumers have paused or are slow: they have read a log recently, but none of the records that are being copied.
//   - A job will read the copy: that of a compacted log, or a quiet log's if memory lasts until it is merged.
//   - The operator has chosen WALBuffered, or the file system does not suit direct writes.

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/env"
)

// cachedPerRead is how many bytes are cached for each byte that lagging readers have read. Readers of a smaller share use the disk.
const cachedPerRead = 16

// lastConsumed is where and when a consumer last read a log.
type lastConsumed struct {
	from offset
	tick int64 // copyCache.tick plus 1; 0 if no consumer has
}

// copyCache decides whether copies are cached, and knows how much page cache there is.
type copyCache struct {
	e           *Engine
	suitsDirect bool
	measured    atomic.Int64 // Options.FreePageCache, as of the last maintenance
	read        atomic.Int64 // bytes of recent copies, since the last maintenance
	tick        atomic.Int64 // counts maintenances; it spares reads the clock

	mu       sync.Mutex
	credit   int64 // bytes to cache
	lastRead time.Time
}

func (c *copyCache) init(e *Engine) {
	c.e = e
	c.suitsDirect = e.opts.WALIO == WALDirect || (e.opts.WALIO == WALAuto && env.SuitsDirectWrites(e.fs, e.dir))
}

// bytes returns the page cache that the directory can use now, or 0 if that is unknown.
func (c *copyCache) bytes() int64 { return max(c.e.opts.PageCacheBytes, c.measured.Load()) }

// noteRead counts a read of a file that sorting has written.
func (c *copyCache) noteRead(f *file, bytes int64) {
	memory := c.bytes()
	if memory == 0 || c.e.counts.writtenBytes.Load()-f.sortedAt < memory {
		c.read.Add(bytes)
	}
}

// update is called at each maintenance.
func (c *copyCache) update() {
	c.tick.Add(1)
	measure := c.e.opts.FreePageCache
	if measure != nil && (c.e.maintenance.idleTime() == 0 || c.measured.Load() == 0) {
		c.measured.Store(measure())
	}
	now, read := c.e.env.Clock.Now(), c.read.Swap(0)
	c.mu.Lock()
	defer c.mu.Unlock()
	if read > 0 {
		c.credit += cachedPerRead * read
		c.lastRead = now
	} else if now.Sub(c.lastRead) >= bufferedHold {
		c.credit = 0
	}
	c.credit = min(c.credit, max(c.bytes(), sortStepFiles*c.e.opts.SortedFileBytes))
}

// awaitedBytes returns the size of the tasks whose logs have a recent consumer that has not reached them.
func (c *copyCache) awaitedBytes(tasks []copyTask) (bytes int64) {
	oldest := max(c.tick.Load()-int64(bufferedHold/c.e.opts.MaintenanceInterval), 0)
	for i := range tasks {
		l := c.e.lookup(tasks[i].log)
		if l == nil {
			continue
		}
		l.mu.Lock()
		consumed := l.consumed
		l.mu.Unlock()
		if consumed.tick > oldest && consumed.from < tasks[i].first {
			bytes += tasks[i].bytes
		}
	}
	return bytes
}

// keeps reports whether a file of that size with the tasks is written through the page cache.
func (c *copyCache) keeps(kind jobKind, tasks []copyTask, bytes int64) bool {
	first := &tasks[0]
	switch {
	case !c.suitsDirect || kind == jobClean || first.class == classInternal || first.class == classCompacted:
		return true
	case first.to.level > 0 && c.bytes() >= mergeWindows*c.e.rewrite.maxStepBytes():
		return true
	case !kind.sorts():
		return false
	case cachedPerRead*c.awaitedBytes(tasks) >= bytes:
		return true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	lagging := c.credit >= bytes
	c.credit = max(c.credit-bytes, 0)
	return lagging
}
