package catalog

import (
	"iter"
	"math"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/log/internal/format"
)

// Catalog is the in-memory view of the files in the index. It keeps totals and the candidates of each background job up to date with
// every change, so that no periodic work has to visit all files. It does no I/O. sealer.mu guards it.
type Catalog struct {
	Limits Limits
	Infos  map[uint32]*File // the values are replaced, never modified

	Erasure  bool              // see Engine.EnableErasure
	Unlinked map[uint32]bool   // files that are gone from the disk, but still in the index
	retryAt  map[uint32]uint32 // when each postponed file becomes a candidate again; see Seconds
	mustCopy map[uint32]bool   // files that erasure has refused since their last change
	SortAt   map[uint32]uint32 // like retryAt, for DeferSorting; 0 after that time

	present   queue // all files on the disk
	empty     queue // without live records
	deleted   queue // with removed records, ranked by the start of their deletion deadline
	unsorted  queue // not settled, by SortState.rank
	expiring  queue // likewise, but deferred; ranked by SortAt
	small     queue // settled, and worth copying only together with others
	scattered queue // see survey.go
	corrupt   queue // see corrupt_files.go
	postponed queue // ranked by retryAt
	// A file with enough dead bytes is in one of these. It counts as expired if all its removed records have merely expired.
	eraseDeleted deadQueue // in order
	eraseExpired deadQueue // see expiredRank
	copyExpired  deadQueue // likewise; files that erasure has left, or cannot change
	barelyDead   deadQueue // above MaxCopyPerFreed, and so copied only on a full disk; ranked like the next
	reclaimable  deadQueue // all others, ranked by their share of live bytes

	Live, Dead      int64
	waitingDead     int64 // the part of Dead in files that are postponed, or leave the disk only as a whole
	PostponedDead   int64 // the first of those
	mostlyDeadLive  int64 // live bytes of the reclaimable files that are mostly dead
	unsortedBytes   int64 // of level 0
	WaitingUnsorted int64 // like unsortedBytes, in files that are postponed
	SmallFramesLive int64 // the part of unsortedBytes in files with small frames
}

// deadQueue is a queue of files with their live bytes, and the dead bytes that the queue's job would free.
type deadQueue struct {
	files      queue
	live, dead int64
}

func (q *deadQueue) change(sign int64, rank uint32, f *File, dead int64) {
	q.files.change(sign, rank, f.ID)
	q.live += sign * f.Live
	q.dead += sign * dead
}

// Limits are the thresholds that make a file a candidate.
type Limits struct {
	RunBytes    int64         // Options.CompactRunBytes
	DeadBytes   int64         // Options.CompactDeadBytes
	ExpiryDelay time.Duration // Options.ExpiryDelay
}

const (
	// framesPerRun defines small frames: more than this many make up one run of the target size. By default that is below 8 KiB.
	framesPerRun = 32
	// MaxCopyPerFreed is the maximum number of live bytes that reclamation copies to free one byte, unless the disk is full.
	MaxCopyPerFreed = 15
	// largeWriteBytes is the mean size of a file's frames or runs from which remnants are cheap to clear. That reads and writes a block
	// for each end of a frame, and so takes about as many disk operations as the frame itself.
	largeWriteBytes = 128 << 10
	// expiredRanks is the number of ranks of files with expired records.
	expiredRanks = 8
)

func (m Limits) SmallFrames(f *File) bool {
	return f.Frames > 0 && f.Payload/f.Frames < m.RunBytes/framesPerRun
}

// expiredRank ranks a file by its share of dead bytes. The ranks are coarse, and the queue is read backwards, so that the newest of
// similar files comes first: its records have the longest to live, so copying them frees the space for the longest time.
func expiredRank(live, dead int64) uint32 { return uint32(expiredRanks * dead / (live + dead)) }

// DeadBytes estimates the space that rewriting the file would free. The header of a live frame and the sync mark after
// it do not count, because removing those is left to sorting.
func (f *File) DeadBytes() int64 {
	if f.Kind != format.FileWAL {
		return max(f.Total-f.Live-f.Erasure.Freed, 0)
	}
	headers := int64(0)
	if f.Payload > 0 {
		headers = f.Frames * f.Live / f.Payload * 2 * format.FrameHeaderLen
	}
	dead := max(f.Allocated()-f.Live-headers, 0)
	if f.Live == f.Payload && f.DeletedAt == 0 && dead < f.Live {
		return 0 // only checkpoints, which unlinking the file would write again
	}
	return dead
}

// Allocated returns the file's size without its holes.
func (f *File) Allocated() int64 { return f.End - f.Erasure.Freed }

// unerasedBytes returns the bytes that have become dead since the file's last erasure.
func (f *File) unerasedBytes() int64 {
	if f.Erasure.Live == 0 {
		return f.DeadBytes()
	}
	return f.Erasure.Live - f.Live
}

