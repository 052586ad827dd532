package log

// Recent WAL data is served from memory: that of direct files from the ring, that of buffered files through a mapping of the page cache.

import (
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/mapped"
	"github.com/streambus/streambus/log/internal/ring"
)

// ringRetention is how long data stays in a ring that is not full. It outlasts a consumer's session timeout and the rebalance after it.
const ringRetention = time.Minute

// recentData is the memory for recent WAL data. Both parts cover about the last Options.RecentBytes, and a file uses only one of them.
type recentData struct {
	ring       *ring.Ring
	mappings   *mapped.Files
	maxFiles   uint32
	newest     atomic.Uint32 // number of the active WAL file
	diskReads  atomic.Int64  // bytes that Log.Read has found evicted from the ring; ioSelector resets it
	largeReads atomic.Int64  // likewise, bytes of large spans that it has found in the ring

	// The end of the WAL now, at the last maintenance, and at the one before. See read_verify.go.
	end         *atomic.Uint64
	lastEnd     uint64
	justWritten atomic.Uint64
}

func newRecentData(o *Options, end *atomic.Uint64) *recentData {
	files := o.RecentBytes / o.FileBytes
	return &recentData{
		ring: ring.New(o.Env.Clock, o.RecentBytes, o.FileBytes), mappings: mapped.New(int(files), o.FileBytes), maxFiles: uint32(files), end: end,
	}
}

// expire is called at each maintenance.
func (r *recentData) expire(retention time.Duration) {
	r.justWritten.Store(r.lastEnd)
	r.lastEnd = r.end.Load()
	r.ring.Expire(retention)
	r.mappings.Sweep()
}

func (r *recentData) close() {
	r.ring.Close()
	r.mappings.Close()
}

// releaseMemory makes further reads of a file that is no longer written use its descriptor.
func (f *file) releaseMemory() {
	if f.direct != nil {
		f.direct.Release()
	}
	f.unmap()
}

// unmap ends the mapping of a buffered file. Its pages stay in the page cache.
func (f *file) unmap() {
	if f.direct == nil && f.createdByProcess {
		f.table.recent.mappings.Remove(f.id)
	}
}

// spanSource returns the file for a span from begin to end. Its descriptor is hidden unless the span has left the ring, because the disk
// may not have the span yet.
func (f *file) spanSource(begin, end int64) *spanFile {
	if f.direct != nil {
		if !f.direct.Evicted(end) {
			if end-begin >= largeSpanBytes {
				f.table.recent.largeReads.Add(end - begin)
			}
			return &f.ringSpans
		}
		f.table.recent.diskReads.Add(end - begin)
	}
	return &f.spans
}

// InMemory implements env.Viewer.
func (s *spanFile) InMemory() bool { return s == &s.owner.ringSpans }

// View implements env.Viewer. Older files are not mapped: they may have left the page cache, and page faults are a slow way to read.
func (s *spanFile) View(pos int64) (env.View, bool) {
	f, recent := s.owner, s.owner.table.recent
	switch {
	case s.InMemory():
		return f.direct.View(pos)
	case f.direct == nil && f.createdByProcess && recent.newest.Load()-f.id < recent.maxFiles && f.suspectUntil.Load() == 0:
		return recent.mappings.View(f.id, s.File, pos)
	}
	return env.View{}, false
}

// directHandle is the handle of a direct file. It combines an ordinary descriptor with the bytes in the ring.
type directHandle struct {
	env.File
	direct *ring.File
}

func (h *directHandle) ReadAt(p []byte, off int64) (int, error) {
	return h.direct.ReadAt(h.File, p, off)
}

// Prefetch implements env.Prefetcher.
func (h *directHandle) Prefetch(off, length int64) {
	if h.direct.Evicted(off + 1) {
		env.Prefetch(h.File, off, length)
	}
}

func (h *directHandle) Fd() (uintptr, bool) { return 0, false }

func (h *directHandle) WriteBack() error { return h.direct.Flush() }

func (h *directHandle) SyncData() error {
	if err := h.direct.Flush(); err != nil {
		return err
	}
	return h.File.SyncData()
}
