package log

import (
	"iter"
	"math"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/monotime"
	"github.com/streambus/streambus/log/internal/format"
)

// catalog is the in-memory view of the files in the index. It keeps totals and the candidates of each background job up to date with
// every change, so that no periodic work has to visit all files. It does no I/O. sealer.mu guards it.
type catalog struct {
	limits fileLimits
	infos  map[uint32]*fileInfo // the values are replaced, never modified

	erasure  bool              // see Engine.EnableErasure
	unlinked map[uint32]bool   // files that are gone from the disk, but still in the index
	retryAt  map[uint32]uint32 // when each postponed file becomes a candidate again; see seconds
	mustCopy map[uint32]bool   // files that erasure has refused since their last change
	sortAt   map[uint32]uint32 // like retryAt, for deferSorting; 0 after that time

	present   fileQueue // all files on the disk
	empty     fileQueue // without live records
	deleted   fileQueue // with removed records, ranked by the start of their deletion deadline
	unsorted  fileQueue // not settled, by sortState.rank
	expiring  fileQueue // likewise, but deferred; ranked by sortAt
	small     fileQueue // settled, and worth copying only together with others
	scattered fileQueue // see survey.go
	corrupt   fileQueue // see corrupt_files.go
	postponed fileQueue // ranked by retryAt
	// A file with enough dead bytes is in one of these. It counts as expired if all its removed records have merely expired.
	eraseDeleted deadQueue // in order
	eraseExpired deadQueue // see expiredRank
	copyExpired  deadQueue // likewise; files that erasure has left, or cannot change
	barelyDead   deadQueue // above maxCopyPerFreed, and so copied only on a full disk; ranked like the next
	reclaimable  deadQueue // all others, ranked by their share of live bytes

	live, dead      int64
	waitingDead     int64 // the part of dead in files that are postponed, or leave the disk only as a whole
	postponedDead   int64 // the first of those
	mostlyDeadLive  int64 // live bytes of the reclaimable files that are mostly dead
	unsortedBytes   int64 // of level 0
	waitingUnsorted int64 // like unsortedBytes, in files that are postponed
	smallFramesLive int64 // the part of unsortedBytes in files with small frames
}

// deadQueue is a queue of files with their live bytes, and the dead bytes that the queue's job would free.
type deadQueue struct {
	files      fileQueue
	live, dead int64
}

func (q *deadQueue) change(sign int64, rank uint32, f *fileInfo, dead int64) {
	q.files.change(sign, rank, f.id)
	q.live += sign * f.live
	q.dead += sign * dead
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
	// maxCopyPerFreed is the maximum number of live bytes that reclamation copies to free one byte, unless the disk is full.
	maxCopyPerFreed = 15
	// largeWriteBytes is the mean size of a file's frames or runs from which remnants are cheap to clear. That reads and writes a block
	// for each end of a frame, and so takes about as many disk operations as the frame itself.
	largeWriteBytes = 128 << 10
	// expiredRanks is the number of ranks of files with expired records.
	expiredRanks = 8
)

func (m fileLimits) smallFrames(f *fileInfo) bool {
	return f.frames > 0 && f.payload/f.frames < m.runBytes/framesPerRun
}

// expiredRank ranks a file by its share of dead bytes. The ranks are coarse, and the queue is read backwards, so that the newest of
// similar files comes first: its records have the longest to live, so copying them frees the space for the longest time.
func expiredRank(live, dead int64) uint32 { return uint32(expiredRanks * dead / (live + dead)) }

// deadBytes estimates the space that rewriting the file would free. The header of a live frame and the sync mark after
// it do not count, because removing those is left to sorting.
func (f *fileInfo) deadBytes() int64 {
	if f.kind != format.FileWAL {
		return max(f.total-f.live-f.erasure.freed, 0)
	}
	headers := int64(0)
	if f.payload > 0 {
		headers = f.frames * f.live / f.payload * 2 * format.FrameHeaderLen
	}
	dead := max(f.allocated()-f.live-headers, 0)
	if f.live == f.payload && f.deletedAt == 0 && dead < f.live {
		return 0 // only checkpoints, which unlinking the file would write again
	}
	return dead
}

