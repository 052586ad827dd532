package log

import (
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/index"
	"github.com/streambus/streambus/log/internal/stored"
)

const (
	defaultMaintenance = time.Second
	defaultRetention   = 5 * time.Minute
	// fullDiskRetention is the maximum interval between retention runs while the disk is full.
	fullDiskRetention = 5 * time.Second
	// highWatermarkInterval bounds how stale the high watermarks are after a crash, as in Kafka. A partition that comes
	// back below min ISR cannot advance its high watermark, so its consumers see only the records below the stored one.
	highWatermarkInterval = 5 * time.Second
)

// maintenance is the goroutine for periodic work that must be punctual: storing high watermarks, and checking the disk's free space and the
// CPU load. Two jobs may take long, and follow each tick on goroutines of their own: retention, with the expiry of producers and quarantined
// logs, and then unlinking files.
type maintenance struct {
	e         *Engine
	stop      chan struct{}
	done      chan struct{}
	retained  time.Time    // only retention's goroutine uses it
	pushed    time.Time    // when the high watermarks were last queued
	appends   int64        // the engine's count at the last tick
	idleTicks atomic.Int64 // since that count changed
	failures  atomic.Int64 // of retention
	checks    storeChecks
	reads     readChecker // has its own goroutine, because a read of a bad sector can take minutes
}

func (m *maintenance) init() {
	m.stop, m.done = make(chan struct{}), make(chan struct{})
	m.reads.init(m.e)
}

func (m *maintenance) close() {
	close(m.stop)
	<-m.done
}

func (m *maintenance) run() {
	defer close(m.done)
	unlinkDue := make(chan struct{}, 1)
	var unlinking sync.WaitGroup
	defer unlinking.Wait()
	defer close(unlinkDue)
	unlinking.Go(func() {
		for range unlinkDue {
			m.unlinkFiles()
		}
	})
	unlink := func() {
		select {
		case unlinkDue <- struct{}{}:
		default:
		}
	}
	var retaining atomic.Bool
	var retention sync.WaitGroup
	defer retention.Wait()
	timer := m.e.env.Clock.NewTimer(m.e.opts.MaintenanceInterval)
	defer timer.Stop()
	for {
		select {
		case <-m.stop:
			return
		case <-timer.C():
		}
		if m.e.Failed() == nil {
			m.tick()
			if retaining.CompareAndSwap(false, true) {
				retention.Go(func() {
					m.retainIfDue()
					retaining.Store(false)
					unlink()
				})
			} else {
				unlink()
			}
		}
		timer.Reset(m.e.opts.MaintenanceInterval)
	}
}

func (m *maintenance) tick() {
	m.e.rewrite.measureExcess()
	m.e.disk.check()
	m.checkLoad()
	m.e.files.recent.expire(m.e.rewrite.ringRetention())
	m.e.files.closeExcess()
	m.e.seal.retry()
	now := m.e.env.Clock.Now()
	if now.Sub(m.pushed).Abs() >= highWatermarkInterval {
		m.pushed = now
		m.e.pushHighWatermarks()
	}
}

func (m *maintenance) retainIfDue() {
	now := m.e.env.Clock.Now()
	m.retainChecked(now)
	if since := now.Sub(m.retained); since >= m.e.opts.RetentionInterval || m.e.Full() && since >= fullDiskRetention {
		m.retained = now
		m.retain(now)
	}
}

// checkLoad does not measure the processors while the directory is idle.
func (m *maintenance) checkLoad() {
	before, busy := m.appends, m.e.opts.CPUBusy
	m.appends = m.e.counts.appends.Load()
	m.e.background.scheduler.SetCPUBusy(m.appends != before && busy != nil && busy())
	if m.appends == before {
		m.idleTicks.Add(1)
	} else {
		m.idleTicks.Store(0)
	}
}

// idleTime returns about how long there has been no append.
func (m *maintenance) idleTime() time.Duration {
	return time.Duration(m.idleTicks.Load()) * m.e.opts.MaintenanceInterval
}

func (m *maintenance) unlinkFiles() {
	if m.e.usable() != nil {
		return
	}
	err := m.e.unlink.runThrottled()
	m.e.meters.unlinking.Finish(!isFailure(err))
	if err != nil && m.e.Failed() == nil {
		m.e.reportRetriable("unlink files", err)
	}
}

// Retain applies retention, expires producers and quarantined logs, and unlinks files without live records. The engine does the same by
// itself at every RetentionInterval.
func (e *Engine) Retain() error {
	defer e.background.hurry()()
	now := e.env.Clock.Now()
	e.maintenance.retainChecked(now)
	e.maintenance.retain(now)
	return e.unlink.run()
}

