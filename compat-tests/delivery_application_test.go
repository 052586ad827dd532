package compat

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// The applications that the adapters drive. They are the same for every interface, and record what they do in their track.

const (
	deliveryValueBytes     = 200
	deliveryWindow         = 50 // unconfirmed records, where an interface has such a limit
	deliveryTimeoutSeconds = 10 // of sessions and acknowledgements, where an interface has such a setting

	// A member whose confirmation takes longer than maxConfirmDelay counts as stalled, so an overloaded machine causes no violation.
	maxConfirmDelay = deliveryTimeoutSeconds * time.Second / 2
	slowRecordTime  = 20 * time.Millisecond
	fromRecentTime  = "1ms" // a start position that is like latest, but is found by timestamp
)

// deliveryError is streambus.v1.Error, or its equivalent in another interface.
type deliveryError struct {
	Name, Message string
	Retriable     bool
	MayBeStored   *bool
}

func (e *deliveryError) Error() string { return e.Name + ": " + e.Message }

// outgoingRecord has a value that starts with its id. An empty key is null.
type outgoingRecord struct {
	key, value string
	invalid    bool
}

func paddedValue(id string, size int) string { return id + "/" + strings.Repeat("x", size-len(id)-1) }

func idOfValue(value string) string {
	id, _, _ := strings.Cut(value, "/")
	return id
}

// produceCall is one call of a producer adapter, which reports the result of each record with acknowledge or fail.
type produceCall struct {
	site    *deliverySite
	node    deliveryNode
	topic   string
	records []outgoingRecord
	results map[int]deliveryEvent
}

func (r *produceCall) acknowledge(i int, partition int32, offset int64) {
	r.results[i] = deliveryEvent{kind: recordAcknowledged, partition: partition, offset: offset}
}

func (r *produceCall) fail(i int, err error) {
	e := deliveryEvent{kind: recordInDoubt, detail: fmt.Sprint(err)}
	if failure, ok := errors.AsType[*deliveryError](err); ok {
		e.permanent = !failure.Retriable
		if failure.MayBeStored != nil && !*failure.MayBeStored {
			e.kind = recordRejected
		}
	}
	r.results[i] = e
}

// deliveryWorker is an application that consumes. It starts a new member whenever the last one has failed, until it is stopped.
type deliveryWorker struct {
	track      *deliveryTrack
	name       string
	from       string
	instanceID string
	cursor     string // kept across members, but not across crashes
	rng        *rand.Rand

	slow, stalled atomic.Bool
	processed     atomic.Int64

	leaving chan struct{}
	done    chan struct{}
	mu      sync.Mutex
	member  *deliveryMember // the current one
	stopped bool
}

// deliveryMember is the view of a consumer adapter: one call, instance or process. The adapter returns nil after it has left the group.
type deliveryMember struct {
	site                           *deliverySite
	name                           string
	topic, group, from, instanceID string
	cursor                         *string
	ctx                            context.Context // ends with a crash
	leaving                        <-chan struct{}

	worker           *deliveryWorker
	cancel           context.CancelFunc
	unconfirmed      map[int32]int64
	unconfirmedSince time.Time
}

// errDisconnected is the result of an adapter that can only leave by breaking its connection.
var errDisconnected = errors.New("disconnected")

func (w *deliveryWorker) run() {
	defer close(w.done)
	for m := w.nextMember(); m != nil; m = w.nextMember() {
		err := w.track.consumer.consume(m)
		failure, reported := errors.AsType[*deliveryError](err)
		switch {
		case m.ctx.Err() != nil:
		case err == nil:
			m.record(deliveryEvent{kind: memberLeft})
		case errors.Is(err, errDisconnected):
			m.record(deliveryEvent{kind: memberCrashed})
		default:
			m.record(deliveryEvent{kind: memberFailed, detail: err.Error(), permanent: reported && !failure.Retriable})
			time.Sleep(200 * time.Millisecond) // backoff
		}
		m.cancel()
	}
}

