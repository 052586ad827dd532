package diskless

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/concurrency/backoff"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	// The window limits concurrent uploads. It grows with each upload that is faster than slowUpload, and halves with each
	// other one. A store with little bandwidth thus completes a few uploads, instead of letting many time out.
	minWindow     = 2
	initialWindow = 4
	maxWindow     = 16
	slowUpload    = 2 * time.Second
	// maxQueued is the number of full objects that may wait for the window before Add blocks.
	maxQueued = 2
	// Options.MaxHeldBytes applies once no upload has made progress for stallTime, or a burst has lasted burstTime.
	stallTime = time.Second
	burstTime = 5 * time.Second
	// While a producer has a backlog, the upload interval is divided by backlogSpeedup. Its records are then older than backlogIntervals.
	backlogSpeedup   = 10
	backlogIntervals = 2
	// entryBytes estimates the memory of a pending append, apart from its batches.
	entryBytes = 512

	minProbeBackoff = 50 * time.Millisecond
	maxProbeBackoff = time.Second
)

var errOverloaded = errors.New("uploads are slow, and too many requests are waiting for them")

// writer collects batches in WAL objects. An object is open, then queued, then uploading, and finally delivered: its
// callbacks run. Uploads finish in any order, but objects are delivered in the order of their creation, so batches reach
// their logs in the order of their arrival.
//
// A failed upload starts an outage, in which Add fails at once, so that producers hold no memory. A probe ends it.
type writer struct {
	s          *Service
	maxBytes   int64
	onIsolated atomic.Pointer[func()]
	rejected   recentError // of appends that were rejected outside an outage

	mu         sync.Mutex
	open       *object
	queued     []*object
	started    []*object     // uploading, or waiting for delivery
	last       chan struct{} // object.delivered of the newest object
	uploading  int
	window     int
	delivering bool
	bytes      int64         // of the objects that are not delivered
	heldBytes  int64         // by the callers that are blocked in Add
	heldSince  time.Time     // when heldBytes was last 0
	progress   chan struct{} // closed when those callers should check again; nil without any
	progressAt time.Time
	closedAt   time.Time // of the previous object
	closedSize int
	hurried    bool // the open object, or else the next one; see ProducerBlocked
	outage     error
	isolated   bool // see isolation.go
}

// object is a WAL object that has not been delivered yet.
type object struct {
	data      []byte
	entries   []entry
	timer     env.Timer
	due       bool // the upload interval has passed
	finished  bool
	id        objectID
	err       error
	delivered chan struct{}
}

// entry is one call of Add.
type entry struct {
	log      kafkaproto.TopicPartition // zero if unknown
	from, to int
	done     func(references []byte, err error)
}

// Add copies valid batches into the open WAL object, and calls done once that is in the store. Successful calls of done
// are made one at a time, in the order of the calls of Add. They own references, and may block briefly.
//
// An error is retriable, and done may receive it before Add returns. The references then have the batches' headers, but
// Admit rejects them.
//
// Add blocks while the store is slower than the producers. heldBytes is the memory that the caller withholds from
// ordinary topics meanwhile.
func (s *Service) Add(ctx context.Context, batches []byte, heldBytes int, done func(references []byte, err error)) {
	s.AddFor(ctx, kafkaproto.TopicPartition{}, batches, heldBytes, done)
}

// AddFor is Add, and records the batches' partition in the object, so that Salvage finds them.
func (s *Service) AddFor(ctx context.Context, id kafkaproto.TopicPartition, batches []byte, heldBytes int, done func(references []byte, err error)) {
	w := &s.writer
	w.mu.Lock()
	err := w.awaitCapacity(ctx, int64(heldBytes))
	if err == nil {
		w.add(id, batches, done)
	}
	w.mu.Unlock()
	if err != nil {
		done(referencesTo(batches, extent{size: uint32(len(batches))}, 0), unavailable(err))
	}
}

