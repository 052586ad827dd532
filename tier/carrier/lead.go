package carrier

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/backoff"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/tier"
	"github.com/streambus/streambus/tier/timeline"
)

// Source is a log that this node leads. Its methods may wait for the disk.
type Source interface {
	// Log is the log as it lies on this node. A move to another directory replaces it.
	Log() *log.Log
	// Stable is up to where the log may be uploaded: everything below is committed, and no transaction has records on both sides.
	Stable() kafkaproto.Offset
	// MoveStart moves the log start offset up, and Tiered notes up to where the store has the log.
	MoveStart(to kafkaproto.Offset) error
	Tiered(end kafkaproto.Offset) error
	// Adopt makes the log go on behind committed records that the store has and this replica lacks (log.Log.Adopt). ErrMoved says that it does not end at State.Behind any more.
	Adopt(State) error
	// Arrived is called when something has come that Lead.Read or Lead.Ready could not give before. It must not block.
	Arrived()
	// Traffic returns the counters of the log's topic.
	Traffic() *Traffic
}

// HeldSource is a Source with a reader for which retention waits.
type HeldSource interface {
	// HeldFrom returns HeldFrom and HoldBytes of tier.Retention.
	HeldFrom() (from kafkaproto.Offset, maxBytes int64)
}

// Settings are those of the log's topic.
type Settings struct {
	Copy           bool           // false: nothing more is uploaded (remote.log.copy.disable)
	Retention      tier.Retention // of the whole log; without limits if cleanup.policy has no delete
	LocalRetention time.Duration  // below 0: no limit
	// CopyLag and CopyLagBytes: a segment is uploaded once its newest record is so old, or so many bytes follow it. 0 in either: at once.
	CopyLag      time.Duration
	CopyLagBytes int64
	// Generation is controller.Image.Generation. It selects the id under which the log is stored, and cannot be reconfigured.
	Generation uint64
}

// Lead uploads one log while this node leads it.
type Lead struct {
	c      *Carrier
	src    Source
	id     kafkaproto.TopicPartition // in the store
	epoch  kafkaproto.LeaderEpoch
	ctx    context.Context
	cancel context.CancelFunc

	settings    atomic.Pointer[Settings]
	view        atomic.Pointer[tier.Manifest] // nil until the manifest was read
	ready       atomic.Bool
	readOnly    atomic.Bool           // view and ready do not come from the machine; see serveReadOnly
	unread      atomic.Pointer[error] // why the manifest could not be read so far
	end         atomic.Int64          // of the log, when the manifest was read
	loads       loads
	restarted   atomic.Bool           // a new machine has not been offered anything yet
	unavailable atomic.Pointer[error] // see Err
	retrying    atomic.Int32          // actions whose last attempt failed
	waiting     atomic.Pointer[Stock] // nil: nothing

	mu     sync.Mutex // guards the next ones
	m      *tier.Machine
	timer  env.Timer
	tiered kafkaproto.Offset // what Source.Tiered is to be told
	noting bool              // somebody tells it

	reconciling sync.Mutex           // held by reconcile, which uses the next ones
	by          *Settings            // the settings that the next two follow from
	stable      kafkaproto.Offset    // up to there nothing is due
	until       kafkaproto.Timestamp // before that time; 0: whatever the time
	start       kafkaproto.Offset    // log start offset that the machine knows
	retained    time.Time
	dueFrom     log.Bookmark // of due
	counted     waitingCount
}

// objectBytes is what an object has at most, unless a single batch is larger. Partitions divide tiered logs into segments of that size.
const objectBytes = 64 << 20

// Lead begins to upload a log, in a leader epoch that has just begun. Close ends that.
func (c *Carrier) Lead(src Source, epoch kafkaproto.LeaderEpoch, s Settings) *Lead {
	l := &Lead{c: c, src: src, id: timeline.StorageID(src.Log().ID(), s.Generation), epoch: epoch, tiered: kafkaproto.NoOffset, retained: c.o.Env.Clock.Now()}
	l.settings.Store(&s)
	l.ctx, l.cancel = context.WithCancel(c.ctx)
	c.mu.Lock()
	waits := c.leads == nil
	if !waits {
		c.leads[l] = true
	}
	if list, busy := c.forgets[l.id]; busy {
		c.forgets[l.id], waits = append(list, l), true
	}
	c.mu.Unlock()
	if !waits {
		l.begin()
	}
	return l
}