// allocated returns the file's size without its holes.
func (f *fileInfo) allocated() int64 { return f.end - f.erasure.freed }

// unerasedBytes returns the bytes that have become dead since the file's last erasure.
func (f *fileInfo) unerasedBytes() int64 {
	if f.erasure.live == 0 {
		return f.deadBytes()
	}
	return f.erasure.live - f.live
}

// hasLargeWrites reports whether the ranges that erasure finds in a file are likely to be so large that their remnants are cheap to clear.
func (f *fileInfo) hasLargeWrites() bool {
	if f.kind == format.FileSorted {
		return f.live >= largeWriteBytes*int64(f.runs)
	}
	return f.frames > 0 && f.payload >= largeWriteBytes*f.frames
}

func newCatalog(limits fileLimits) catalog {
	return catalog{
		limits: limits, infos: map[uint32]*fileInfo{},
		unlinked: map[uint32]bool{}, retryAt: map[uint32]uint32{}, mustCopy: map[uint32]bool{}, sortAt: map[uint32]uint32{},
	}
}

// put adds or replaces a file. Any change ends a postponement, and lets erasure try again.
func (c *catalog) put(f *fileInfo) {
	c.update(f.id, func() {
		c.infos[f.id] = f
		delete(c.retryAt, f.id)
		delete(c.mustCopy, f.id)
	})
}

// modify changes files without a change of the index. Only the sealer's goroutine may call it.
func (c *catalog) modify(ids []uint32, change func(*fileInfo)) {
	for _, id := range ids {
		if old := c.infos[id]; old != nil {
			f := *old
			change(&f)
			c.put(&f)
		}
	}
}

func (c *catalog) remove(id uint32) {
	c.update(id, func() {
		delete(c.infos, id)
		delete(c.unlinked, id)
		delete(c.sortAt, id)
		delete(c.mustCopy, id)
		delete(c.retryAt, id)
	})
}

func (c *catalog) markUnlinked(id uint32) { c.update(id, func() { c.unlinked[id] = true }) }

// copyOnly leaves a file to the jobs that copy.
func (c *catalog) copyOnly(id uint32) {
	if c.infos[id] != nil {
		c.update(id, func() { c.mustCopy[id] = true })
	}
}

func (c *catalog) setErasure(enabled bool) {
	next := newCatalog(c.limits)
	next.erasure, next.infos, next.unlinked, next.retryAt = enabled, c.infos, c.unlinked, c.retryAt
	next.sortAt = c.sortAt
	for f := range c.files(c.present) {
		next.account(f.id, +1)
	}
	*c = next
}

// erasable reports whether erasure may be tried on a file. Small frames would leave no whole block to free.
func (c *catalog) erasable(f *fileInfo) bool {
	return c.erasure && !c.mustCopy[f.id] && !c.limits.smallFrames(f)
}

// deadlineStart is fileLimits.deadlineStart, except that expired records get no delay where erasure is cheap.
func (c *catalog) deadlineStart(f *fileInfo) uint32 {
	start := c.limits.deadlineStart(f)
	if f.onlyExpired() && f.unerasedAt != 0 && c.erasure && f.hasLargeWrites() {
		return min(start, f.unerasedAt)
	}
	return start
}

// postpone hides a file with live records from the picker.
func (c *catalog) postpone(id uint32, until time.Time) {
	if f := c.infos[id]; f != nil && f.live > 0 {
		c.update(id, func() { c.retryAt[id] = uint32(seconds(until)) + 1 })
	}
}

// resume ends the postponements that expire at or before the given time.
func (c *catalog) resume(until time.Time) {
	for range c.postponed.countUpTo(until) {
		id := uint32(c.postponed[0])
		c.update(id, func() { delete(c.retryAt, id) })
	}
}