// HasLargeWrites reports whether the ranges that erasure finds in a file are likely to be so large that their remnants are cheap to clear.
func (f *File) HasLargeWrites() bool {
	if f.Kind == format.FileSorted {
		return f.Live >= largeWriteBytes*int64(f.Runs)
	}
	return f.Frames > 0 && f.Payload >= largeWriteBytes*f.Frames
}

func New(limits Limits) Catalog {
	return Catalog{
		Limits: limits, Infos: map[uint32]*File{},
		Unlinked: map[uint32]bool{}, retryAt: map[uint32]uint32{}, mustCopy: map[uint32]bool{}, SortAt: map[uint32]uint32{},
	}
}

// Put adds or replaces a file. Any change ends a postponement, and lets erasure try again.
func (c *Catalog) Put(f *File) {
	c.update(f.ID, func() {
		c.Infos[f.ID] = f
		delete(c.retryAt, f.ID)
		delete(c.mustCopy, f.ID)
	})
}

// Modify changes files without a change of the index. Only the sealer's goroutine may call it.
func (c *Catalog) Modify(ids []uint32, change func(*File)) {
	for _, id := range ids {
		if old := c.Infos[id]; old != nil {
			f := *old
			change(&f)
			c.Put(&f)
		}
	}
}

func (c *Catalog) Remove(id uint32) {
	c.update(id, func() {
		delete(c.Infos, id)
		delete(c.Unlinked, id)
		delete(c.SortAt, id)
		delete(c.mustCopy, id)
		delete(c.retryAt, id)
	})
}

func (c *Catalog) MarkUnlinked(id uint32) { c.update(id, func() { c.Unlinked[id] = true }) }

// CopyOnly leaves a file to the jobs that copy.
func (c *Catalog) CopyOnly(id uint32) {
	if c.Infos[id] != nil {
		c.update(id, func() { c.mustCopy[id] = true })
	}
}

func (c *Catalog) SetErasure(enabled bool) {
	next := New(c.Limits)
	next.Erasure, next.Infos, next.Unlinked, next.retryAt = enabled, c.Infos, c.Unlinked, c.retryAt
	next.SortAt = c.SortAt
	for f := range c.files(c.present) {
		next.account(f.ID, +1)
	}
	*c = next
}

// Erasable reports whether erasure may be tried on a file. Small frames would leave no whole block to free.
func (c *Catalog) Erasable(f *File) bool {
	return c.Erasure && !c.mustCopy[f.ID] && !c.Limits.SmallFrames(f)
}

// DeadlineStart is Limits.DeadlineStart, except that expired records get no delay where erasure is cheap.
func (c *Catalog) DeadlineStart(f *File) uint32 {
	start := c.Limits.DeadlineStart(f)
	if f.OnlyExpired() && f.UnerasedAt != 0 && c.Erasure && f.HasLargeWrites() {
		return min(start, f.UnerasedAt)
	}
	return start
}

// Postpone hides a file with live records from the picker.
func (c *Catalog) Postpone(id uint32, until time.Time) {
	if f := c.Infos[id]; f != nil && f.Live > 0 {
		c.update(id, func() { c.retryAt[id] = uint32(Seconds(until)) + 1 })
	}
}

// Resume ends the postponements that expire at or before the given time.
func (c *Catalog) Resume(until time.Time) {
	for range c.postponed.countUpTo(until) {
		id := uint32(c.postponed[0])
		c.update(id, func() { delete(c.retryAt, id) })
	}
}

// DeferSorting hides a file from sorting. It returns false if that has happened before.
func (c *Catalog) DeferSorting(id uint32, until time.Time) bool {
	if _, again := c.SortAt[id]; again || c.Infos[id] == nil {
		return false
	}
	c.update(id, func() { c.SortAt[id] = uint32(min(Seconds(until)+1, math.MaxUint32)) })
	return true
}

// ResumeSorting is Resume for DeferSorting.
func (c *Catalog) ResumeSorting(until time.Time) {
	for range c.expiring.countUpTo(until) {
		id := uint32(c.expiring[0])
		c.update(id, func() { c.SortAt[id] = 0 })
	}
}

func (c *Catalog) update(id uint32, change func()) {
	c.account(id, -1)
	change()
	c.account(id, +1)
}

// account adds a file to the totals and queues that it belongs to (sign +1), or removes it from them (-1).
func (c *Catalog) account(id uint32, sign int64) {
	f := c.Infos[id]
	if f == nil || c.Unlinked[id] {
		return
	}
	dead := f.DeadBytes()
	c.Live += sign * f.Live
	c.Dead += sign * dead
	if _, postponed := c.retryAt[id]; postponed || f.Live == 0 || f.Kind == format.FileLinked {
		c.waitingDead += sign * dead
	}
	c.present.change(sign, 0, id)
	if f.Corrupt {
		c.corrupt.change(sign, 0, id)
	}
	if f.Live == 0 {
		c.empty.change(sign, 0, id)
		return
	}
	if f.Kind == format.FileLinked {
		return // it stays until all of it is dead, as in Kafka
	}
	if f.DeletedAt > 0 {
		c.deleted.change(sign, c.DeadlineStart(f), id)
	}
	if until, ok := c.retryAt[id]; ok {
		c.postponed.change(sign, until, id)
		c.PostponedDead += sign * dead
		if !f.Sort.Settled && f.Sort.Level == 0 {
			c.WaitingUnsorted += sign * f.unsortedBytes()
		}
		return
	}
	if f.Scattered {
		c.scattered.change(sign, 0, id)
	}
	reclaimed := c.accountDead(f, dead, sign) && dead > f.Live
	switch {
	case !f.Sort.Settled:
		c.accountUnsorted(f, sign)
	case !reclaimed && (f.Live < c.Limits.RunBytes || dead > f.Live):
		c.small.change(sign, 0, id)
	}
}

