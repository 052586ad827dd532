package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"sync"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
	"github.com/streambus/streambus/objstore/timeline"
	"github.com/streambus/streambus/partition"
)

// Options of a Writer. All but Partitions, StateDir, DeleteFrom, Key, MemoryBytes and Events are required.
type Options struct {
	Env        env.Env
	Store      *objstore.Store
	NodeID     int32
	Partitions *partition.Manager // nil on a node that is only a controller
	Image      func() *controller.Image
	Leads      func() bool   // whether this node is the active controller
	Interval   time.Duration // from one round to the next
	Whole      time.Duration // how old what a restore needs of a log may become, before the log is put anew
	Keep       time.Duration // how far back a restore may go
	DeleteFrom time.Time     // no round is deleted earlier
	Key        *Key
	Events     Events
	StateDir   string // a local directory, in which the writer notes its directory store; see checkMounted
	// MemoryBytes limits the chunks in memory, 256 MiB if 0. With less, they are smaller.
	MemoryBytes int64
}

// Events tell telemetry what happens. Each may be nil; none may block. The times of Started, Done and RestorePoint have a monotonic reading,
// so their age is right after a step of the clock.
type Events struct {
	// Started: the writer has begun to run.
	Started func(at time.Time)
	// Done: a whole round is in the store.
	Done func(at time.Time, bytes int64)
	// Failed: a round is not in the store, or old ones could not be deleted. The next round has what it lacks.
	Failed func(error)
	// RestorePoint: the cluster has no restore point after at, for a cause that may be empty. at is zero on a node that does not watch them.
	RestorePoint func(at time.Time, cause string)
	// Restorable: the store has the rounds of all brokers for at. The time of RestorePoint is only an upper bound.
	Restorable func(at time.Time)
	// Listed: a node that watches the restore points has listed the rounds after the newest one.
	Listed func(Listing)
	// Lost: the store has lost an object that the restore point at needs. Later points may need it too, up to the next round.
	Lost func(at time.Time)
}

// Writer puts the rounds of one node.
type Writer struct {
	o           Options
	root        string               // of the timeline
	trustedFrom kafkaproto.Timestamp // earlier rounds are not continued
	written     []string             // chunks of the last round
	at          map[kafkaproto.TopicPartition]position
	noted       bool                 // StateDir names the store and the root
	known       bool                 // the cluster's marker is there
	last        kafkaproto.Timestamp // the last whole round, 0: none
	lastHash    tableHash            // of its last chunk
	lastBytes   int64                // its size
	id          uint64               // see link.writer

	digest     string // controller.ContentDigest of the image that was put last
	metadata   uint64 // index of the image that was put last
	metadataAt kafkaproto.Timestamp

	steps clockSteps
	label kafkaproto.Timestamp // of the last round that began
	floor kafkaproto.Timestamp // the next round needs a higher number
	first kafkaproto.Timestamp // see sweepStart

	behindSince time.Time // when the first round was due that is not in the store; zero if the last one is

	audits       auditor
	progress     progress
	failedChunks int        // the most chunks that a round has stored and then failed, since the last complete one
	reporting    sync.Mutex // serializes Events.Failed
}

// position is up to where the store has a log.
type position struct {
	epoch kafkaproto.LeaderEpoch
	next  kafkaproto.Offset
	seen  kafkaproto.Timestamp // of the last round in which next was the end of the acknowledged records
	whole kafkaproto.Timestamp // when the log was last put from its beginning
	told  kafkaproto.Timestamp // of the last round with a piece of it

	inherited kafkaproto.Timestamp // up to this round, other nodes may have written its pieces

	generation         uint64
	start, tiered, cut kafkaproto.Offset // of that piece

	pinned   *tier.Manifest
	pinnedAt kafkaproto.Timestamp

	copyBegan kafkaproto.Timestamp // of the periodic full copy in progress, 0: none
	copyNext  kafkaproto.Offset
}

// NewWriter returns a Writer. Run it on a goroutine of its own.
func NewWriter(o Options) *Writer {
	return &Writer{o: o, at: map[kafkaproto.TopicPartition]position{}}
}

// Run puts a round at each full interval of the wall clock, until ctx ends.
func (w *Writer) Run(ctx context.Context) {
	if f := w.o.Events.Started; f != nil {
		f(w.o.Env.Clock.Now())
	}
	var sweeps sync.WaitGroup
	sweeps.Go(func() { w.runSweeps(ctx) })
	defer sweeps.Wait()
	defer w.audits.wait()
	// A single long round, or one that fails, has probably waited for the store, and says nothing about the next one.
	var lastStored, usual time.Duration
	for {
		now := w.o.Env.Clock.Now()
		next := w.next(now, usual)
		wait := next.Sub(now.Round(0))
		w.progress.roundDelay.Store(int64(wait))
		if !env.Sleep(ctx, w.o.Env.Clock, wait) {
			return
		}
		due := now.Add(wait) // next with a monotonic reading
		w.progress.began.Store(&due)
		if w.behindSince.IsZero() {
			w.behindSince = due
		}
		if err := w.round(ctx, due); err != nil && ctx.Err() == nil {
			w.failed(err)
		}
		took := w.o.Env.Clock.Now().Sub(due)
		stored := time.Duration(0)
		if w.behindSince.IsZero() {
			stored = took
		}
		usual = min(stored, lastStored)
		lastStored = stored
		w.progress.lastTook.Store(int64(took))
		w.progress.began.Store(nil)
	}
}

// maxStep is how many intervals lie between two rounds at most that a node tries to keep up with.
const maxStep = 16

