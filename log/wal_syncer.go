package log

import (
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/internal/planted"
)

// syncer makes the WAL durable, on a goroutine of its own. A sync covers everything that was written before it began, so one sync serves
// all appends that wait.
type syncer struct {
	e    *Engine
	mu   sync.Mutex
	cond sync.Cond // wakes the syncer's goroutine
	done sync.Cond // wakes the callers of wait

	want           position      // sync at least up to here
	synced         atomic.Uint64 // position up to which everything is durable
	publishing     atomic.Uint64 // position of the end of the last write; it moves before any log does, and writer.at after all
	files          []*file       // that may have unsynced bytes, in order; the syncer has a reference to each
	logs           []dirtyLog    // written since the last sync began
	busy           bool          // the goroutine has work to do
	queued         bool          // write what is queued before the next sync (acceptQueued)
	startWriteBack bool          // tell the kernel to begin writing to the disk
	waiters        int           // goroutines in wait
	round          uint64        // number of the list logs
	unsynced       int64         // bytes of logs with FlushAlways
	lastBytes      [2]int64      // how many such bytes the last two syncs made durable, the last one first
	meanBytes      atomic.Int64  // moving average of such bytes per sync
	lastTook       time.Duration // how long the last sync took
	markDue        bool          // see markSynced; the goroutine's own
	timer          env.Timer     // of requestWithin
	due            time.Time     // when it fires
	writeBackDue   atomic.Bool   // the timer of writeBackSoon is running
	appendsBefore  int64         // the count of appends when the last sync began
	pacer          pacer
	hurry          chan struct{} // ends the wait of a paced sync
	closed         bool
}

// dirtyLog is a log that was written up to end. gen is its number of truncations at that moment: if it has changed when the sync is done,
// the log may end elsewhere, and its flushed end must not move to end.
type dirtyLog struct {
	log *Log
	end offset
	gen uint32
}

func (s *syncer) init() {
	s.cond.L, s.done.L = &s.mu, &s.mu
	s.round = 1
	s.hurry = make(chan struct{}, 1)
}

// position returns the position up to which everything is durable.
func (s *syncer) position() position { return position(s.synced.Load()) }

func (s *syncer) addFile(f *file) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.files = append(s.files, f)
}

// dirty notes that the log has been written up to end.
func (s *syncer) dirty(l *Log, end offset, gen uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l.dirtyRound == s.round {
		d := &s.logs[l.dirtyIndex]
		d.end, d.gen = end, gen
		return
	}
	l.dirtyRound, l.dirtyIndex = s.round, int32(len(s.logs))
	s.logs = append(s.logs, dirtyLog{l, end, gen})
}

// request requests a sync up to p. bytes is the size of the appends that wait for it.
func (s *syncer) request(p position, bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requestLocked(p, bytes)
}

// requestLocked is request with the lock held.
func (s *syncer) requestLocked(p position, bytes int64) {
	s.unsynced += bytes
	s.e.flow.setUnsynced(s.unsynced)
	s.want = max(s.want, p)
	s.signal()
}

// signal wakes the syncer's goroutine. The lock is held.
func (s *syncer) signal() {
	s.cond.Signal()
	if s.pacer.paced && s.urgent() {
		select {
		case s.hurry <- struct{}{}:
		default:
		}
	}
}

func (s *syncer) newAppends() int64 { return s.e.counts.appends.Load() - s.appendsBefore }

// urgent reports whether the next sync must not be paced. The lock is held.
func (s *syncer) urgent() bool {
	return s.newAppends() >= maxPacedAppends || s.unsynced >= maxPacedBytes || s.waiters > 0 || s.closed || s.e.Failed() != nil
}

