package remotelog

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/concurrency/backoff"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore/tier"
	"github.com/streambus/streambus/objstore/timeline"
)

// Source is a partition that this node leads, as its Lead sees it. Its methods may block on the disk.
type Source interface {
	// Log returns the local log. A move to another log directory replaces it.
	Log() *log.Log
	// Stable returns the last stable offset, up to which the log may be uploaded. All records below it are committed,
	// and belong to no open transaction.
	Stable() kafkaproto.Offset
	// MoveStart advances the log start offset, and Tiered records the tiered end offset.
	MoveStart(to kafkaproto.Offset) error
	Tiered(end kafkaproto.Offset) error
	// Adopt makes the log continue after committed records that the store has and this replica lacks (see
	// log.Carried.Adopt). It returns ErrMoved if the log end offset is no longer State.Behind.
	Adopt(State) error
	// Arrived is called when Lead.Read or Lead.Ready may return a new result, so that delayed requests can be retried.
	// It must not block.
	Arrived()
	// Traffic returns the counters of the log's topic.
	Traffic() *Traffic
}

// HeldSource is a Source with a reader that retention waits for.
type HeldSource interface {
	// HeldFrom returns HeldFrom and HoldBytes of tier.Retention.
	HeldFrom() (from kafkaproto.Offset, maxBytes int64)
}

// WaitingSource is a Source that may commit nothing until Lead.Ready.
type WaitingSource interface {
	// Uncommitted returns tier.Local.Uncommitted. Source.Adopt returns ErrMoved if that has fallen below State.Diverged.
	Uncommitted() kafkaproto.Offset
}

// Settings are the tiered storage configs of the log's topic.
type Settings struct {
	Copy           bool           // false stops uploads (remote.log.copy.disable)
	Retention      tier.Retention // for the whole log; unlimited unless cleanup.policy includes delete
	LocalRetention time.Duration  // local.retention.ms; negative means no limit
	// CopyLag and CopyLagBytes delay the upload of a complete segment until its newest record is CopyLag old, or
	// CopyLagBytes follow it. If either is 0, there is no delay.
	CopyLag      time.Duration
	CopyLagBytes int64
	// Generation is controller.Image.Generation. It selects the ID under which the log is stored, and cannot be
	// reconfigured.
	Generation uint64
	// Segmenter is set for a log that holds references. It replaces LocalRetention and the copy lag.
	Segmenter Segmenter
}

// Lead is the remote log task of one log in one leader epoch. It uploads segments, applies retention to the tiered
// records, and serves reads of them.
type Lead struct {
	c      *Carrier
	src    Source
	id     kafkaproto.TopicPartition // the log's ID in the store
	epoch  kafkaproto.LeaderEpoch
	ctx    context.Context
	cancel context.CancelFunc

	settings    atomic.Pointer[Settings]
	view        atomic.Pointer[tier.Manifest] // nil until the manifest has been read
	ready       atomic.Bool
	readOnly    atomic.Bool           // view and ready do not come from the machine; see serveReadOnly
	loadErr     atomic.Pointer[error] // last error while view is nil
	logEnd      atomic.Int64          // log end offset when the manifest was read
	loads       loads
	restarted   atomic.Bool           // a new machine has not received an offer yet
	unavailable atomic.Pointer[error] // see Err
	retrying    atomic.Int32          // number of actions whose last attempt failed
	waiting     atomic.Pointer[Stock] // segments waiting for upload; nil if none

	segments localSegments
	jobs     leadJobs

	mu        sync.Mutex // guards the fields of this group
	machine   *tier.Machine
	timer     env.Timer
	tiered    kafkaproto.Offset // latest offset for Source.Tiered
	recording bool              // a worker is calling Source.Tiered
	uploading []tier.Name       // the uploads that have not succeeded yet

	reconciling   sync.Mutex           // held by reconcile; guards the fields of this group
	idleSettings  *Settings            // the settings for which idleStable and idleUntil hold
	idleStable    kafkaproto.Offset    // no upload is due while Source.Stable returns this
	idleUntil     kafkaproto.Timestamp // and until this wall time; 0 means indefinitely
	start         kafkaproto.Offset    // log start offset last reported to the machine
	lastRetention time.Time
	countedAt     time.Time // of the last count of the waiting segments
	audits        auditSchedule
	storeReading  *clockReading // the last one that the machine has received
}

