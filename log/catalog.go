package log

import (
	"iter"
	"slices"
	"time"
)

// catalog is the in-memory view of the files in the index. It keeps totals and the candidates of each background job up to date with
// every change, so that no periodic work has to visit all files. It does no I/O. sealer.mu guards it.
type catalog struct {
	limits fileLimits
	infos  map[uint32]*fileInfo // the values are replaced, never modified

	unlinked map[uint32]bool   // files that are gone from the disk, but still in the index
	retryAt  map[uint32]uint32 // when each postponed file becomes a candidate again, in seconds since 1970
	waiting  map[uint32]int64  // files whose remaining records are about to expire, and their live bytes when that was detected

	present           fileQueue // all files on the disk
	empty             fileQueue // without live records
	reclaimable       fileQueue // ranked by their share of live bytes; excludes those in expired
	expired           fileQueue // reclaimable files whose removed records have all merely expired; see expiredRank
	expiredNotWaiting fileQueue // the files in expired that are not in waiting
	deleted           fileQueue // with removed records, ranked by the start of their deletion deadline
	fragmented        fileQueue // WAL files with short runs or small frames
	small             fileQueue // worth copying only together with others
	postponed         fileQueue // ranked by retryAt

	live, dead int64
	// expiredDead is the dead bytes of the files whose removed records have all merely expired. expiredLive is the live
	// bytes of the files in expired.
	expiredDead, expiredLive int64
	// Live bytes of the reclaimable files, of those among them that are mostly dead, and of the fragmented files.
	reclaimableLive, mostlyDeadLive, fragmentedLive int64
}

// fileLimits are the thresholds that make a file a candidate.
type fileLimits struct {
	runBytes    int64         // Options.CompactRunBytes
	deadBytes   int64         // Options.CompactDeadBytes
	expiryDelay time.Duration // Options.ExpiryDelay
}

const (
	// framesPerRun defines small frames: more than this many make up one run of the target size. By default that is below 8 KiB.
	framesPerRun = 32
	// maxCopyPerFreed is the maximum number of live bytes that reclamation copies to free one byte.
	maxCopyPerFreed = 15
	// largeFrameBytes is the mean frame size from which a file is not sorted, however short its runs are. Sorting would
	// write bulk data twice to save few reads. Full batches of Kafka's default size are above this limit.
	largeFrameBytes = 12 << 10
	// expiredRanks is the number of ranks in catalog.expired.
	expiredRanks = 8
)

func (m fileLimits) smallFrames(f *fileInfo) bool {
	return f.frames > 0 && f.payload/f.frames < m.runBytes/framesPerRun
}

func (m fileLimits) shortRuns(f *fileInfo) bool {
	largeFrames := f.frames > 0 && f.payload/f.frames >= largeFrameBytes
	return f.live < m.runBytes*int64(f.runs) && !largeFrames
}

// expiredRank ranks a file by its share of dead bytes. The ranks are coarse, and the queue is read backwards, so that the newest of
// similar files comes first: its records have the longest to live, so copying them frees the space for the longest time.
func expiredRank(live, dead int64) uint32 { return uint32(expiredRanks * dead / (live + dead)) }

// deadBytes estimates the space that rewriting the file would free. The header of a live frame and the sync mark after
// it do not count, because removing those is left to sorting.
func (f *fileInfo) deadBytes() int64 {
	if f.kind != fileWAL {
		return f.total - f.live
	}
	headers := int64(0)
	if f.payload > 0 {
		headers = f.frames * f.live / f.payload * 2 * frameHeaderLen
	}
	dead := max(f.end-f.live-headers, 0)
	if f.live == f.payload && f.deletedAt == 0 && dead < f.live {
		return 0 // only checkpoints, which unlinking the file would write again
	}
	return dead
}

func newCatalog(limits fileLimits) catalog {
	return catalog{
		limits: limits, infos: map[uint32]*fileInfo{},
		unlinked: map[uint32]bool{}, retryAt: map[uint32]uint32{}, waiting: map[uint32]int64{},
	}
}

// put adds or replaces a file. Any change ends a postponement. A wait for retention ends only when a quarter of the
// live bytes are gone, because a file changes once for each of its logs, and each new decision reads all its runs.
func (c *catalog) put(f *fileInfo) {
	c.update(f.id, func() {
		c.infos[f.id] = f
		delete(c.retryAt, f.id)
		if f.live < c.waiting[f.id]/4*3 {
			delete(c.waiting, f.id)
		}
	})
}