// pace waits as long as the pacer says, without waking up for each append. The lock is held. Like gatherAppends, it needs time to pass.
func (s *syncer) pace() {
	delay := s.pacer.delay(s.e.env.Clock.Now())
	if delay <= 0 {
		return
	}
	timer := s.e.env.Clock.NewTimer(delay)
	defer timer.Stop()
	for due := false; !due && !s.urgent(); s.mu.Lock() {
		s.mu.Unlock()
		select {
		case <-timer.C():
			due = true
		case <-s.hurry:
		}
	}
}

// writeBack makes the syncer start the kernel's write-back, or flush the ring. Neither makes data durable.
func (s *syncer) writeBack() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.startWriteBack = true
	s.cond.Signal()
}

// writeBackDelay is how long frames that need no sync, such as the sync marker, may stay in the ring only.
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
		if at := position(s.e.write.at.Load()); at > s.position() {
			s.request(at, 0)
		}
	})
}

// wait waits until everything below p is durable. It returns an error if that will not happen.
func (s *syncer) wait(p position) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiters++
	defer func() { s.waiters-- }()
	s.requestLocked(p, 0)
	for s.position() < p {
		if err := s.e.Failed(); err != nil {
			return err
		}
		if s.closed {
			return storage(ErrClosed)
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
	s.want = max(s.want, position(s.e.write.at.Load()))
	s.closed = true
	s.signal()
}

func (s *syncer) run() {
	for {
		s.mu.Lock()
		s.busy = false
		for s.want <= s.position() && !s.queued && !s.startWriteBack && !s.closed && s.e.Failed() == nil {
			s.cond.Wait()
		}
		if s.e.Failed() != nil || s.closed && s.want <= s.position() {
			s.done.Broadcast()
			s.mu.Unlock()
			s.e.queue.wakeWriter() // it refuses what LeaveForSync has left in the queue
			return
		}
		s.busy, s.startWriteBack = true, false
		if s.want <= s.position() && !s.queued { // a sync would write everything anyway
			files := slices.Clone(s.files)
			s.mu.Unlock()
			for _, f := range files {
				_ = f.handle.WriteBack() // an error shows at the file's next sync
			}
			continue
		}
		if s.pacer.paced {
			s.pace()
		} else {
			s.gatherAppends()
		}
		if s.queued {
			s.queued = false
			s.mu.Unlock()
			s.e.write.writeQueued(math.MaxInt, nil)
			s.mu.Lock()
			if s.want <= s.position() {
				s.mu.Unlock()
				continue // another goroutine writes the queue, and will request a sync
			}
		}
		logs, files := s.logs, slices.Clone(s.files)
		s.logs = nil
		s.round++
		appends, bytes := s.newAppends(), s.unsynced
		s.appendsBefore += appends
		target := position(s.e.write.at.Load())
		s.mu.Unlock()
		if err := s.e.Syncs.measure(files); err != nil {
			s.e.fail(err)
			continue
		}
		s.lastBytes = [2]int64{bytes, s.lastBytes[0]}
		if bytes > 0 {
			s.meanBytes.Store((3*s.meanBytes.Load() + bytes) / 4)
		}
		s.publish(logs, target, appends, bytes)
	}
}

const (
	// minGatherBytes: if the last sync made fewer bytes durable, it served a single producer, so waiting for more appends would not help.
	minGatherBytes = 4 << 10
	// maxGatherBytes: a sync of so many bytes takes its time for the bytes. Waiting for more appends would save nothing.
	maxGatherBytes = 256 << 10
	// The syncer waits for as long as the last sync took, at most maxGather. It does not wait if that is below minGather.
	minGather = 100 * time.Microsecond
	maxGather = time.Millisecond
)

// gatherAppends waits before a sync until more producers have written, so that the sync serves them too. The lock is held.
//
// Producers that wait for their acknowledgements all write again after a sync. If the next sync began with the first append, all others
// would wait for one more sync. If it waited for all appends, the disk would be idle while the producers write, and the processors while
// they wait. So the syncer waits for half of the bytes that the last two syncs made durable together: one half of the producers writes
// while the appends of the other half are synced. With 64 producers, each with one request on its way, that brought a sixth more records
// than a sync that begins at once.
//
// The syncer does not wait while a goroutine is in wait, for example the sealer: the appends may depend on it.
//
// So a sync may need time to pass. A test with a fake clock must advance it on a goroutine that does not wait for the sync.
func (s *syncer) gatherAppends() {
	wait := min(s.lastTook, maxGather)
	enough := (s.lastBytes[0] + s.lastBytes[1]) / 2
	arrived := func() int64 { return s.unsynced + int64(s.e.queue.inlineBytes()) }
	if n := arrived(); n == 0 || n >= enough || enough > maxGatherBytes || s.lastBytes[0] < minGatherBytes || wait < minGather {
		return
	}
	// Each append wakes the syncer, which only looks and waits again. That is faster than waking it once, by 7% with those 64
	// producers: a processor that stays awake takes up the next request sooner.
	env.WaitAtMost(s.e.env.Clock, &s.cond, wait, func() bool { return arrived() >= enough || s.waiters > 0 || s.closed || s.e.Failed() != nil })
}

// acceptQueued reports whether the syncer will have the queued appends written before its next sync. It refuses while it waits for
// work, and when more than MaxInline bytes are queued inline.
func (s *syncer) acceptQueued() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.busy || s.e.queue.inlineBytes() > MaxInline {
		return false
	}
	s.queued = true
	s.signal()
	return true
}