// ProducerBlocked reports that the producer of the next batch has as many requests in flight as it may. That is normal, and costs nothing
// if each request takes all waiting records. But if the batch's first record is old, the producer is falling behind, and only a
// shorter upload interval lets it write faster.
func (s *Service) ProducerBlocked(first kafkaproto.Timestamp) {
	if s.o.Env.Clock.Now().Sub(time.UnixMilli(int64(first))) < backlogIntervals*s.o.UploadInterval {
		return
	}
	w := &s.writer
	w.mu.Lock()
	defer w.mu.Unlock()
	if o := w.open; o != nil && !o.due && !w.hurried {
		o.timer.Reset(w.untilDue(s.o.UploadInterval / backlogSpeedup))
	}
	w.hurried = true
}

// Flush waits until the callbacks of all earlier calls of Add and Gather have returned, or ctx ends.
func (s *Service) Flush(ctx context.Context) {
	s.gathering.run()
	s.writer.mu.Lock()
	last := s.writer.last
	s.writer.mu.Unlock()
	if last != nil {
		select {
		case <-last:
		case <-ctx.Done():
		}
	}
}

// awaitCapacity releases mu while it waits.
func (w *writer) awaitCapacity(ctx context.Context, held int64) error {
	for w.outage == nil && (w.bytes >= w.maxBytes || len(w.queued) >= maxQueued) {
		if err := ctx.Err(); err != nil {
			return err
		}
		clock := w.s.o.Env.Clock
		now := clock.Now()
		limited := now.Sub(w.progressAt) >= stallTime || now.Sub(w.heldSince) >= burstTime
		if w.heldBytes == 0 {
			w.heldSince = now
		} else if limited && held > 0 && w.heldBytes+held > w.s.o.MaxHeldBytes {
			w.rejected.set(w.s, errOverloaded)
			return errOverloaded
		}
		if w.progress == nil {
			w.progress = make(chan struct{})
		}
		progress := w.progress
		w.heldBytes += held
		w.mu.Unlock()
		stalled := clock.NewTimer(stallTime)
		select {
		case <-progress:
		case <-stalled.C():
		case <-ctx.Done():
		}
		stalled.Stop()
		w.mu.Lock()
		w.heldBytes -= held
	}
	return w.outage
}

// add, and the following methods up to fail, are called with mu held.
func (w *writer) add(id kafkaproto.TopicPartition, batches []byte, done func([]byte, error)) {
	limit := w.s.o.UploadBytes
	if o := w.open; o != nil && len(o.data) >= limit/2 && len(o.data)+len(batches) > limit {
		w.closeObject()
	}
	if w.open == nil {
		w.openObject()
	}
	o := w.open
	o.entries = append(o.entries, entry{id, len(o.data), len(o.data) + len(batches), done})
	o.data = append(o.data, batches...)
	w.bytes += int64(len(batches) + entryBytes)
	if len(o.data) >= limit || w.bytes >= w.maxBytes && len(w.started) == 0 {
		w.closeObject()
	}
	w.startUploads()
}

// untilDue returns the time until one interval after the previous object. After a pause, it is only long enough to collect a burst of requests.
func (w *writer) untilDue(interval time.Duration) time.Duration {
	due := w.closedAt.Add(interval)
	if w.closedSize < w.s.o.UploadBytes/2 { // otherwise its size may have closed it, at any time
		due = due.Truncate(interval) // the same moment on all nodes; see gather.go
	}
	return min(max(due.Sub(w.s.o.Env.Clock.Now()), interval/10), interval)
}

func (w *writer) openObject() {
	options := &w.s.o
	o := &object{delivered: make(chan struct{})}
	o.data = append(make([]byte, 0, min(w.closedSize+w.closedSize/4, options.UploadBytes)), objectHeader...)
	interval := options.UploadInterval
	if w.hurried {
		interval /= backlogSpeedup
	}
	o.timer = options.Env.Clock.AfterFunc(w.untilDue(interval), func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		o.due = true
		w.startUploads()
	})
	w.open = o
	w.last = o.delivered
}