func (c *Catalog) accountUnsorted(f *File, sign int64) {
	if until := c.SortAt[f.ID]; until > 0 {
		c.expiring.change(sign, until, f.ID)
		return
	}
	c.unsorted.change(sign, f.Sort.rank(), f.ID)
	if f.Sort.Level == 0 {
		c.unsortedBytes += sign * f.unsortedBytes()
	}
	if c.Limits.SmallFrames(f) {
		c.SmallFramesLive += sign * f.Live
	}
}

// accountDead accounts for a file in the queue of the job that frees its dead bytes, and reports whether there is one.
func (c *Catalog) accountDead(f *File, dead, sign int64) bool {
	unerased := f.unerasedBytes()
	erase := c.Erasable(f) && unerased >= max(c.Limits.DeadBytes, dead/2) // see erasure.isWorthwhile
	switch {
	case erase && f.OnlyExpired():
		c.eraseExpired.change(sign, expiredRank(f.Live, unerased), f, unerased)
	case erase && f.Live*MaxCopyPerFreed > unerased: // a nearly empty file is cheaper to copy
		c.eraseDeleted.change(sign, 0, f, unerased)
	case dead < c.Limits.DeadBytes:
		return false
	case dead*MaxCopyPerFreed < f.Live:
		c.barelyDead.change(sign, uint32(100*liveShare(f)), f, dead)
		return false
	case f.OnlyExpired():
		c.copyExpired.change(sign, expiredRank(f.Live, dead), f, dead)
	default:
		c.reclaimable.change(sign, uint32(100*liveShare(f)), f, dead)
		if dead > f.Live {
			c.mostlyDeadLive += sign * f.Live
		}
	}
	return true
}

// PresentFiles yields all files on the disk, by number. Like the other iterators, it must end before the catalog changes.
func (c *Catalog) PresentFiles() iter.Seq[*File] { return c.files(c.present) }

// EmptyFiles yields the files without live records.
func (c *Catalog) EmptyFiles() iter.Seq[*File] { return c.files(c.empty) }

// CorruptFiles yields the files that are marked as corrupt.
func (c *Catalog) CorruptFiles() iter.Seq[*File] { return c.files(c.corrupt) }

// FilesWithDeletions yields the files that have both live and removed records, by the start of their deletion deadline.
func (c *Catalog) FilesWithDeletions() iter.Seq[*File] { return c.files(c.deleted) }

// DeadlinesStartedBy counts those of them whose deadline has started at or before t.
func (c *Catalog) DeadlinesStartedBy(t time.Time) int { return c.deleted.countUpTo(t) }

// NumScattered counts the files that wait to be copied because they are scattered.
func (c *Catalog) NumScattered() int { return len(c.scattered) }

// backward yields the files of a queue in reverse order.
func (c *Catalog) backward(q queue) iter.Seq[*File] {
	return func(yield func(*File) bool) {
		for _, key := range slices.Backward(q) {
			if !yield(c.Infos[uint32(key)]) {
				return
			}
		}
	}
}

// files yields the files of a queue in order.
func (c *Catalog) files(q queue) iter.Seq[*File] {
	return func(yield func(*File) bool) {
		for _, key := range q {
			if !yield(c.Infos[uint32(key)]) {
				return
			}
		}
	}
}

// queue is a set of files, ordered by a rank (the upper 32 bits) and then by file number.
type queue []uint64

func (q *queue) change(sign int64, rank, id uint32) {
	key := uint64(rank)<<32 | uint64(id)
	i, _ := slices.BinarySearch(*q, key)
	if sign > 0 {
		*q = slices.Insert(*q, i, key)
	} else {
		*q = slices.Delete(*q, i, i+1)
	}
}

// Seconds is the time scale of postponements and deletion deadlines. It is monotonic, and close enough to the Unix time to be stored:
// see Stats.ClampTimes.
func Seconds(t time.Time) int64 { return monotime.Of(t).Seconds() }

// countUpTo counts the files with a rank up to t, in a queue that is ranked by time.
func (q queue) countUpTo(t time.Time) int {
	n, _ := slices.BinarySearch(q, uint64(max(Seconds(t)+1, 0))<<32)
	return n
}

// countBelow counts the files with a lower rank.
func (q queue) countBelow(rank uint32) int {
	n, _ := slices.BinarySearch(q, uint64(rank)<<32)
	return n
}