// sync makes the files durable, in the order of the WAL, and the directory entry of each before its data.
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
	if s.e.opts.Events.Synced != nil {
		s.e.opts.Events.Synced(s.lastTook)
	}
	return nil
}

// publish moves the flushed ends of the logs, and wakes those who wait for them.
func (s *syncer) publish(logs []dirtyLog, target position, appends, bytes int64) {
	s.mu.Lock()
	s.synced.Store(uint64(target))
	n := 0
	for n < len(s.files)-1 && s.files[n].id < target.file() {
		n++
	}
	done := slices.Clone(s.files[:n])
	s.files = slices.Delete(s.files, 0, n)
	s.unsynced -= bytes
	if s.e.opts.PaceSyncs {
		s.pacer.observe(s.e.env.Clock.Now(), s.lastTook, appends, bytes, s.unsynced+int64(s.e.queue.inlineBytes()))
	}
	s.e.flow.setUnsynced(s.unsynced)
	s.done.Broadcast()
	s.mu.Unlock()
	for _, f := range done {
		s.e.files.release(f)
	}
	for i := range logs {
		logs[i].flush()
	}
	s.markSynced(target, bytes)
}

// flush moves the log's flushed end, unless the log was truncated meanwhile. Then a later sync does it.
func (d *dirtyLog) flush() {
	l := d.log
	l.mu.Lock()
	moved := d.gen == l.truncations && d.end > l.flushed
	if moved {
		l.flushed = d.end
		if planted.Is(planted.SyncTooFar) {
			l.flushed = l.written
		}
	}
	f := l.listener
	l.mu.Unlock()
	if moved && f != nil {
		f()
	}
}

// markSynced writes an empty frame if no other frame is about to follow. Each frame's header says how far the WAL was durable. Without the
// empty one, a recovery could not tell damage to the records that were acknowledged last from a torn tail. The frame itself needs no sync.
// Frames that were written during the sync don't tell of it, so they don't count. bytes is how much the sync has made durable for logs with
// FlushAlways. If a further sync is requested, that one writes the frame.
func (s *syncer) markSynced(target position, bytes int64) {
	s.markDue = s.markDue || bytes > 0 || s.e.opts.FlushPolicy != FlushNever
	s.mu.Lock()
	further := s.want > target
	s.mu.Unlock()
	if further {
		return
	}
	if s.markDue && s.e.queue.empty() {
		_ = s.e.queue.pushAll([]item{{lazy: true}}, true)
		s.e.write.writeQueued(MaxInline, nil) // cheaper than waking the writer's goroutine
	}
	s.markDue = false
}
