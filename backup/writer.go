package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"hash/fnv"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/partition"
)

// Options of a Writer. All but Partitions, Key and Events are required.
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
	Key        *Key
	Events     Events
}

// Events tell telemetry what happens. Each may be nil; none may block.
type Events struct {
	// Done: a whole round is in the store.
	Done func(at time.Time, bytes int64)
	// Failed: a round is not in the store, or old ones could not be deleted. The next round has what it lacks.
	Failed func(error)
}

// Writer puts the rounds of one node.
type Writer struct {
	o       Options
	cluster string
	at      map[kafkaproto.TopicPartition]position
	known   bool                 // the cluster's marker is there
	last    kafkaproto.Timestamp // the last whole round, 0: none

	metadata   uint64 // index of the image that was put last
	metadataAt kafkaproto.Timestamp
	sweptAt    time.Time
}

// position is up to where the store has a log.
type position struct {
	epoch kafkaproto.LeaderEpoch
	next  kafkaproto.Offset
	seen  kafkaproto.Timestamp // of the last round in which next was the high watermark
	whole kafkaproto.Timestamp // when the log was last put from its beginning
	told  kafkaproto.Timestamp // of the last round with a piece of it
}

// NewWriter returns a Writer. Run it on a goroutine of its own.
func NewWriter(o Options) *Writer {
	return &Writer{o: o, at: map[kafkaproto.TopicPartition]position{}}
}

// Run puts a round at each full interval of the wall clock, until ctx ends.
func (w *Writer) Run(ctx context.Context) {
	var took time.Duration
	for {
		next := w.next(w.o.Env.Clock.Now(), took)
		t := w.o.Env.Clock.NewTimer(next.Sub(w.o.Env.Clock.Now()))
		select {
		case <-t.C():
		case <-ctx.Done():
			t.Stop()
			return
		}
		if err := w.round(ctx, kafkaproto.Timestamp(next.UnixMilli())); err != nil && ctx.Err() == nil {
			w.failed(err)
		}
		took = w.o.Env.Clock.Now().Sub(next)
	}
}

// longestStep is how many intervals lie between two rounds at most that a node tries to keep up with.
const longestStep = 16

// next returns when the next round begins. A node whose last one took longer than an interval leaves some out, to be in time for those at which all nodes
// meet: a cluster can only be restored to a moment for which each has a round.
func (w *Writer) next(now time.Time, took time.Duration) time.Time {
	step := w.o.Interval
	for step < took && step < longestStep*w.o.Interval {
		step *= 2
	}
	next := now.Truncate(step).Add(step)
	if last := timeOf(w.last); !next.After(last) { // the clock was set back
		next = last.Add(w.o.Interval)
	}
	return next
}

func (w *Writer) failed(err error) {
	if f := w.o.Events.Failed; f != nil {
		f(err)
	}
}

// led is a log that this node leads, as it is when a round begins.
type led struct {
	p *partition.Partition
	partition.Span
}

// round puts what is new since the last one.
func (w *Writer) round(ctx context.Context, at kafkaproto.Timestamp) error {
	image := w.o.Image()
	var all []led
	if w.o.Partitions != nil {
		for _, p := range w.o.Partitions.Partitions() {
			if s, err := partition.SpanOf(p); err == nil {
				all = append(all, led{p, s})
			}
		}
	}
	w.cluster = image.ClusterID()
	if err := w.findLast(ctx, at); err != nil {
		return err
	}
	if err := w.findPositions(ctx, all, at); err != nil {
		return err
	}
	r := round{w: w, ctx: ctx, at: at, positions: make(map[kafkaproto.TopicPartition]position, len(all))}
	r.chunk.previous = w.last
	for _, l := range all {
		if err := r.add(l); err != nil {
			return fmt.Errorf("log %s of %s: %w", l.p.ID(), l.p.TopicName(), err)
		}
	}
	if w.o.Leads() {
		if err := w.putMetadata(ctx, image, at); err != nil {
			return err
		}
	}
	if err := r.put(true); err != nil {
		return err
	}
	w.at, w.last = r.positions, at
	if f := w.o.Events.Done; f != nil {
		f(timeOf(at), r.bytes)
	}
	return w.sweep(ctx)
}

// round collects what one round puts.
type round struct {
	w         *Writer
	ctx       context.Context
	at        kafkaproto.Timestamp
	positions map[kafkaproto.TopicPartition]position
	chunk     builder
	seq       int
	bytes     int64
}

// due returns from where on a log has to be put, and whether that is its beginning.
func (r *round) due(l led) (from kafkaproto.Offset, whole bool) {
	id := l.p.ID()
	old, known := r.w.at[id]
	begin := max(l.Start, l.Local, l.Tiered)
	if known && old.epoch == l.Epoch && old.next <= l.High && old.next >= begin && r.at < r.w.expires(id, old.whole) && !r.overtaken(l) {
		return old.next, false
	}
	return begin, true
}

// overtaken reports whether compaction may have removed tombstones or transaction markers that the backup does not have yet. A restore
// would then bring back deleted keys and aborted records from the earlier pieces, so the log needs a full backup.
func (r *round) overtaken(l led) bool {
	old := r.w.at[l.p.ID()]
	return old.next < l.High && partition.MayHaveExpired(l.p, old.next, old.seen)
}

