package log

import (
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/planted"
)

// syncer makes the WAL durable. A sync covers everything that was published before it began, so one sync serves all
// waiting appends (group commit). Writes continue during a sync, and are covered by the next one.
//
// Each iteration of loop does the following:
//
//  1. It waits for a request, and then possibly a little longer so that more appends share the sync (gatherAppends).
//  2. It writes the appends that Log.LeaveForSync has left in the queue.
//  3. Under its lock, it takes the list of dirty logs and reads writer.publishedEnd as the target.
//  4. It syncs the files without the lock (sync). A failed sync fails the engine and is never retried, because the
//     contents of the disk are unknown afterwards.
//  5. It advances synced to the target (completeSync).
//  6. It advances the flushed offset of each dirty log and calls its listener, which acknowledges appends. Then it
//     writes a sync mark (report).
//
// Two goroutines run loop. One at a time performs steps 1 to 5 (busy), so syncs never overlap. If the next sync is
// requested before step 6 has ended, the other goroutine starts it, so that the disk does not wait for the listeners.
//
// Step 5 does wait for step 6 of the previous sync. Syncs are therefore reported in order, and when wait returns, the
// listeners of all earlier syncs have returned. Without that, a listener could read a log's positions before a
// truncation, and report them after the truncated replica has become the leader.
//
// A log's flushed offset advances to the end that was recorded in the list, not to its current end: records that were
// published during the sync may not be durable.
type syncer struct {
	e    *Engine
	mu   sync.Mutex
	idle sync.Cond // wakes a goroutine in acquire
	cond sync.Cond // wakes the goroutine in gatherAppends
	done sync.Cond // wakes the callers of wait, and completeSync

	want           position      // a sync is requested up to this position
	synced         atomic.Uint64 // position up to which everything is durable
	writtenEnd     atomic.Uint64 // end of the last write; advances before any log does, unlike writer.publishedEnd
	files          []*file       // may have unsynced bytes; in WAL order, each with a reference
	logs           []dirtyLog    // written since the last sync began
	busy           bool          // a goroutine performs steps 1 to 5; it may use lastBytes and lastTook without the lock
	active         int           // goroutines in steps 1 to 6, each of which will call acquire again
	mustWriteQueue bool          // write the queued items before the next sync (acceptQueued)
	startWriteBack bool          // a write-back is requested
	waiters        int           // goroutines in wait
	dirtyListID    uint64        // identifies the current logs; see Log.dirtyListID
	unsynced       int64         // unsynced bytes of logs with FlushAlways
	deferred       int64         // bytes of logs with flushDeferred, since the last sync began
	lastBytes      [2]int64      // FlushAlways bytes in the last two syncs, newest first
	meanBytes      atomic.Int64  // moving average of such bytes per sync
	lastTook       time.Duration // how long the last sync took
	markDue        bool          // see markSynced
	timer          env.Timer     // of requestWithin
	due            time.Time     // when the timer fires
	writeBackDue   atomic.Bool   // the timer of writeBackSoon is running
	lastAppends    int64         // between the starts of the last two syncs
	appendsBefore  int64         // the count of appends when the last sync began
	closed         bool
}

// dirtyLog is a log that was written up to end and is not synced yet. truncations is the log's truncation count at that
// moment; see advanceFlushed.
type dirtyLog struct {
	log         *Log
	end         offset
	truncations uint32
}

func (s *syncer) init() {
	s.idle.L, s.cond.L, s.done.L = &s.mu, &s.mu, &s.mu
	s.dirtyListID = 1
}

// syncedPosition returns the position up to which everything is durable.
func (s *syncer) syncedPosition() position { return position(s.synced.Load()) }

func (s *syncer) addFile(f *file) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.files = append(s.files, f)
}

// markDirty records that the log has been written up to end. The next sync advances its flushed offset.
func (s *syncer) markDirty(l *Log, end offset, truncations uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l.dirtyListID == s.dirtyListID {
		d := &s.logs[l.dirtyIndex]
		d.end, d.truncations = end, truncations
		return
	}
	l.dirtyListID, l.dirtyIndex = s.dirtyListID, int32(len(s.logs))
	s.logs = append(s.logs, dirtyLog{l, end, truncations})
}

