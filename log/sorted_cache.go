package log

// Which copies are written through the page cache. Consumers that keep up have read the records from the WAL before they are sorted, so
// most copies are not read for a long time, or never. The exceptions:
//
//   - Readers lag. They show that by reading copies that are so new that the page cache could still hold them.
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

// copyCache decides whether copies are cached, and knows how much page cache there is.
type copyCache struct {
	e           *Engine
	suitsDirect bool
	measured    atomic.Int64 // Options.FreePageCache, as of the last maintenance
	read        atomic.Int64 // bytes of recent copies, since the last maintenance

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

// keeps reports whether a file of that size, which starts with the task, is written through the page cache.
func (c *copyCache) keeps(kind jobKind, first *copyTask, bytes int64) bool {
	switch {
	case !c.suitsDirect || kind == jobClean || first.class == classInternal || first.class == classCompacted:
		return true
	case first.to.level > 0 && c.bytes() >= mergeWindows*c.e.rewrite.maxStepBytes():
		return true
	case !kind.sorts():
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	lagging := c.credit >= bytes
	c.credit = max(c.credit-bytes, 0)
	return lagging
}