func (w *writer) closeObject() {
	w.open.timer.Stop()
	w.closedAt = w.s.o.Env.Clock.Now()
	w.open.data = appendIndex(w.open.data, w.open.entries, w.closedAt)
	w.closedSize = len(w.open.data)
	w.queued = append(w.queued, w.open)
	w.open = nil
	w.hurried = false
}

// startUploads fills the window. An object that is due keeps growing while the window is full.
func (w *writer) startUploads() {
	for w.uploading < w.window {
		if len(w.queued) == 0 {
			if w.open == nil || !w.open.due {
				return
			}
			w.closeObject()
		}
		o := shift(&w.queued)
		w.started = append(w.started, o)
		w.uploading++
		congested := w.window == minWindow
		w.s.spawn(func() { w.upload(o, congested) })
		w.wake()
	}
}

func shift(objects *[]*object) *object {
	first := (*objects)[0]
	(*objects)[0] = nil
	*objects = (*objects)[1:]
	return first
}

func (w *writer) wake() {
	w.progressAt = w.s.o.Env.Clock.Now()
	if w.progress != nil {
		close(w.progress)
		w.progress = nil
	}
}

// deliver runs the callbacks of the finished objects that no unfinished one precedes. It releases mu meanwhile.
func (w *writer) deliver() {
	if w.delivering {
		return
	}
	w.delivering = true
	for len(w.started) > 0 && w.started[0].finished {
		o := w.started[0]
		w.mu.Unlock()
		in := extent{wal: o.id, size: uint32(len(o.data))}
		if o.err == nil {
			w.s.cache.Put(in, o.data, true)
		}
		w.s.gathering.run()
		for _, e := range o.entries {
			e.done(referencesTo(o.data[e.from:e.to], in, e.from), o.err)
		}
		close(o.delivered)
		w.mu.Lock()
		shift(&w.started)
		w.bytes -= int64(o.entries[len(o.entries)-1].to - len(objectHeader) + len(o.entries)*entryBytes)
		w.wake()
	}
	w.delivering = false
}

// fail starts an outage, and fails the objects whose upload has not started.
func (w *writer) fail(err error) {
	if w.outage == nil && w.s.uploader.ctx.Err() == nil {
		w.s.spawn(w.probe)
	}
	w.outage = err
	if w.open != nil {
		w.closeObject()
	}
	for _, o := range w.queued {
		o.finished = true
		o.err = unavailable(err)
	}
	w.started = append(w.started, w.queued...)
	w.queued = nil
	w.wake()
	w.deliver()
}

func (w *writer) upload(o *object, congested bool) {
	began := w.s.o.Env.Clock.Now()
	id, err := w.s.uploader.upload(o.data, congested)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.uploading--
	if err == nil && w.s.o.Env.Clock.Now().Sub(began) < slowUpload {
		w.window = min(w.window+1, maxWindow)
	} else {
		w.window = max(w.window/2, minWindow)
	}
	o.finished = true
	if err != nil {
		o.err = unavailable(err)
		w.fail(err)
		return
	}
	o.id = id
	w.startUploads()
	w.deliver()
}

// probe uploads an empty WAL object until that succeeds, and then ends the outage.
func (w *writer) probe() {
	outage, end := context.WithCancel(w.s.uploader.ctx)
	defer end()
	w.s.spawn(func() { w.detectIsolation(outage) })
	for retries := 0; env.Sleep(w.s.uploader.ctx, w.s.o.Env.Clock, backoff.Delay(minProbeBackoff, maxProbeBackoff, retries)); retries++ {
		_, err := w.s.uploader.upload([]byte(objectHeader), false)
		w.mu.Lock()
		if w.outage = err; err == nil {
			end()
			w.isolated = false
		}
		w.mu.Unlock()
		if err == nil {
			return
		}
	}
}