// published advances writer.publishedEnd to p. bytes is the size of the new appends that wait for a sync, and deferred that of
// those which only occupy the flow's window until then.
//
// A sync reads all three under the lock, so it releases from the flow's window exactly the bytes that it covers. If they were counted later,
// a sync for another caller could cover them first, and no further sync would release them.
func (s *syncer) published(p position, bytes, deferred int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unsynced += bytes
	s.deferred += deferred
	s.e.write.publishedEnd.Store(uint64(p))
	if s.deferred >= s.e.flow.WindowBytes()/2 {
		s.requestLocked(p) // or appends would wait for the timer
	}
}

// request requests a sync up to p.
func (s *syncer) request(p position) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requestLocked(p)
}

// requestLocked is request with the lock held.
func (s *syncer) requestLocked(p position) {
	s.want = max(s.want, p)
	s.signal()
}

// signal wakes the goroutine that is about to sync, or else an idle one. The lock is held.
func (s *syncer) signal() {
	if !s.busy {
		s.idle.Signal()
		return
	}
	s.cond.Signal()
}

// writeBack makes the syncer start the kernel's write-back, or flush the ring. Neither makes data durable.
func (s *syncer) writeBack() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.startWriteBack = true
	s.signal()
}

// writeBackDelay is how long frames that need no sync, such as the sync mark, may exist only in the ring.
const writeBackDelay = 100 * time.Millisecond

// writeBackSoon calls writeBack within writeBackDelay.
func (s *syncer) writeBackSoon() {
	if !s.writeBackDue.Swap(true) {
		s.e.env.Clock.AfterFunc(writeBackDelay, func() {
			s.writeBackDue.Store(false)
			s.writeBack()
		})
	}
}

// requestWithin requests a sync after d at the latest.
func (s *syncer) requestWithin(d time.Duration) {
	due := s.e.env.Clock.Now().Add(d)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || !s.due.IsZero() && !due.Before(s.due) {
		return
	}
	s.due = due
	if s.timer != nil {
		s.timer.Stop()
	}
	s.timer = s.e.env.Clock.AfterFunc(d, func() {
		s.mu.Lock()
		s.due = time.Time{}
		s.mu.Unlock()
		if at := position(s.e.write.publishedEnd.Load()); at > s.syncedPosition() {
			s.request(at)
		}
	})
}

// wait waits until everything below p is durable. It returns an error if that will not happen.
func (s *syncer) wait(p position) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiters++
	defer func() { s.waiters-- }()
	s.requestLocked(p)
	for s.syncedPosition() < p {
		if err := s.e.Failed(); err != nil {
			return err
		}
		if s.closed {
			return asStorageError(ErrClosed)
		}
		s.done.Wait()
	}
	return nil
}

func (s *syncer) wakeWaiters() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.done.Broadcast()
	s.signal()
}

// releaseFiles releases the syncer's references. It is called when the syncer has stopped.
func (s *syncer) releaseFiles() {
	for _, f := range s.files {
		s.e.files.release(f)
	}
	s.files = nil
}

func (s *syncer) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.timer != nil {
		s.timer.Stop()
	}
	s.want = max(s.want, position(s.e.write.publishedEnd.Load()))
	s.closed = true
	s.signal()
}

// loop is the body of the syncer's two goroutines.
func (s *syncer) loop() {
	var logs []dirtyLog
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.acquire() {
		s.active++
		var target position
		logs, target = s.syncOnce(logs)
		s.busy = false
		if len(logs) > 0 && s.hasWork() {
			s.idle.Signal()
		}
		s.mu.Unlock()
		if target != 0 {
			s.report(logs, target)
		}
		clear(logs)
		logs = resetSlice(logs)
		s.mu.Lock()
		if s.active--; s.active > 0 {
			s.done.Broadcast()
		}
	}
}

// hasWork reports whether acquire would return, once no goroutine is busy. The lock is held.
func (s *syncer) hasWork() bool {
	return s.want > s.syncedPosition() || s.mustWriteQueue || s.startWriteBack || s.closed || s.e.Failed() != nil
}

// acquire waits until there is work and no goroutine is busy, and sets busy. It returns false if the syncer has stopped.
// The lock is held.
func (s *syncer) acquire() bool {
	for s.busy || !s.hasWork() {
		s.idle.Wait()
	}
	if s.e.Failed() != nil || s.closed && s.want <= s.syncedPosition() {
		s.done.Broadcast()
		s.idle.Broadcast()
		s.e.queue.wakeWriter() // it rejects the items that LeaveForSync has left in the queue
		return false
	}
	s.busy = true
	return true
}