// begin reads the manifest, and goes on from there. It also ends whatever an earlier machine wanted, as that gets no answer any more.
func (l *Lead) begin() {
	m, actions := tier.New(l.c.now(), tier.Config{
		Log: l.id, Incarnation: l.c.incarnation, Epoch: l.epoch, Random: l.c.o.Env.Rand.Uint64(), ObjectBytes: objectBytes, LeastBytes: 1,
		Uploads: 4, Objects: 1000, DeleteDelay: l.c.o.DeleteDelay, DeleteFrom: kafkaproto.Timestamp(l.c.o.DeleteFrom.UnixMilli()), MaxAge: never,
	})
	l.mu.Lock()
	if l.ctx.Err() != nil {
		l.mu.Unlock()
		return
	}
	l.m = m
	l.restarted.Store(true)
	l.mu.Unlock()
	if l.epoch == 0 && l.src.Log().Ends().Next == 0 && l.settings.Load().Copy {
		l.noteTiered(m, 0) // after a restart, this tells a new partition from a replaced disk
	}
	l.do(m, actions)
}

// never disables the age limit of the machine: reconcile decides what is due, and offers only that.
const never = 100 * 365 * 24 * time.Hour

// Configure changes the topic's settings.
func (l *Lead) Configure(s Settings) { l.settings.Store(&s) }

// Ready tells whether the leader may append records. Until then the store may have committed ones that this replica lacks.
func (l *Lead) Ready() bool { return l.ready.Load() }

// Close ends it, because this node does not lead any more. It does not wait.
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
	l.m = nil
	if l.timer != nil {
		l.timer.Stop()
	}
}

// give tells the machine something, and does what it wants. m is the machine that the answer is for.
func (l *Lead) give(m *tier.Machine, in tier.Input) {
	l.mu.Lock()
	if l.m != m {
		l.mu.Unlock()
		return
	}
	actions := m.Step(l.c.now(), in)
	news := false
	if !l.readOnly.Load() {
		changed := l.ready.Swap(m.Ready()) != m.Ready()
		news = l.view.Swap(m.View()) == nil && m.View() != nil || changed
	}
	l.wake(m)
	l.mu.Unlock()
	l.do(m, actions)
	if news {
		l.src.Arrived()
	}
	if _, ok := in.(tier.ObjectPut); ok {
		l.reconcile() // there is room for another upload
	}
}

// wake sets the timer to when the machine wants a Tick. l.mu is held.
func (l *Lead) wake(m *tier.Machine) {
	at := m.Wake()
	if at == 0 {
		return
	}
	wait := time.Duration(max(at-l.c.now(), 1)) * time.Millisecond
	if l.timer != nil {
		l.timer.Stop()
	}
	l.timer = l.c.o.Env.Clock.AfterFunc(wait, func() { l.give(m, tier.Tick{}) })
}

func (l *Lead) do(m *tier.Machine, actions []tier.Action) {
	for _, a := range actions {
		switch a := a.(type) {
		case tier.ReadManifest:
			l.carry(m, &l.c.metadataWorkers, "read the manifest", l.readManifest)
		case tier.ReadPage:
			l.carry(m, &l.c.metadataWorkers, "read a page of the manifest", func() (tier.Input, error) { return l.readPage(a) })
		case tier.TakeBack:
			l.carry(m, &l.c.metadataWorkers, "adopt tiered records", func() (tier.Input, error) { return tier.TakenBack{}, l.takeBack(a) })
		case tier.PutObject:
			l.carry(m, &l.c.copiers, "upload", func() (tier.Input, error) {
				in, err := l.upload(a)
				return in, try(&l.src.Traffic().Copies, &l.src.Traffic().FailedCopies, err)
			})
		case tier.PutPage:
			l.carry(m, &l.c.metadataWorkers, "write a page of the manifest", func() (tier.Input, error) { return l.putPage(a) })
		case tier.WriteManifest:
			l.carry(m, &l.c.metadataWorkers, "write the manifest", func() (tier.Input, error) { return l.writeManifest(a) })
		case tier.Tiered:
			l.noteTiered(m, a.End)
		case tier.MoveStart:
			l.carry(m, &l.c.metadataWorkers, "advance the log start offset", func() (tier.Input, error) {
				err := l.src.MoveStart(a.To)
				return tier.StartMoved{Start: l.src.Log().Ends().Start}, err
			})
		case tier.Delete:
			l.carry(m, &l.c.metadataWorkers, "delete", func() (tier.Input, error) { return l.deleteObjects(a) })
		case tier.List:
			l.carry(m, &l.c.metadataWorkers, "list", l.list)
		case tier.Stop:
			l.unavailable.Store(&a.Err)
			l.src.Arrived()
			if f := l.c.o.Events.Stopped; f != nil {
				f(l.src.Log().ID(), a.Err)
			}
		}
	}
}

// ErrMoved says that the log has changed, so that an action makes no sense any more. The machine begins anew.
var ErrMoved = errors.New("the log has changed")