// objectBytes is the max size of an object, unless a single batch is larger. Partitions divide tiered logs into
// segments of this size.
const objectBytes = 64 << 20

// Lead starts the remote log task of a log, in a leader epoch that has just begun. The caller must close it.
func (c *Carrier) Lead(src Source, epoch kafkaproto.LeaderEpoch, s Settings) *Lead {
	l := &Lead{c: c, src: src, id: timeline.StorageID(src.Log().ID(), s.Generation), epoch: epoch, tiered: kafkaproto.NoOffset, lastRetention: c.o.Env.Clock.Now()}
	l.settings.Store(&s)
	l.ctx, l.cancel = context.WithCancel(c.ctx)
	l.scheduleFirstAudit()
	c.mu.Lock()
	waits := c.leads == nil
	if !waits {
		c.leads[l] = true
	}
	if f := c.forgets[l.id]; f != nil {
		f.waiting = append(f.waiting, l)
		waits = true
	}
	c.mu.Unlock()
	if !waits {
		l.startMachine()
	}
	return l
}

// startMachine starts a new machine, which begins by reading the manifest. It replaces any earlier machine, whose
// pending results are then ignored.
func (l *Lead) startMachine() {
	m, actions := tier.New(l.c.now(), tier.Config{
		Log: l.id, Incarnation: l.c.incarnation, Epoch: l.epoch, Random: l.c.o.Env.Rand.Uint64(), ObjectBytes: objectBytes, LeastBytes: 1,
		Uploads: 4, Objects: 1000, DeleteDelay: l.c.o.DeleteDelay, Quarantine: l.c.o.Quarantine, MaxAge: never, AwaitStoreTime: true,
	})
	l.mu.Lock()
	if l.ctx.Err() != nil {
		l.mu.Unlock()
		return
	}
	l.machine = m
	l.restarted.Store(true)
	l.mu.Unlock()
	if l.epoch == 0 && l.src.Log().Ends().Next == 0 && l.settings.Load().Copy {
		l.recordTiered(m, 0) // after a restart, this distinguishes a new partition from a replaced disk
	}
	l.execute(m, actions)
}

// never disables the machine's age limit, because reconcile decides which ranges are due and offers only those.
const never = 100 * 365 * 24 * time.Hour

// Configure changes the topic's settings.
func (l *Lead) Configure(s Settings) { l.settings.Store(&s) }

// Ready reports whether the leader may append records. Until then the store may hold committed records that this
// replica lacks, and an append would reuse their offsets. Package partition decides how long writes wait for it.
func (l *Lead) Ready() bool { return l.ready.Load() }

// Close stops the task, because this node is no longer the leader. It does not wait for requests in flight.
func (l *Lead) Close() {
	l.c.mu.Lock()
	delete(l.c.leads, l)
	l.c.mu.Unlock()
	l.stop()
}

func (l *Lead) stop() {
	l.cancel()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.machine = nil
	if l.timer != nil {
		l.timer.Stop()
	}
}