// deferSorting hides a file from sorting. It returns false if that has happened before.
func (c *catalog) deferSorting(id uint32, until time.Time) bool {
	if _, again := c.sortAt[id]; again || c.infos[id] == nil {
		return false
	}
	c.update(id, func() { c.sortAt[id] = uint32(min(seconds(until)+1, math.MaxUint32)) })
	return true
}

// resumeSorting is resume for deferSorting.
func (c *catalog) resumeSorting(until time.Time) {
	for range c.expiring.countUpTo(until) {
		id := uint32(c.expiring[0])
		c.update(id, func() { c.sortAt[id] = 0 })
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
	if _, postponed := c.retryAt[id]; postponed || f.live == 0 || f.kind == format.FileLinked {
		c.waitingDead += sign * dead
	}
	c.present.change(sign, 0, id)
	if f.corrupt {
		c.corrupt.change(sign, 0, id)
	}
	if f.live == 0 {
		c.empty.change(sign, 0, id)
		return
	}
	if f.kind == format.FileLinked {
		return // it stays until all of it is dead, as in Kafka
	}
	if f.deletedAt > 0 {
		c.deleted.change(sign, c.deadlineStart(f), id)
	}
	if until, ok := c.retryAt[id]; ok {
		c.postponed.change(sign, until, id)
		c.postponedDead += sign * dead
		if !f.sort.settled && f.sort.level == 0 {
			c.waitingUnsorted += sign * f.unsortedBytes()
		}
		return
	}
	if f.scattered {
		c.scattered.change(sign, 0, id)
	}
	reclaimed := c.accountDead(f, dead, sign) && dead > f.live
	switch {
	case !f.sort.settled:
		c.accountUnsorted(f, sign)
	case !reclaimed && (f.live < c.limits.runBytes || dead > f.live):
		c.small.change(sign, 0, id)
	}
}

func (c *catalog) accountUnsorted(f *fileInfo, sign int64) {
	if until := c.sortAt[f.id]; until > 0 {
		c.expiring.change(sign, until, f.id)
		return
	}
	c.unsorted.change(sign, f.sort.rank(), f.id)
	if f.sort.level == 0 {
		c.unsortedBytes += sign * f.unsortedBytes()
	}
	if c.limits.smallFrames(f) {
		c.smallFramesLive += sign * f.live
	}
}

// accountDead accounts for a file in the queue of the job that frees its dead bytes, and reports whether there is one.
func (c *catalog) accountDead(f *fileInfo, dead, sign int64) bool {
	unerased := f.unerasedBytes()
	erase := c.erasable(f) && unerased >= max(c.limits.deadBytes, dead/2) // see erasure.isWorthwhile
	switch {
	case erase && f.onlyExpired():
		c.eraseExpired.change(sign, expiredRank(f.live, unerased), f, unerased)
	case erase && f.live*maxCopyPerFreed > unerased: // a nearly empty file is cheaper to copy
		c.eraseDeleted.change(sign, 0, f, unerased)
	case dead < c.limits.deadBytes:
		return false
	case dead*maxCopyPerFreed < f.live:
		c.barelyDead.change(sign, uint32(100*liveShare(f)), f, dead)
		return false
	case f.onlyExpired():
		c.copyExpired.change(sign, expiredRank(f.live, dead), f, dead)
	default:
		c.reclaimable.change(sign, uint32(100*liveShare(f)), f, dead)
		if dead > f.live {
			c.mostlyDeadLive += sign * f.live
		}
	}
	return true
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

// seconds is the time scale of postponements and deletion deadlines. It is monotonic, and close enough to the Unix time to be stored:
// see fileStats.clampTimes.
func seconds(t time.Time) int64 { return monotime.Of(t).Seconds() }

// countUpTo counts the files with a rank up to t, in a queue that is ranked by time.
func (q fileQueue) countUpTo(t time.Time) int {
	n, _ := slices.BinarySearch(q, uint64(max(seconds(t)+1, 0))<<32)
	return n
}

// countBelow counts the files with a lower rank.
func (q fileQueue) countBelow(rank uint32) int {
	n, _ := slices.BinarySearch(q, uint64(rank)<<32)
	return n
}