func (m *maintenance) retain(now time.Time) {
	var body []byte
	var expired []tp
	var walks []*retention
	failures := m.failures.Load()
	short := m.e.opts.ProducerMemoryShort != nil && m.e.opts.ProducerMemoryShort()
	for _, l := range m.e.all() {
		if m.e.closed.Load() {
			break
		}
		l.expireIdleProducers(now, short)
		r, quarantineOver := m.decide(l, now)
		if quarantineOver {
			expired = append(expired, l.id)
		}
		if r == nil {
			continue
		}
		m.e.meters.retention.Advance()
		start := r.end()
		if start < 0 && r.isWorthStoring() {
			walks = append(walks, r)
		}
		if start >= 0 && !m.checks.begin(l, start) {
			body = m.moveStart(body, l, start)
		}
	}
	m.push(body)
	if len(walks) > 0 && !m.e.Full() {
		if err := m.e.seal.storeFirstSegments(walks); err != nil {
			m.reportFailure("retention", err)
		}
	}
	if len(expired) > 0 {
		if err := m.e.DeleteLogs(expired...); err != nil {
			m.reportFailure("delete quarantined logs", err)
		}
	}
	m.e.meters.retention.Finish(m.failures.Load() == failures)
}

func (m *maintenance) reportFailure(operation string, err error) {
	if isFailure(err) {
		m.failures.Add(1)
	}
	m.e.reportRetriable(operation, err)
}

// moveStart appends the record of a new log start offset to body, which the caller writes later. If body has become
// large, it writes it and returns nil.
func (m *maintenance) moveStart(body []byte, l *Log, start offset) []byte {
	l.mu.Lock()
	l.expiry.upTo = max(l.expiry.upTo, start)
	l.mu.Unlock()
	body = appendStart(body, l.id, start, nil)
	if m.e.opts.Events.Retained != nil {
		m.e.opts.Events.Retained(l.id, start)
	}
	if len(body) < mergeBytes {
		return body
	}
	m.push(body)
	return nil
}

func (m *maintenance) push(body []byte) {
	if len(body) == 0 {
		return
	}
	if err := m.e.waitWritten(item{data: body}); err != nil {
		m.reportFailure("retention", err)
	}
}

// newStart returns the log start offset that retention requires, -1 if it does not change.
func (m *maintenance) newStart(l *Log, now time.Time) offset {
	r, _ := m.decide(l, now)
	if r == nil {
		return -1
	}
	return r.end()
}

// decide returns nil if retention has nothing to do for a log, or has failed.
func (m *maintenance) decide(l *Log, now time.Time) (_ *retention, quarantineOver bool) {
	for retries := 0; ; retries++ {
		r, over := newRetention(l, now)
		if r == nil {
			return nil, over
		}
		err := r.decide()
		if errors.Is(err, diskio.ErrUnlinked) && retries < maxRetries {
			continue
		}
		if err != nil {
			m.reportFailure("retention of "+l.id.String(), err)
			return nil, false
		}
		return r, false
	}
}

// retention computes the new start offset of one log.
type retention struct {
	*segmentWalk
	now           int64
	logStart      offset        // the log's start when the decision began
	bound         offset        // records from this offset on are kept: the high watermark, or the tiered end if lower
	held          offset        // see CleanupHold
	retentionSkip retentionSkip // the new value of Log.retentionSkip
	start         offset        // where the log should start
	partlyDue     bool          // the first batches of the current segment are beyond a limit
	size          int64         // Log.Size, if the decision depends on it
	failed        error         // why expire has ended the walk

	incarnation uint64 // of the log when the decision began
	truncations uint32 // likewise
	first       index.FirstSegment
}

// retentionSkip caches the condition under which retention has nothing to do for a log, so that most logs need no walk:
// the time is at most until, and the log is smaller than bytes. It is valid while the log's start offset and
// configuration stay the same.
type retentionSkip struct {
	until int64 // ms since 1970
	bytes int64
}

// decide follows UnifiedLog.deleteOldSegments: it deletes segments from the start on, up to the first that is neither too old nor above
// the size limit.
//
// The size limit applies to the exact size of the segments that follow. The walk estimates that from Log.Size, which may be too large, and so
// keeps no segment that is due. Only a deletion that depends on the size measures it.
func (r *retention) decide() error {
	if r.cfg.References || r.now <= r.retentionSkip.until && r.l.Size() < r.retentionSkip.bytes {
		return nil
	}
	var err error
	if r.bound, err = r.cfg.cleanupBound(r.l, r.bound, r.now); err != nil {
		return err
	}
	r.held = r.cfg.heldFrom(r.l)
	if r.bound <= r.logStart {
		return nil
	}
	if r.cfg.RetentionBytes >= 0 || r.held != notHeld {
		r.size = r.l.Size()
	}
	r.retentionSkip = retentionSkip{}
	if r.skipByFirstSegment() {
		return nil
	}
	r.added = r.mayExpire
	r.ended = r.expire
	err = r.run()
	return errors.Join(err, r.failed)
}