// step feeds an input to the machine m, and executes the resulting actions. It ignores the input if m has been replaced
// or stopped.
func (l *Lead) step(m *tier.Machine, in tier.Input) {
	l.mu.Lock()
	if l.machine != m {
		l.mu.Unlock()
		return
	}
	actions := m.Step(l.c.now(), in)
	notify := false
	if !l.readOnly.Load() {
		changed := l.ready.Swap(m.Ready()) != m.Ready()
		old, view := l.view.Swap(m.View()), m.View()
		notify = old == nil && view != nil || changed
		if view != old && view != nil && view.Next() == 0 { // otherwise flushTiered completes the job
			l.jobs.manifest.advance()
		}
	}
	for _, a := range actions {
		if put, ok := a.(tier.PutObject); ok {
			l.uploading = append(l.uploading, put.Name)
		}
	}
	l.scheduleTick(m)
	l.mu.Unlock()
	l.execute(m, actions)
	if notify {
		l.src.Arrived()
	}
	if _, ok := in.(tier.ObjectPut); ok {
		l.reconcile() // an upload slot may be free
	}
}

// scheduleTick sets the timer for the machine's next Tick. The caller holds l.mu.
func (l *Lead) scheduleTick(m *tier.Machine) {
	at := m.Wake()
	if at == 0 {
		return
	}
	wait := time.Duration(max(at-l.c.now(), 1)) * time.Millisecond
	if l.timer != nil {
		l.timer.Stop()
	}
	l.timer = l.c.o.Env.Clock.AfterFunc(wait, func() { l.step(m, tier.Tick{}) })
}

func (l *Lead) execute(m *tier.Machine, actions []tier.Action) {
	c := l.c
	onManifest := func(what string, do func() (tier.Input, error)) {
		l.runAction(m, l.jobs.manifest.newTask(&c.manifestWorkers, what), func(context.Context) (tier.Input, error) { return do() })
	}
	for _, a := range actions {
		switch a := a.(type) {
		case tier.ReadManifest:
			onManifest("read the manifest", l.readManifest)
		case tier.ReadPage:
			onManifest("read a page of the manifest", func() (tier.Input, error) { return l.readPage(a) })
		case tier.TakeBack:
			onManifest("adopt tiered records", func() (tier.Input, error) { return tier.TakenBack{}, l.adopt(a) })
		case tier.PutPage:
			onManifest("write a page of the manifest", func() (tier.Input, error) { return l.putPage(a) })
		case tier.WriteManifest:
			onManifest("write the manifest", func() (tier.Input, error) { return l.writeManifest(a) })
		case tier.PutObject:
			l.startUpload(m, a)
		case tier.Tiered:
			l.recordTiered(m, a.End)
		case tier.MoveStart:
			l.runAction(m, l.jobs.sweep.newTask(&c.logWorkers, "advance the log start offset"), func(context.Context) (tier.Input, error) {
				err := l.src.MoveStart(a.To)
				return tier.StartMoved{Start: l.src.Log().Ends().Start}, err
			})
		case tier.Delete:
			l.runAction(m, l.jobs.sweep.newTask(&c.metadataWorkers, "delete"), func(ctx context.Context) (tier.Input, error) {
				return tier.Deleted(a), c.deleteObjects(ctx, l.id, a.Names, l.src.Traffic())
			})
		case tier.DeleteDroppedPage:
			l.runAction(m, l.jobs.sweep.newTask(&c.metadataWorkers, "delete"), func(ctx context.Context) (tier.Input, error) {
				return tier.Deleted{Names: []tier.Name{a.Page.Name}}, c.deleteDroppedEntry(ctx, l.id, a.Page, l.src.Traffic())
			})
		case tier.List:
			l.runAction(m, l.jobs.sweep.newTask(&c.listers, "list"), l.list)
		case tier.Stop:
			l.unavailable.Store(&a.Err)
			l.src.Arrived()
			if f := l.c.o.Events.Stopped; f != nil {
				f(l.src.Log().ID(), a.Err)
			}
		}
	}
}

// ErrMoved reports that the log has changed, so that an action no longer applies. The Lead then starts a new machine.
var ErrMoved = errors.New("the log has changed")