// carry calls do until it succeeds, and gives the machine the answer.
func (l *Lead) carry(m *tier.Machine, p *pool, what string, do func() (tier.Input, error)) {
	failed := false
	l.try(m, p, what, func() (tier.Input, error) {
		in, err := do()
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

func (l *Lead) try(m *tier.Machine, p *pool, what string, do func() (tier.Input, error), retries int) {
	p.run(func() {
		if l.ctx.Err() != nil {
			return
		}
		in, err := do()
		switch {
		case err == nil:
			l.give(m, in)
		case l.ctx.Err() != nil:
		case errors.Is(err, ErrMoved):
			l.begin()
		default:
			if l.view.Load() == nil {
				l.unread.Store(&err)
			}
			if f := l.c.o.Events.Failed; f != nil {
				f(l.src.Log().ID(), what, err)
			}
			l.c.o.Env.Clock.AfterFunc(backoff.Delay(l.c.o.RetryPause, l.c.o.LongestPause, retries), func() { l.try(m, p, what, do, retries+1) })
		}
	})
}

// noteTiered tells the source the latest tiered end, one after the other.
func (l *Lead) noteTiered(m *tier.Machine, end kafkaproto.Offset) {
	l.mu.Lock()
	l.tiered = end
	begin := !l.noting
	l.noting = true
	l.mu.Unlock()
	if begin {
		l.try(m, &l.c.metadataWorkers, "record the tiered end offset", l.tellTiered, 0)
	}
}

func (l *Lead) tellTiered() (tier.Input, error) {
	for {
		l.mu.Lock()
		end := l.tiered
		l.mu.Unlock()
		if err := l.src.Tiered(end); err != nil {
			return nil, err
		}
		l.mu.Lock()
		if l.tiered == end {
			l.noting = false
			l.mu.Unlock()
			return tier.Tick{}, nil
		}
		l.mu.Unlock()
	}
}

// reconcile offers the machine the segments that are complete, and tells it of the log's start and of retention.
func (l *Lead) reconcile() {
	if !l.reconciling.TryLock() {
		return // somebody is at it
	}
	defer l.reconciling.Unlock()
	l.mu.Lock()
	m := l.m
	l.mu.Unlock()
	view := l.view.Load() // another machine may begin meanwhile, and have none
	if m == nil || view == nil {
		return
	}
	if start := l.src.Log().Ends().Start; start > l.start {
		l.start = start
		l.give(m, tier.StartMoved{Start: start})
	}
	s := l.settings.Load()
	if l.restarted.Swap(false) || s != l.by {
		l.by, l.stable = s, 0
	}
	if now := l.c.o.Env.Clock.Now(); now.Sub(l.retained) >= l.c.o.RetentionInterval {
		l.retained = now
		retention := s.Retention
		if held, ok := l.src.(HeldSource); ok {
			retention.HeldFrom, retention.HoldBytes = held.HeldFrom()
		}
		l.give(m, tier.Retain{Retention: retention, Untiered: log.Carry(l.src.Log()).SizeFrom(view.Next())})
	}
	defer l.countWaiting()
	for s.Copy && l.ctx.Err() == nil {
		next := l.next()
		stable := l.src.Stable()
		if stable <= next || stable == l.stable && (l.until == 0 || l.c.now() < l.until) {
			return
		}
		end, later := l.due(next, stable, s)
		if end <= next {
			l.stable, l.until = stable, later
			return
		}
		l.give(m, tier.Offer{First: next, Next: end, Bytes: 1, Since: l.c.now(), Wanted: true})
		if l.next() == next {
			return // so many are on their way
		}
	}
}

// next is where the next object begins.
func (l *Lead) next() kafkaproto.Offset {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.m == nil {
		return 0
	}
	return l.m.Next()
}

// due returns up to where the log is to be uploaded now: to the end of a segment that is complete. The last one counts as complete once it is so old
// that local retention would delete it, as Kafka then begins another. If nothing is due, later is when time alone may change that, or 0.
func (l *Lead) due(next, stable kafkaproto.Offset, s *Settings) (end kafkaproto.Offset, later kafkaproto.Timestamp) {
	lg := l.src.Log()
	end, newest, complete, err := log.Carry(lg).SegmentEnd(next, &l.dueFrom)
	pause := s.LocalRetention
	switch {
	case err != nil:
		return next, l.c.now() + 1
	case complete && end > stable || !complete && stable < lg.Ends().Written:
		return next, 0
	case complete && (s.CopyLag == 0 || s.CopyLagBytes == 0 || s.CopyLagBytes > 0 && log.Carry(lg).SizeFrom(end) >= s.CopyLagBytes):
		return end, 0
	case complete:
		pause = s.CopyLag
	default:
		end = stable
	}
	if pause < 0 {
		return next, 0
	}
	if later = newest + kafkaproto.Timestamp(pause.Milliseconds()); l.c.now() < later {
		return next, later
	}
	return end, 0
}