// next returns when the next round begins. A node whose rounds take longer than an interval leaves some out, to be in time for those at which all nodes
// meet: a cluster can only be restored to a moment for which each has a round.
func (w *Writer) next(now time.Time, took time.Duration) time.Time {
	step := w.o.Interval
	for step < took && step < maxStep*w.o.Interval {
		step *= 2
	}
	next := now.Truncate(step).Add(step)
	if next.UnixMilli() == int64(w.label) { // the clock was set back by too little for a step
		next = next.Add(step)
	}
	return next
}

func (w *Writer) failed(err error) {
	if f := w.o.Events.Failed; f != nil {
		w.reporting.Lock()
		defer w.reporting.Unlock()
		f(err)
	}
}

// led is a log that this node leads, as it is when a round begins.
type led struct {
	p *partition.Partition
	partition.Span
	steps clockSteps // of the round
}

// ledLogs returns the logs that this node leads, and releases the others.
func ledLogs(hold *partition.BackupHold, partitions []*partition.Partition) (all []led) {
	for _, p := range partitions {
		s, err := p.Span()
		if err != nil {
			hold.Release(&p.Holds, 0)
			continue
		}
		all = append(all, led{p: p, Span: s})
	}
	return all
}

// round puts what is new since the last one.
func (w *Writer) round(ctx context.Context, due time.Time) error {
	w.label = kafkaproto.Timestamp(due.UnixMilli())
	leads := w.o.Leads()
	if !leads {
		w.digest = "" // another node writes the metadata meanwhile
	}
	image := w.o.Image()
	var all []led
	var hold *partition.BackupHold
	if w.o.Partitions != nil {
		var partitions []*partition.Partition
		hold, partitions = w.o.Partitions.HoldForBackup(due, w.behindSince.Add(health.MaxBackupDelay))
		defer hold.End()
		all = ledLogs(hold, partitions)
	}
	w.root = timeline.Root(image.ClusterID(), image.Timeline().ID)
	if err := w.checkLast(ctx); err != nil {
		return err
	}
	w.applyAudit()
	at, err := w.takeNumber(ctx)
	if err != nil {
		return err
	}
	for i := range all {
		all[i].steps = w.steps
	}
	if err := w.findPositions(ctx, all, at); err != nil {
		return err
	}
	r := round{w: w, ctx: ctx, at: at, due: due, hold: hold, positions: make(map[kafkaproto.TopicPartition]position, len(all))}
	defer r.end()
	for w.id == 0 {
		w.id = w.o.Env.Rand.Uint64()
	}
	r.link = link{writer: w.id, previous: w.lastHash}
	r.chunk.previous = w.last
	if err := r.addAll(all); err != nil {
		return err
	}
	if err := r.refresh(all); err != nil {
		return err
	}
	var metadata kafkaproto.Timestamp
	if leads {
		if err := w.putMetadata(ctx, image, at); err != nil {
			r.failures = errors.Join(r.failures, err)
		} else {
			metadata = w.metadataAt
		}
	}
	if err := r.finish(metadata); err != nil {
		return err
	}
	if err := w.checkMounted(ctx); err != nil {
		return err
	}
	w.at = r.positions
	w.last = at
	w.behindSince = time.Time{}
	w.lastHash = r.hash
	w.lastBytes = r.bytes
	w.written = r.names
	w.noteStore()
	w.progress.sweepStart.Store(&sweepStart{root: w.root, steps: w.steps, newest: at, first: w.first})
	w.startAudit(ctx)
	if r.failures != nil {
		return r.failures
	}
	r.complete = true
	if f := w.o.Events.Done; f != nil {
		f(due, r.bytes)
	}
	return nil
}

// takeNumber returns the number of the round with w.label, which exceeds all that this node has used.
func (w *Writer) takeNumber(ctx context.Context) (kafkaproto.Timestamp, error) {
	if err := w.syncSteps(ctx, w.label); err != nil {
		return 0, err
	}
	if err := w.findLast(ctx, w.steps.number(w.label)); err != nil {
		return 0, err
	}
	if w.steps.number(w.label) <= w.floor {
		if err := w.syncSteps(ctx, w.label); err != nil {
			return 0, err
		}
	}
	w.floor = w.steps.number(w.label)
	return w.floor, nil
}

// copyIsDue reports whether a round starts a log's periodic full copy. The period differs from log to log, so that not all begin together.
func (w *Writer) copyIsDue(id kafkaproto.TopicPartition, whole, at kafkaproto.Timestamp) bool {
	h := fnv.New32a()
	_, _ = fmt.Fprint(h, id)
	ms := w.o.Whole.Milliseconds()
	return w.steps.between(whole, at) >= kafkaproto.Timestamp(ms*3/4+int64(h.Sum32())%(ms/4+1))
}

// errNameTaken: another process of this node has put something else under the same name. The next round has another one.
var errNameTaken = errors.New("a different object with this name exists: a clone of this node has written it")

// put creates an object. One that is there may have been made by an earlier try.
func (w *Writer) put(ctx context.Context, name string, data object) error {
	if !w.known {
		_, err := w.o.Store.Put(ctx, clustersFolder+w.root, bytes.NewReader([]byte{'\n'}), objstore.Absent)
		if err != nil && !errors.Is(err, objstore.ErrConflict) {
			return err
		}
		w.known = true
	}
	_, err := w.o.Store.Put(ctx, name, data, objstore.Absent)
	if !errors.Is(err, objstore.ErrConflict) {
		return err
	}
	there, err := read(ctx, w.o.Store, name)
	if err == nil && !data.equal(there) {
		return fmt.Errorf("%s: %w", name, errNameTaken)
	}
	return err
}