func (l *Lead) startUpload(m *tier.Machine, a tier.PutObject) {
	l.runAction(m, l.jobs.upload.newTask(l.c.copiersOf(l.src.Log()), "upload"), func(ctx context.Context) (tier.Input, error) {
		in, err := l.upload(ctx, a)
		if err == nil || errors.Is(err, ErrMoved) {
			l.mu.Lock()
			l.uploading = slices.DeleteFunc(l.uploading, func(n tier.Name) bool { return n == a.Name })
			l.mu.Unlock()
		}
		return in, countAttempt(&l.src.Traffic().Copies, &l.src.Traffic().FailedCopies, err)
	})
}

// runAction is retry for an action of the machine. It also counts the action in l.retrying while it is failing.
func (l *Lead) runAction(m *tier.Machine, t *task, do func(context.Context) (tier.Input, error)) {
	failed := false
	l.retry(m, t, func(ctx context.Context) (tier.Input, error) {
		in, err := do(ctx)
		fails := err != nil && !errors.Is(err, ErrMoved)
		if fails && !failed {
			l.retrying.Add(1)
		} else if failed && !fails {
			l.retrying.Add(-1)
		}
		failed = fails
		return in, err
	}, 0)
}

// retry calls do on the task's pool until it succeeds, with exponential backoff, and feeds its result to the machine.
func (l *Lead) retry(m *tier.Machine, t *task, do func(context.Context) (tier.Input, error), retries int) {
	t.pool.run(func() {
		if l.ctx.Err() != nil {
			return
		}
		var in tier.Input
		err := t.attempt(l.ctx, func(ctx context.Context) (err error) {
			in, err = do(ctx)
			return err
		})
		switch {
		case err == nil:
			t.end()
			l.step(m, in)
		case l.ctx.Err() != nil:
		case errors.Is(err, ErrMoved):
			t.end()
			l.startMachine()
		default:
			if l.view.Load() == nil {
				l.loadErr.Store(&err)
			}
			l.c.failed(l.src.Log().ID(), t.what, err)
			l.c.o.Env.Clock.AfterFunc(backoff.Delay(l.c.o.RetryPause, l.c.o.LongestPause, retries), func() { l.retry(m, t, do, retries+1) })
		}
	})
}

// recordTiered passes the tiered end offset to the source in the background. Only one call of Source.Tiered runs at a
// time, so an older offset never overwrites a newer one.
func (l *Lead) recordTiered(m *tier.Machine, end kafkaproto.Offset) {
	l.mu.Lock()
	l.tiered = end
	start := !l.recording
	l.recording = true
	l.mu.Unlock()
	if start {
		l.retry(m, l.jobs.manifest.newTask(&l.c.logWorkers, "record the tiered end offset"), l.flushTiered, 0)
	}
}

func (l *Lead) flushTiered(context.Context) (tier.Input, error) {
	for {
		l.mu.Lock()
		end := l.tiered
		l.mu.Unlock()
		if err := l.src.Tiered(end); err != nil {
			return nil, err
		}
		l.jobs.manifest.advance()
		l.mu.Lock()
		if l.tiered == end {
			l.recording = false
			l.mu.Unlock()
			return tier.Tick{}, nil
		}
		l.mu.Unlock()
	}
}