// syncOnce performs steps 1 to 5. It returns the logs that it has synced and the new durable position, or no logs and 0 if
// it has not synced. spare is an empty slice, which it exchanges for the list of dirty logs. The lock is held, except
// during I/O.
func (s *syncer) syncOnce(spare []dirtyLog) ([]dirtyLog, position) {
	s.startWriteBack = false
	if s.want <= s.syncedPosition() && !s.mustWriteQueue { // only a write-back is requested; a sync would include it
		files := slices.Clone(s.files)
		s.mu.Unlock()
		s.e.background.scheduler.WAL.Begin(writeBackBytes)
		for _, f := range files {
			_ = f.handle.WriteBack() // the file's next sync reports any error
		}
		s.e.background.scheduler.WAL.End()
		s.mu.Lock()
		return spare, 0
	}
	s.gatherAppends()
	if s.mustWriteQueue {
		s.mustWriteQueue = false
		s.mu.Unlock()
		s.e.write.writeQueued(math.MaxInt, nil)
		s.mu.Lock()
		if s.want <= s.syncedPosition() {
			return spare, 0 // another goroutine is writing the queued items, and will request a sync
		}
	}
	logs, files := s.logs, slices.Clone(s.files)
	s.logs = spare
	s.dirtyListID++
	bytes, deferred := s.unsynced, s.deferred
	s.deferred = 0
	s.lastAppends = s.e.counts.appends.Load() - s.appendsBefore
	s.appendsBefore += s.lastAppends
	target := position(s.e.write.publishedEnd.Load())
	s.mu.Unlock()
	if err := s.e.Syncs.syncAndMeasure(files); err != nil {
		s.e.fail(err)
		logs, target = nil, 0
	} else {
		s.completeSync(target, bytes, deferred)
	}
	s.mu.Lock()
	return logs, target
}

const (
	// A sync of fewer than minGatherAppends has served so few producers that the syncer would often wait in vain.
	minGatherAppends = 8
	// The time of a sync of more than maxGatherBytes is dominated by its data, so waiting for more appends would save
	// nothing.
	maxGatherBytes = 256 << 10
	// The syncer waits for as long as the last sync took, at most maxGather. It does not wait if that is below minGather.
	minGather = 100 * time.Microsecond
	maxGather = time.Millisecond
)

// gatherAppends delays a sync until more producers have written, so that the sync serves them too. The lock is held.
//
// Producers that wait for their acknowledgements all write again after a sync. If the next sync began with the first
// append, all others would have to wait for one more sync. If it waited for all appends, the disk would be idle while
// the producers write, and the processors while they wait. So the syncer waits for half of the bytes that the last two
// syncs made durable together: one half of the producers writes while the appends of the other half are synced. With 64
// producers and one request in flight each, that gave a sixth more records than syncing immediately.
//
// It does not wait in these cases:
//
//   - No FlushAlways data has arrived, so the sync was requested for another reason.
//   - Enough bytes have arrived already.
//   - Recent syncs were large (maxGatherBytes), served few producers (minGatherAppends) or were very fast (minGather).
//   - A goroutine is blocked in wait, for example the sealer. Further appends may depend on its progress.
//
// A sync may therefore require the clock to advance. A test with a fake clock must advance it on a goroutine that does
// not wait for the sync.
func (s *syncer) gatherAppends() {
	wait := min(s.lastTook, maxGather)
	enough := (s.lastBytes[0] + s.lastBytes[1]) / 2
	arrived := func() int64 { return s.unsynced + int64(s.e.queue.inlineBytes()) }
	if n := arrived(); n == 0 || n >= enough || enough > maxGatherBytes || s.lastAppends < minGatherAppends || wait < minGather {
		return
	}
	// Each append wakes the syncer, which checks the condition and waits again. With those 64 producers that is 7%
	// faster than waking it once, because a processor that stays awake handles the next request sooner.
	env.WaitAtMost(s.e.env.Clock, &s.cond, wait, func() bool { return arrived() >= enough || s.waiters > 0 || s.closed || s.e.Failed() != nil })
}

