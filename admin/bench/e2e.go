package bench

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// EndToEnd sends records at a fixed rate, through a real client or over plain connections, and measures the time until a second client
// has each one. The time of a record begins when it was due, not when it could be sent. Otherwise a pause of the broker would show in
// a single record, and not in all that were due during the pause (coordinated omission).
func EndToEnd(ctx context.Context, o EndToEndOptions) (*Result, error) {
	if err := o.check(); err != nil {
		return nil, err
	}
	top, err := prepare(ctx, o.Target)
	if err != nil {
		return nil, err
	}
	l := newE2ELoad(o, top)
	if err := l.connect(ctx); err != nil {
		return nil, err
	}
	defer l.client.close()
	acks := o.Acks
	r := &Result{
		Kind: "e2e", Topic: o.Topic, Partitions: top.partitions, Connections: 2 * len(top.leaders),
		RecordSize: o.RecordSize, Acks: &acks, Rate: o.Rate,
	}
	return r, l.run(ctx, r)
}

// e2eClient sends records and receives them.
type e2eClient interface {
	// send sends a record in the background. It calls done once, later, from any goroutine.
	send(value []byte, done func(error))
	// flush returns when done has been called for all records.
	flush(ctx context.Context) error
	// consume calls take with every value, from one goroutine. It returns when ctx ends, or after a permanent error.
	consume(ctx context.Context, take func(value []byte), failed func(error))
	close()
}

type e2eLoad struct {
	o          EndToEndOptions
	top        *topology
	client     e2eClient
	start      time.Time
	stop       chan struct{}
	stopOnce   sync.Once
	sent       chan struct{} // closed after the last send
	ended      chan struct{}
	cancel     context.CancelFunc // of the consumer
	measured   atomic.Int64       // when the measured part began, in ns since start; 0 before that
	got        atomic.Int64
	owed, paid atomic.Int64 // records of the measured part: sent, received
	errors     errorLog
	histogram  *hdrhistogram.Histogram // the consumer's until ended
}

func newE2ELoad(o EndToEndOptions, top *topology) *e2eLoad {
	return &e2eLoad{o: o, top: top, stop: make(chan struct{}), sent: make(chan struct{}), ended: make(chan struct{}), histogram: newHistogram(1)}
}

func (l *e2eLoad) connect(ctx context.Context) (err error) {
	if l.o.Plain {
		l.client, err = newPlainEndToEnd(ctx, &l.o, l.top)
	} else {
		l.client, err = newKgoEndToEnd(&l.o, l.top)
	}
	return err
}

func (l *e2eLoad) run(ctx context.Context, r *Result) error {
	m := &measurement{
		warmUp: l.o.WarmUp, duration: l.o.Duration, ended: l.ended, pids: l.o.PIDs,
		launch: l.launch, begin: l.begin, read: l.read, progress: l.o.Progress,
	}
	err := errors.Join(m.run(ctx, r), l.drain())
	// Records that were due in the measured part count even if they arrive after its end. Otherwise the slowest ones would be missing.
	r.Latency = latency("time a record was due to its arrival at a consumer", l.histogram)
	r.Errors, r.FirstError = l.errors.read()
	if lost := l.owed.Load() - l.paid.Load(); lost > 0 && l.o.Acks != 0 && l.errors.fatal() == nil {
		err = errors.Join(err, fmt.Errorf("%d records did not arrive within %s", lost, drainTimeout))
	}
	return errors.Join(err, l.errors.fatal())
}

func (l *e2eLoad) launch() {
	ctx, cancel := context.WithCancel(context.Background())
	l.cancel = cancel
	l.start = time.Now()
	var both sync.WaitGroup
	both.Go(func() { l.consume(ctx) })
	both.Go(l.produce)
	go func() { both.Wait(); close(l.ended) }()
}

func (l *e2eLoad) begin() {
	if l.o.WarmUp > 0 {
		l.measured.Store(int64(time.Since(l.start)))
	}
}

func (l *e2eLoad) read() counts {
	n := l.got.Load()
	return counts{records: n, bytes: n * int64(l.o.RecordSize)}
}

// drain stops sending and waits until all records have arrived.
func (l *e2eLoad) drain() error {
	if l.cancel == nil {
		return nil
	}
	l.halt()
	ctx, cancel := context.WithTimeout(context.Background(), drainTimeout)
	defer cancel()
	select {
	case <-l.sent: // a send that began before the halt counts too
	case <-ctx.Done():
	}
	err := l.client.flush(ctx)
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for l.paid.Load() < l.owed.Load() && ctx.Err() == nil && l.o.Acks != 0 && l.errors.fatal() == nil {
		<-tick.C
	}
	l.cancel()
	<-l.ended
	return err
}

// note counts an error. Too many of them end the run.
func (l *e2eLoad) note(err error) {
	if !l.errors.note(err, false) {
		l.halt()
		l.cancel()
	}
}

func (l *e2eLoad) halt() { l.stopOnce.Do(func() { close(l.stop) }) }

// produce sends record i at start + i/rate, or at once if that time has passed.
func (l *e2eLoad) produce() {
	defer close(l.sent)
	next := DistinctValues(l.o.RecordSize)
	interval := float64(time.Second) / l.o.Rate
	pace := newPacer(l.start, time.Duration(interval), l.stop)
	for i := int64(0); ; i++ {
		due := time.Duration(float64(i) * interval)
		if !pace.until(due) {
			return
		}
		l.send(due, next())
	}
}

// countedMark is a bit in the time of a record. The sender sets it if the record belongs to the measured part.
const countedMark = 1 << 63

func (l *e2eLoad) send(due time.Duration, filler []byte) {
	value := bytes.Clone(filler)
	stamp := uint64(due)
	counted := l.counts(due)
	if counted {
		stamp |= countedMark
		l.owed.Add(1)
	}
	binary.BigEndian.PutUint64(value, stamp)
	l.client.send(value, func(err error) {
		if err == nil {
			return
		}
		if counted {
			l.owed.Add(-1)
		}
		l.note(fmt.Errorf("produce: %w", err))
	})
}

// counts reports whether a record that was due at that time belongs to the measured part.
func (l *e2eLoad) counts(due time.Duration) bool {
	if l.o.WarmUp <= 0 {
		return true
	}
	from := l.measured.Load()
	return from != 0 && int64(due) >= from
}

func (l *e2eLoad) consume(ctx context.Context) {
	l.client.consume(ctx, l.take, func(err error) { l.note(fmt.Errorf("consume: %w", err)) })
}

func (l *e2eLoad) take(value []byte) {
	now := time.Since(l.start)
	if len(value) != l.o.RecordSize {
		return // a record of another program
	}
	stamp := binary.BigEndian.Uint64(value)
	l.got.Add(1)
	if stamp&countedMark != 0 {
		record(l.histogram, now-time.Duration(stamp&^countedMark))
		l.paid.Add(1)
	}
}