// reconcile reports the log start offset to the machine, triggers retention checks, and offers the segments that are
// due for upload.
func (l *Lead) reconcile() {
	if !l.reconciling.TryLock() {
		return // another goroutine is reconciling
	}
	defer l.reconciling.Unlock()
	l.mu.Lock()
	m := l.machine
	restarted := l.restarted.Swap(false)
	l.mu.Unlock()
	if restarted {
		l.idleSettings, l.storeReading = nil, nil
	}
	view := l.view.Load() // loaded once, because a new machine resets it to nil
	if m == nil || view == nil {
		return
	}
	if start := l.src.Log().Ends().Start; start > l.start {
		l.start = start
		l.step(m, tier.StartMoved{Start: start})
	}
	l.recheckUnreadable(view, max(view.Start, l.start))
	l.auditIfDue(m)
	s := l.settings.Load()
	if s != l.idleSettings {
		l.idleSettings, l.idleStable = s, 0
	}
	if l.shareStoreTime(m, view) && !l.overslept() {
		l.jobs.sweep.idlePass()
	}
	if now := l.c.o.Env.Clock.Now(); now.Sub(l.lastRetention) >= l.c.o.RetentionInterval {
		l.lastRetention = now
		retention := s.Retention
		if held, ok := l.src.(HeldSource); ok {
			retention.HeldFrom, retention.HoldBytes = held.HeldFrom()
		}
		l.step(m, tier.Retain{
			Retention: retention, Untiered: l.untieredBytes(view.Next()), View: view,
			PageDropped: l.c.o.PageDropped != nil && l.c.o.PageDropped(), WallTime: l.c.wallTime(),
		})
		l.expireUntiered(m, retention)
	}
	l.jobs.slotsInUse.Store(l.offerDue(m, s))
	l.countWaiting()
	l.measureOffsets()
}

// offerDue offers the segments that are due for upload, and reports whether one has to wait for a slot. l.reconciling is held.
func (l *Lead) offerDue(m *tier.Machine, s *Settings) (slotsInUse bool) {
	for s.Copy && l.ctx.Err() == nil {
		next := l.next()
		stable := l.src.Stable()
		if stable <= next || stable == l.idleStable && (l.idleUntil == 0 || l.c.wallTime() < l.idleUntil) {
			l.jobs.upload.idlePass()
			return false
		}
		end, later, err := l.dueRange(next, stable, s)
		if end <= next {
			l.idleStable, l.idleUntil = stable, later
			if err == nil {
				l.jobs.upload.idlePass()
			}
			return false
		}
		l.step(m, tier.Offer{First: next, Next: end, Bytes: 1, Since: l.c.now(), Wanted: true})
		if l.next() == next {
			return true
		}
	}
	return false
}

// next returns the first offset of the next object.
func (l *Lead) next() kafkaproto.Offset {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.machine == nil {
		return 0
	}
	return l.machine.Next()
}

// anyTime precedes every wall time.
const anyTime kafkaproto.Timestamp = math.MinInt64

// dueRange returns the end of the range that should be uploaded now, starting at next. If nothing is due, end equals
// next, and later is the wall time at which the range may become due without further appends, or 0.
//
//   - A complete segment is due when it is entirely below the last stable offset, and its copy lag has passed (see
//     Settings.CopyLag).
//   - The active segment is due when all its records are stable, and the newest is older than local retention. Kafka
//     rolls the segment at that point. Otherwise an idle partition would keep its last records on disk forever.
func (l *Lead) dueRange(next, stable kafkaproto.Offset, s *Settings) (end kafkaproto.Offset, later kafkaproto.Timestamp, err error) {
	lg := l.src.Log()
	if s.Segmenter != nil {
		end, err := s.Segmenter.Due(lg, next, stable)
		if err != nil {
			l.c.failed(lg.ID(), "read references", err)
		}
		return end, anyTime, err
	}
	end, newest, complete, err := l.segments.end(lg, next)
	minAge := s.LocalRetention
	switch {
	case err != nil:
		return next, anyTime, err
	case complete && end > stable || !complete && stable < lg.Ends().Written:
		return next, 0, nil
	case complete && (s.CopyLag == 0 || s.CopyLagBytes == 0 || s.CopyLagBytes > 0 && log.Carry(lg).SizeFrom(end) >= s.CopyLagBytes):
		return end, 0, nil
	case complete:
		minAge = s.CopyLag
	default:
		end = stable
	}
	if minAge < 0 {
		return next, 0, nil
	}
	if later = newest + kafkaproto.Timestamp(minAge.Milliseconds()); l.c.wallTime() < later {
		return next, later, nil
	}
	return end, 0, nil
}
