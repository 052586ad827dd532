package bench

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Produce writes the same batch many times over plain connections and measures. If the load ends early, it returns the result so far and
// the reason as an error.
func Produce(ctx context.Context, o ProduceOptions) (*Result, error) {
	if err := o.check(); err != nil {
		return nil, err
	}
	top, err := prepare(ctx, o.Target)
	if err != nil {
		return nil, err
	}
	batch, err := o.batch(time.Now())
	if err != nil {
		return nil, err
	}
	load := newProduceLoad(o, top)
	defer load.close()
	if err := load.connect(ctx, batch); err != nil {
		return nil, err
	}
	acks := o.Acks
	r := &Result{
		Kind: "produce", Topic: o.Topic, Partitions: top.partitions, Connections: len(load.workers),
		RecordSize: o.RecordSize, BatchRecords: o.BatchRecords, BatchBytes: len(batch), InFlight: o.InFlight,
		Acks: &acks, Compression: o.Compression, Rate: o.Rate,
	}
	err = load.run(ctx, r)
	return r, err
}

// produceLoad has the state that all connections of a run share.
type produceLoad struct {
	o       ProduceOptions
	top     *topology
	workers []*produceWorker

	budget   atomic.Int64 // requests that may still be sent
	measured atomic.Int64 // when the measured part began, in ns since start; MaxInt64 before that
	start    time.Time
	stop     chan struct{} // closed when no more requests may be sent
	stopOnce sync.Once
	ended    chan struct{} // closed when all workers have ended
	launched bool
	errors   errorLog
}

func newProduceLoad(o ProduceOptions, top *topology) *produceLoad {
	l := &produceLoad{o: o, top: top, stop: make(chan struct{}), ended: make(chan struct{}), start: time.Now()}
	l.budget.Store(math.MaxInt64 / 2)
	l.measured.Store(math.MaxInt64)
	return l
}

// requests returns the number of requests of the measured part. Without a limit it is larger than any run needs.
func (l *produceLoad) requests() int64 {
	n := int64(math.MaxInt64 / 2)
	perBatch := int64(l.o.BatchRecords)
	if l.o.Records > 0 {
		n = min(n, (l.o.Records+perBatch-1)/perBatch)
	}
	if bytes := perBatch * int64(l.o.RecordSize); l.o.Bytes > 0 && bytes > 0 {
		n = min(n, (l.o.Bytes+bytes-1)/bytes)
	}
	return n
}

func (l *produceLoad) connect(ctx context.Context, batch []byte) error {
	workers := l.top.workers(l.o.Connections, false)
	for i, share := range workers {
		c, err := l.o.dial(ctx, share.addr)
		if err != nil {
			return err
		}
		worker := &produceWorker{load: l, conn: c, wake: make(chan struct{}, 1), histogram: newHistogram(len(workers))}
		l.workers = append(l.workers, worker)
		if worker.version, err = c.version(int16(kmsg.Produce), produceVersion); err != nil {
			return err
		}
		if worker.version < 3 {
			return fmt.Errorf("the broker serves Produce only up to version %d, which predates record batches", worker.version)
		}
		for _, p := range share.partitions {
			worker.frames = append(worker.frames, newProduceFrame(worker.version, l.top.topic, p, l.o.Acks, batch))
		}
		worker.errorAt = produceErrorAt(worker.version, l.top.topic)
		worker.due = make([]atomic.Int64, l.o.InFlight)
		worker.pace(l.o, i, len(workers))
	}
	return nil
}

// drainTimeout limits the wait for the last responses after the load has ended.
const drainTimeout = 30 * time.Second

func (l *produceLoad) run(ctx context.Context, r *Result) error {
	m := &measurement{
		warmUp: l.o.WarmUp, duration: l.o.Duration, ended: l.ended, pids: l.o.PIDs,
		launch: l.launch, begin: l.begin, read: l.read, progress: l.o.Progress,
	}
	err := errors.Join(m.run(ctx, r), l.drain())
	total := newHistogram(1)
	for _, worker := range l.workers {
		total.Merge(worker.histogram)
	}
	r.Latency = latency(l.latencyOf(), total)
	r.Errors, r.FirstError = l.errors.read()
	return errors.Join(err, l.errors.fatal())
}

func (l *produceLoad) launch() {
	var workers sync.WaitGroup
	for _, worker := range l.workers {
		workers.Go(worker.run)
	}
	l.launched = true
	go func() { workers.Wait(); close(l.ended) }()
}

// drain stops the writers and waits for the last responses.
func (l *produceLoad) drain() error {
	l.halt()
	if !l.launched {
		return nil
	}
	select {
	case <-l.ended:
		return nil
	case <-time.After(drainTimeout):
		l.close()
		<-l.ended
		return fmt.Errorf("the last requests had no response within %s", drainTimeout)
	}
}

func (l *produceLoad) latencyOf() string {
	if l.o.Rate > 0 {
		return "time a request was due to its acknowledgement"
	}
	return "request to acknowledgement"
}

func (l *produceLoad) begin() {
	l.budget.Store(l.requests())
	if !l.launched { // no warm-up: the schedule starts now, not before the connections were opened
		l.start = time.Now()
		l.measured.Store(0)
		return
	}
	l.measured.Store(int64(time.Since(l.start)))
}

func (l *produceLoad) halt() { l.stopOnce.Do(func() { close(l.stop) }) }

func (l *produceLoad) stopped() bool {
	select {
	case <-l.stop:
		return true
	default:
		return false
	}
}

func (l *produceLoad) close() {
	for _, worker := range l.workers {
		_ = worker.conn.nc.Close()
	}
}

func (l *produceLoad) read() counts {
	var n int64
	for _, worker := range l.workers {
		n += worker.good.Load()
	}
	perBatch := int64(l.o.BatchRecords)
	return counts{records: n * perBatch, bytes: n * perBatch * int64(l.o.RecordSize), requests: n}
}

// claim takes up to n requests from the budget.
func (l *produceLoad) claim(n int) int {
	if left := l.budget.Add(-int64(n)); left < 0 {
		return int(max(0, int64(n)+left))
	}
	return n
}

// errorLog counts the errors of all connections and keeps the first one. Too many of them end the run.
type errorLog struct {
	mu    sync.Mutex
	count int64
	first error
	end   error
}

// maxErrors is the number of refused requests that end a run. A few are normal while a leader moves.
const maxErrors = 100

// note counts an error. It reports whether the run continues.
func (e *errorLog) note(err error, fatal bool) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.count++
	if e.first == nil {
		e.first = err
	}
	if e.end == nil && (fatal || e.count >= maxErrors) {
		e.end = err
	}
	return e.end == nil
}

func (e *errorLog) read() (int64, string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.first == nil {
		return 0, ""
	}
	return e.count, e.first.Error()
}

func (e *errorLog) fatal() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.end
}