// maxFollowing estimates the size of the batches that the walk has not reached.
func (r *retention) maxFollowing() int64 { return max(r.size-r.walked, 0) }

// mayExpire ends the walk early if the part that has been read shows that the segment is kept. But once its first batches are due, each
// check would get a little further. The walk then reads the whole segment, so that later checks are skipped until all of it is due.
// Compaction would invalidate that result.
func (r *retention) mayExpire() bool {
	r.noteFirstSegment()
	if r.partlyDue && !r.cfg.Compact {
		return true
	}
	r.partlyDue = !r.skipBySegment()
	return r.partlyDue
}

// skipBySegment is skipUntilDue for the part of the current segment that the walk has read.
func (r *retention) skipBySegment() bool {
	return r.skipUntilDue(r.segment.MaxTime, r.segment.Bytes-r.below, r.maxFollowing())
}

// skipUntilDue reports whether the first part of a segment is within all limits, and if so sets retentionSkip. newest is negative if
// that part has no timestamp.
func (r *retention) skipUntilDue(newest, size, following int64) bool {
	limit, bytes := r.cfg.RetentionTime, r.cfg.RetentionBytes
	if limit >= 0 && newest < 0 || r.cfg.exceeded(r.now-newest, following) {
		return false
	}
	r.retentionSkip = retentionSkip{math.MaxInt64, math.MaxInt64}
	if limit >= 0 {
		r.retentionSkip.until = newest + limit.Milliseconds()
	}
	if bytes >= 0 {
		r.retentionSkip.bytes = bytes + size
	}
	return true
}

// expire decides about a complete segment, and returns false if it is kept. The active segment can be deleted too;
// Kafka rolls a new one in that case.
func (r *retention) expire() bool {
	due := r.isDue(r.maxFollowing())
	if due && !r.isDue(0) {
		var following int64
		following, r.failed = r.following()
		due = r.failed == nil && r.isDue(following)
	}
	if !due {
		r.skipBySegment()
		return false
	}
	r.start = r.next
	r.partlyDue = false
	return true
}

// isDue reports whether the complete segment is to be deleted if that many bytes follow it.
func (r *retention) isDue(following int64) bool {
	held := r.next > r.held && following < r.cfg.HoldBytes
	return r.next <= r.bound && !held && r.cfg.exceeded(r.now-stored.Millis(r.segment.MaxTime), following)
}

// exceeded reports whether a segment is beyond a limit of retention. age is that of its newest record in milliseconds, and following the
// size of the segments after it.
func (c *LogConfig) exceeded(age, following int64) bool {
	return c.RetentionTime >= 0 && age > c.RetentionTime.Milliseconds() || c.RetentionBytes >= 0 && following >= c.RetentionBytes
}

// newRetention returns nil if retention has nothing to do. It also expires idle producers.
func newRetention(l *Log, now time.Time) (r *retention, quarantineOver bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.dead || l.deleting || !l.created {
		return nil, false
	}
	if l.rare().quarantined != 0 {
		return nil, monotime.Of(now).Sub(l.rare().quarantinedAt) >= l.e.opts.QuarantineTime
	}
	if l.state != nil {
		before := l.state.Producers().Size()
		l.state.Table.Expire(now.Add(-l.e.producerExpiration()).UnixMilli())
		if l.state.Producers().Size() < before {
			l.changes.state = true // stored with the log's next change or checkpoint
		}
	}
	c, ms := l.cfg, now.UnixMilli()
	if c.References {
		t := l.rare().tiered
		if t == nil || t.End > l.high {
			return nil, false
		}
		r = retentionOf(l, ms)
		r.start = t.End
		return r, false
	}
	if !c.Delete || c.SuspendRetention || c.RetentionBytes < 0 && (c.RetentionTime < 0 || ms <= l.retentionSkip.until) {
		return nil, false
	}
	r = retentionOf(l, ms)
	if c.Tiered {
		stored := offset(0)
		if t := l.rare().tiered; t != nil {
			stored = t.End
		}
		r.bound = min(r.bound, stored)
	}
	return r, false
}

// retentionOf returns a decision that deletes nothing yet. The log's lock is held.
func retentionOf(l *Log, now int64) *retention {
	return &retention{
		segmentWalk: newSegmentWalk(l), now: now, logStart: l.start, bound: l.high, retentionSkip: l.retentionSkip, start: l.start,
		incarnation: l.incarnation, truncations: l.truncations,
	}
}

// end returns the new log start offset, or -1 if it does not change. It also returns -1 if the log has changed during
// the decision, which leaves it to the next retention run.
func (r *retention) end() offset {
	l := r.l
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.start != r.logStart || l.cfg != r.cfg || l.truncations != r.truncations || l.dead || l.deleting {
		return -1
	}
	if r.start > l.start {
		return r.start
	}
	l.retentionSkip = r.retentionSkip
	return -1
}