// acceptQueued reports whether the syncer takes responsibility for writing the queued appends before its next sync. It
// declines when it is idle, and when more than MaxInline bytes are queued inline.
func (s *syncer) acceptQueued() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.active == 0 || s.e.queue.inlineBytes() > MaxInline {
		return false
	}
	s.mustWriteQueue = true
	s.signal()
	return true
}

// sync makes the files durable in WAL order. It syncs the directory entry of a new file before the file's data.
func (s *syncer) sync(files []*file) error {
	began := s.e.env.Clock.Now()
	for _, f := range files {
		if !f.dirSynced {
			if err := s.e.fs.SyncDir(filepath.Dir(f.path)); err != nil {
				return fmt.Errorf("sync the WAL's directory: %w", err)
			}
			f.dirSynced = true
		}
		if err := f.handle.SyncData(); err != nil {
			return fmt.Errorf("sync the WAL: %w", err)
		}
		s.e.counts.syncs.Add(1)
	}
	s.lastTook = s.e.env.Clock.Now().Sub(began)
	s.e.background.scheduler.ObserveSync(s.lastTook)
	if s.e.opts.Events.Synced != nil {
		s.e.opts.Events.Synced(s.lastTook)
	}
	return nil
}

// completeSync runs after a successful sync. It advances the durable position to target, and wakes the callers of wait.
// bytes is how much data of logs with FlushAlways the sync has made durable, and deferred the same for flushDeferred.
func (s *syncer) completeSync(target position, bytes, deferred int64) {
	s.e.zeroer.observe(bytes, s.lastTook)
	s.lastBytes = [2]int64{bytes, s.lastBytes[0]}
	if bytes > 0 {
		s.meanBytes.Store((3*s.meanBytes.Load() + bytes) / 4)
		s.e.background.scheduler.WAL.NoteAwaited()
	}
	s.mu.Lock()
	for s.active > 1 {
		s.done.Wait()
	}
	s.synced.Store(uint64(target))
	n := 0
	for n < len(s.files)-1 && s.files[n].id < target.File() {
		n++
	}
	done := slices.Clone(s.files[:n])
	s.files = slices.Delete(s.files, 0, n)
	s.unsynced -= bytes
	s.markDue = s.markDue || bytes > 0 || s.e.flushPolicy() != FlushNever
	s.done.Broadcast()
	s.mu.Unlock()
	s.e.flow.Synced(bytes+deferred, s.lastTook)
	for _, f := range done {
		s.e.files.release(f)
	}
}

// report performs step 6 for the logs of a sync up to target.
func (s *syncer) report(logs []dirtyLog, target position) {
	for i := range logs {
		logs[i].advanceFlushed()
	}
	s.markSynced(target)
}

// advanceFlushed advances the log's flushed offset to end, unless the log was truncated since it was marked as dirty.
//
// For example, offsets 10-19 are written and a sync begins with end 20. Meanwhile the log is truncated to 10 and
// receives other records at 10-14. That sync has not covered them, so it must not advance the flushed offset. The
// truncation has marked the log as dirty again, so a later sync does.
func (d *dirtyLog) advanceFlushed() {
	l := d.log
	l.mu.Lock()
	moved := d.truncations == l.truncations && d.end > l.flushed
	if moved {
		l.flushed = d.end
		if planted.Is(planted.SyncTooFar) {
			l.flushed = l.written
		}
	}
	f := l.listener
	l.mu.Unlock()
	// The listener is partition.Partition.onLogUpdate, which may now advance the high watermark.
	if moved && f != nil {
		f()
	}
}

// markSynced writes a sync mark, which is an empty control frame, unless another frame is about to be written.
//
// Each frame header records how far the WAL was durable when the frame was written, and recovery uses that to
// distinguish corruption from a torn tail (replay.go). Without a frame after the last sync, corruption of the most
// recently acknowledged records would look like a torn tail, and they would be dropped silently. Frames that were
// written during the sync cannot replace the mark, because they carry the previous position. The mark itself needs no
// sync.
//
// If a further sync is already requested, the mark is left to that one (markDue).
func (s *syncer) markSynced(target position) {
	s.mu.Lock()
	due := s.markDue && s.want <= target
	if due {
		s.markDue = false
	}
	s.mu.Unlock()
	if due && s.e.queue.empty() {
		_ = s.e.queue.pushAll([]item{{noSync: true}}, true)
		s.e.write.writeQueued(MaxInline, nil) // cheaper than waking the writer's goroutine
	}
}