var errOvertaken = errors.New("compaction has overtaken the backup; the next round copies the whole partition")

// expires is when a log is put anew. That differs from log to log, so that not all are put in the same round.
func (w *Writer) expires(id kafkaproto.TopicPartition, whole kafkaproto.Timestamp) kafkaproto.Timestamp {
	h := fnv.New32a()
	_, _ = fmt.Fprint(h, id)
	ms := w.o.Whole.Milliseconds()
	return whole + kafkaproto.Timestamp(ms*3/4+int64(h.Sum32())%(ms/4+1))
}

// add adds the pieces of one log.
func (r *round) add(l led) error {
	id := l.p.ID()
	from, whole := r.due(l)
	next := position{epoch: l.Epoch, next: l.High, seen: r.at, whole: r.w.at[id].whole, told: r.at}
	if whole {
		next.whole = r.at
	}
	idle := l.High <= from && !whole
	if told := r.w.at[id].told; idle && r.at-told < kafkaproto.Timestamp(tellPause.Milliseconds()) {
		next.told = told
		r.positions[id] = next
		return nil
	}
	r.positions[id] = next
	cut := newCutter(r.at, l.p.TopicName())
	p := piece{
		Topic: id.Topic, Partition: id.Partition, Epoch: l.Epoch, Start: l.Start, From: from, Next: from, Cut: from, Tiered: l.Tiered, Whole: whole, Since: next.whole,
	}
	var cursor log.Cursor
	for p.Next < l.High {
		p.Position = uint32(len(r.chunk.data))
		more, err := r.read(l, &p, cut, &cursor)
		if err != nil {
			r.chunk.data = r.chunk.data[:p.Position]
			if _, lost := partition.SpanOf(l.p); lost != nil && p.From == from {
				delete(r.positions, id) // another node leads now, and puts it
				return nil
			}
			return err // part of the log may be put: this round must not count
		}
		p.Cut = cut.end(p.Next)
		r.addPiece(&p)
		p.Whole, p.From = false, p.Next
		if !more {
			break
		}
		if err := r.put(false); err != nil {
			return err
		}
	}
	if !whole && r.overtaken(l) { // while it was being read
		return errOvertaken
	}
	if p.Whole || idle { // it is empty, all of it is in the tier, or a new leader shall find out how far it is
		p.Position = uint32(len(r.chunk.data))
		r.addPiece(&p)
	}
	return nil
}

func (r *round) addPiece(p *piece) {
	data := r.chunk.data[p.Position:]
	p.Length, p.Sum = uint32(len(data)), crc32.Checksum(data, castagnoli)
	r.chunk.pieces = append(r.chunk.pieces, *p)
}

// read appends batches to the chunk until it is full or the log ends. It returns whether there are more.
func (r *round) read(l led, p *piece, cut *cutter, cursor *log.Cursor) (more bool, err error) {
	for p.Next < l.High {
		room := chunkBytes - len(r.chunk.data)
		if room <= 0 {
			return true, nil
		}
		read, err := l.p.ReadLog(l.Epoch, p.Next, min(room, 1<<20), cursor)
		if err != nil {
			return false, err
		}
		from := len(r.chunk.data)
		r.chunk.data, err = read.Append(r.chunk.data)
		read.Release()
		if err != nil {
			return false, err
		}
		if len(r.chunk.data) == from {
			p.Next = l.High // only offsets without records follow
			break
		}
		for rest := r.chunk.data[from:]; len(rest) > 0; {
			b, tail, err := kafkaproto.NextBatch(rest)
			if err != nil {
				return false, err
			}
			if b.BaseOffset() >= l.High { // not committed when the round began
				r.chunk.data = r.chunk.data[:len(r.chunk.data)-len(rest)]
				p.Next = l.High
				break
			}
			cut.add(b)
			p.Next, rest = b.NextOffset(), tail
		}
	}
	return false, nil
}

// put puts the chunk that was collected. The last one of a round is put even if it is empty: it says that the round is whole.
func (r *round) put(last bool) error {
	data, err := r.chunk.encode(r.w.o.Key)
	if err != nil {
		return err
	}
	name := chunkName(r.w.cluster, r.at, r.w.o.NodeID, r.seq, last)
	if err := r.w.put(r.ctx, name, data); err != nil {
		return err
	}
	r.seq, r.bytes = r.seq+1, r.bytes+int64(len(data))
	r.chunk.pieces, r.chunk.data = nil, r.chunk.data[:0]
	return nil
}

// errOther: another process of this node has put something else under the same name. The next round has another one.
var errOther = errors.New("the clock was set back: there is another object of that time")

// put creates an object. One that is there may have been made by an earlier try.
func (w *Writer) put(ctx context.Context, name string, data []byte) error {
	if !w.known {
		_, err := w.o.Store.Put(ctx, clustersFolder+w.cluster, bytes.NewReader([]byte{'\n'}), objstore.Absent)
		if err != nil && !errors.Is(err, objstore.ErrConflict) {
			return err
		}
		w.known = true
	}
	_, err := w.o.Store.Put(ctx, name, bytes.NewReader(data), objstore.Absent)
	if !errors.Is(err, objstore.ErrConflict) {
		return err
	}
	there, err := read(ctx, w.o.Store, name)
	if err == nil && !bytes.Equal(there, data) {
		return fmt.Errorf("%s: %w", name, errOther)
	}
	return err
}