// nextMember returns nil if the worker is stopped.
func (w *deliveryWorker) nextMember() *deliveryMember {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.stopped {
		return nil
	}
	m := &deliveryMember{
		site: w.track.site, name: w.track.newID(w.name), topic: w.track.topic, group: w.track.topic, from: w.from, instanceID: w.instanceID,
		cursor: &w.cursor, leaving: w.leaving, worker: w,
	}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	m.record(deliveryEvent{kind: memberStarted})
	w.member = m
	return m
}

// stall makes the application stop reading until resume.
func (w *deliveryWorker) stall() { w.stalled.Store(true) }

func (w *deliveryWorker) resume() {
	w.slow.Store(false)
	w.stalled.Store(false)
}

// disconnect ends the current member without a confirmation. The worker starts another.
func (w *deliveryWorker) disconnect() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.member != nil && !w.track.consumer.cannotCrash {
		w.member.record(deliveryEvent{kind: memberCrashed})
		w.member.cancel()
	}
}

func (w *deliveryWorker) crash() {
	if w.track.consumer.cannotCrash {
		w.leave()
	} else if w.stop() {
		w.disconnect()
		<-w.done
	}
}

// leave lets the application finish its work, confirm it and leave the group.
func (w *deliveryWorker) leave() {
	if !w.stop() {
		return
	}
	w.resume()
	close(w.leaving)
	select {
	case <-w.done:
	case <-time.After(waitTimeout):
		w.track.record(deliveryEvent{kind: progressEnded, actor: w.name, detail: "waiting until the member has left"})
		w.member.cancel()
	}
}

// stop reports whether the worker was running.
func (w *deliveryWorker) stop() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	running := !w.stopped
	w.stopped = true
	return running
}

func (m *deliveryMember) pickNode() deliveryNode { return m.site.pickNode(m.worker.rng) }

func (m *deliveryMember) isLeaving() bool { return isClosed(m.leaving) }

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func (m *deliveryMember) record(e deliveryEvent) {
	e.actor = m.name
	m.worker.track.record(e)
}

// process blocks while the application is slow or stalled. After a crash it drops the record, unless that was confirmed by a pipe.
func (m *deliveryMember) process(partition int32, offset int64, value string) {
	if m.unconfirmed == nil {
		m.unconfirmed = map[int32]int64{}
		m.unconfirmedSince = time.Now()
	}
	if m.worker.stalled.Load() {
		m.record(deliveryEvent{kind: memberStalled})
	}
	for busy := m.worker.slow.Load(); m.ctx.Err() == nil && (busy || m.worker.stalled.Load()); busy = false {
		time.Sleep(slowRecordTime)
	}
	if m.ctx.Err() != nil && !m.worker.track.consumer.piped {
		return
	}
	m.record(deliveryEvent{kind: memberProcessed, partition: partition, offset: offset, id: idOfValue(value)})
	m.unconfirmed[partition] = offset + 1
	m.worker.processed.Add(1)
}

// confirm must precede the adapter's confirmation to the server. It returns the next offsets of the partitions that have advanced.
func (m *deliveryMember) confirm() map[int32]int64 {
	offsets := m.unconfirmed
	if offsets == nil || m.ctx.Err() != nil {
		return nil
	}
	m.unconfirmed = nil
	m.noteDelay(m.unconfirmedSince, maxConfirmDelay)
	m.record(deliveryEvent{kind: memberConfirmed})
	return offsets
}

// noteDelay records a stall if the record that arrived at that time is confirmed late.
func (m *deliveryMember) noteDelay(arrival time.Time, limit time.Duration) {
	if !arrival.IsZero() && time.Since(arrival) > limit {
		m.record(deliveryEvent{kind: memberStalled, detail: "late confirmation"})
	}
}

func (m *deliveryMember) skipped(partition int32, from, to int64, reason string) {
	m.record(deliveryEvent{kind: memberSkipped, partition: partition, offset: from, end: to, detail: reason})
}

// skippedIfOutOfRange is for interfaces that report a skip by ending the call. It returns err.
func (m *deliveryMember) skippedIfOutOfRange(err error) error {
	if failure, ok := errors.AsType[*deliveryError](err); ok && failure.Name == "OFFSET_OUT_OF_RANGE" {
		m.skipped(-1, 0, 0, failure.Message)
	}
	return err
}