func (c *catalog) remove(id uint32) {
	c.update(id, func() {
		delete(c.infos, id)
		delete(c.unlinked, id)
		delete(c.waiting, id)
		delete(c.retryAt, id)
	})
}

func (c *catalog) markUnlinked(id uint32) { c.update(id, func() { c.unlinked[id] = true }) }

// wait leaves a file to retention, unless the deletion deadline or the limit of dead bytes forbids that.
func (c *catalog) wait(id uint32) {
	if f := c.infos[id]; f != nil {
		c.update(id, func() { c.waiting[id] = f.live })
	}
}

// postpone hides a file with live records from the picker.
func (c *catalog) postpone(id uint32, until time.Time) {
	if f := c.infos[id]; f != nil && f.live > 0 {
		c.update(id, func() { c.retryAt[id] = uint32(until.Unix()) + 1 })
	}
}

// resume ends the postponements that expire at or before the given time.
func (c *catalog) resume(until time.Time) {
	for range c.postponed.countUpTo(until) {
		id := uint32(c.postponed[0])
		c.update(id, func() { delete(c.retryAt, id) })
	}
}

func (c *catalog) update(id uint32, change func()) {
	c.account(id, -1)
	change()
	c.account(id, +1)
}

// account adds a file to the totals and queues that it belongs to (sign +1), or removes it from them (-1).
func (c *catalog) account(id uint32, sign int64) {
	f := c.infos[id]
	if f == nil || c.unlinked[id] {
		return
	}
	dead := f.deadBytes()
	c.live += sign * f.live
	c.dead += sign * dead
	if f.onlyExpired() && f.live > 0 && f.kind != fileLinked {
		c.expiredDead += sign * dead
	}
	c.present.change(sign, 0, id)
	if f.live == 0 {
		c.empty.change(sign, 0, id)
		return
	}
	if f.kind == fileLinked {
		return // it stays until all of it is dead, as in Kafka
	}
	if f.deletedAt > 0 {
		c.deleted.change(sign, c.limits.deadlineStart(f), id)
	}
	if until, ok := c.retryAt[id]; ok {
		c.postponed.change(sign, until, id)
		return
	}
	if dead >= c.limits.deadBytes && dead*maxCopyPerFreed >= f.live {
		c.accountReclaimable(f, dead, sign)
		if dead > f.live {
			return
		}
	}
	switch {
	case f.kind == fileWAL && f.runs > 1 && (c.limits.shortRuns(f) || c.limits.smallFrames(f)):
		c.fragmented.change(sign, 0, id)
		c.fragmentedLive += sign * f.live
	case f.live < c.limits.runBytes || dead > f.live:
		c.small.change(sign, 0, id)
	}
}

func (c *catalog) accountReclaimable(f *fileInfo, dead, sign int64) {
	if f.onlyExpired() {
		c.expired.change(sign, expiredRank(f.live, dead), f.id)
		c.expiredLive += sign * f.live
		if _, waits := c.waiting[f.id]; !waits {
			c.expiredNotWaiting.change(sign, expiredRank(f.live, dead), f.id)
		}
		return
	}
	c.reclaimable.change(sign, uint32(100*f.live/(f.live+dead)), f.id)
	c.reclaimableLive += sign * f.live
	if dead > f.live {
		c.mostlyDeadLive += sign * f.live
	}
}

// backward yields the files of a queue in reverse order.
func (c *catalog) backward(q fileQueue) iter.Seq[*fileInfo] {
	return func(yield func(*fileInfo) bool) {
		for _, key := range slices.Backward(q) {
			if !yield(c.infos[uint32(key)]) {
				return
			}
		}
	}
}

// files yields the files of a queue in order.
func (c *catalog) files(q fileQueue) iter.Seq[*fileInfo] {
	return func(yield func(*fileInfo) bool) {
		for _, key := range q {
			if !yield(c.infos[uint32(key)]) {
				return
			}
		}
	}
}

// fileQueue is a set of files, ordered by a rank (the upper 32 bits) and then by file number.
type fileQueue []uint64

func (q *fileQueue) change(sign int64, rank, id uint32) {
	key := uint64(rank)<<32 | uint64(id)
	i, _ := slices.BinarySearch(*q, key)
	if sign > 0 {
		*q = slices.Insert(*q, i, key)
	} else {
		*q = slices.Delete(*q, i, i+1)
	}
}

// countUpTo counts the files with a rank up to t, in a queue that is ranked by time.
func (q fileQueue) countUpTo(t time.Time) int {
	n, _ := slices.BinarySearch(q, uint64(max(t.Unix()+1, 0))<<32)
	return n
}
