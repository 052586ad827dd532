package coordinator

import (
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// state is a shard's lifecycle state, like CoordinatorState in Kafka's runtime.
type state int

const (
	loading    state = iota // the log is being replayed, or is about to be
	backingOff              // the machine has failed repeatedly, and a reload is scheduled
	active
	unloaded // this node no longer leads in the shard's epoch; final
)

// shard runs the machine of one partition for one leader epoch of this node. Kafka's counterpart is
// CoordinatorRuntime's CoordinatorContext.
//
// A request takes these steps:
//
//  1. submit queues it. If no goroutine is running the loop, the submitter runs it inline (run).
//  2. An iteration takes the whole queue. For each input it calls Machine.Step and immediately replays the resulting
//     records into the machine, so that the next step sees their effect.
//  3. At the end of the iteration, flush appends the records of all steps to the log in as few batches as possible.
//  4. Each reply carries a required offset: the log end offset after its step. It is parked until the high watermark
//     reaches that offset (finishIteration, release). Messages to other partitions wait in the same way.
//
// The machine's state thus runs ahead of the committed log, but no client can observe uncommitted state. For example,
// the log end offset and the high watermark are both 10, and one iteration handles three requests:
//
//	request                 records   required offset   released
//	A: fetch offsets        none      10                immediately
//	B: commit two offsets   10, 11    12                at high watermark 12
//	C: fetch offsets        none      12                at high watermark 12
//
// C writes nothing, but it has seen B's records, which a failover could still truncate, so it waits like B. Kafka
// instead serves reads from a snapshot of the state at the last committed offset, except for an OffsetFetch with
// RequireStable, which waits like C.
//
// This design has four consequences:
//
//   - The machine has replayed records that the log may still reject or fail to write, and it has no snapshots to roll
//     back to. After such a failure the shard drops the machine and loads a new one from the log (dropMachine).
//   - After a failed write, the log reuses the offsets. If offsets 10 and 11 are assigned to other records and
//     committed, B would be acknowledged although its records are lost. So writeFailed fails B and C before the log
//     continues.
//   - If the receiver of a reply or message only appends to the same write-ahead log, and neither partition has other
//     replicas, its append cannot become durable before the coordinator's records. Such a reply or message is called
//     continued. It is released as soon as the records are written, and one sync covers both writes
//     (Partition.Precedes).
//   - A reply may be released on the storage engine's goroutine. Its callback must not submit an input, because that
//     may append and then wait for the engine.
//
// Locking: mu guards the fields from state to parkedSends. The goroutine that has set running owns the fields from
// machine on, and sets part and waiter during the first load. mu is held only briefly, and never while calling the
// machine, the partition or a callback.
type shard struct {
	host     *Host
	id       kafkaproto.TopicPartition
	epoch    kafkaproto.LeaderEpoch
	inFlight atomic.Int64 // requests without a reply plus messages without an outcome

	mu            sync.Mutex
	state         state
	running       bool // a goroutine is running the loop or loading
	queue         []queued
	alarmFired    bool
	writeError    error             // why the log failed to write records that it had accepted
	incarnation   uint64            // number of machines dropped; identifies the current one
	writtenTo     kafkaproto.Offset // the current machine's records are known to be written up to here
	parkedReplies []pendingReply    // waiting for the high watermark, ordered by requiredOffset
	parkedSends   []pendingSend     // likewise, but only those of the current machine
	part          *partition.Partition
	waiter        *partition.Waiter // nil until the first load

	machine          Machine
	published        *any          // the last value of Host.Publish that the machine has seen
	paused           time.Duration // the total of pause.Read at the last iteration
	callers          map[machine.Ticket]caller
	lastRequestID    machine.Ticket
	currentRequestID machine.Ticket    // the request that the machine is processing; 0 if none
	logEnd           kafkaproto.Offset // the log end offset, including the records in unappended
	highWatermark    kafkaproto.Offset // cached, so it may lag
	unappended       batches
	replies          []pendingReply // produced by the current iteration
	sends            []pendingSend  // produced by the current iteration
	spareQueue       []queued       // reusable memory for the next queue
	timers           timers
	alarm            alarm
	reload           reloadBackoff
}

// queued is an entry of a shard's queue: an input or a transaction marker.
type queued struct {
	input   any
	txn     *partition.VerifyRequest // the transaction that the input's records belong to; nil if none
	marker  *partition.Marker
	done    func(any, error) // nil if no reply is expected
	outcome bool             // input is a machine.Outcome, valid for the current machine only
	// continued allows the reply to be released as soon as the records are written. See Host.SubmitContinued.
	continued bool
}

// caller is the submitter of a request, which waits for the reply.
type caller struct {
	done      func(any, error)
	continued bool
}

// pendingReply is a reply that is released when the high watermark reaches requiredOffset, or fails at its deadline.
type pendingReply struct {
	requiredOffset kafkaproto.Offset
	deadline       time.Time
	caller
	value any
	err   error
}

func newShard(h *Host, id kafkaproto.TopicPartition, epoch kafkaproto.LeaderEpoch) *shard {
	s := &shard{host: h, id: id, epoch: epoch, running: true}
	s.unappended.codec = h.o.Codec
	h.shards.Add(1)
	return s
}

// submit queues a request, and runs the loop inline unless another goroutine is running it.
func (s *shard) submit(in queued) {
	if err := s.reserveSlot(); err != nil {
		in.done(nil, err)
		return
	}
	done := in.done
	in.done = func(value any, err error) { s.complete(done, value, err) }
	s.mu.Lock()
	if err := s.unavailableError(); err != nil {
		s.mu.Unlock()
		in.done(nil, err)
		return
	}
	s.queue = append(s.queue, in)
	run := s.claimLoop()
	s.mu.Unlock()
	if run {
		s.run(inline)
	}
}

// complete passes a reply to the submitter's callback. It recovers from a panic in the callback, because it may be
// running on the storage engine's goroutine, which must survive.
func (s *shard) complete(done func(any, error), value any, err error) {
	s.inFlight.Add(-1)
	defer func() {
		if p := recover(); p != nil {
			s.host.log.Error("panic in a coordinator response callback", "topic", s.host.o.Topic,
				"partition", int32(s.id.Partition), "panic", p, "stack", string(debug.Stack()))
		}
	}()
	done(value, err)
}

// reserveSlot counts a new request against Options.QueueLimit, or returns an error if the limit is reached.
func (s *shard) reserveSlot() error {
	if s.inFlight.Add(1) > int64(s.host.o.QueueLimit) {
		s.inFlight.Add(-1)
		return kafkaproto.ErrCoordinatorNotAvailable.With("coordinator queue is full (%d requests)", s.host.o.QueueLimit)
	}
	return nil
}

// unavailableError returns the error for a request in the shard's current state, or nil if the shard accepts requests.
// s.mu must be held.
func (s *shard) unavailableError() error {
	switch s.state {
	case active:
		return nil
	case loading:
		return kafkaproto.ErrCoordinatorLoadInProgress
	default:
		return kafkaproto.ErrNotCoordinator
	}
}

// queueNotification queues an input that expects no reply. Unlike a request, it is accepted during a load, and the
// loaded machine receives it. Notifications are not resent, so they may use twice the queue length that requests can
// fill: a busy coordinator must still learn that a topic was deleted.
func (s *shard) queueNotification(input any) {
	s.mu.Lock()
	if s.state == unloaded || len(s.queue) >= 2*s.host.o.QueueLimit {
		s.mu.Unlock()
		return
	}
	s.queue = append(s.queue, queued{input: input})
	s.startLoop()
	s.mu.Unlock()
}

// claimLoop makes the caller the owner of the loop. It returns false if another goroutine owns it, or if the shard is
// waiting to reload. s.mu must be held.
func (s *shard) claimLoop() bool {
	if s.running || s.state == backingOff {
		return false
	}
	s.running = true
	return true
}

// startLoop runs the loop on a new goroutine if it can be claimed. s.mu must be held.
func (s *shard) startLoop() {
	if s.claimLoop() {
		go s.run(handedOver)
	}
}

// unload stops the shard when this node no longer leads the partition in the shard's epoch. It fails the parked replies
// with NOT_COORDINATOR, although their records may still be committed by the next leader. The owner of the loop then
// calls shutdown, which fails all other requests. If the loop has no owner, unload runs it.
func (s *shard) unload() {
	s.mu.Lock()
	if s.state == unloaded {
		s.mu.Unlock()
		return
	}
	s.state = unloaded
	waiting := s.parkedReplies
	s.parkedReplies, s.parkedSends = nil, nil
	run := !s.running
	s.running = true
	s.mu.Unlock()
	failReplies(waiting, kafkaproto.ErrNotCoordinator)
	if run {
		s.run(inline)
	}
}

func failReplies(replies []pendingReply, err error) {
	for _, r := range replies {
		if r.done != nil {
			r.done(nil, err)
		}
	}
}

// onHighWatermarkChange is called by the partition when its high watermark or its leadership may have changed.
func (s *shard) onHighWatermarkChange() {
	s.waiter.Arm()
	s.release(handedOver)
}

// release completes the parked replies and sends the parked messages that need not wait any longer. If inline is true,
// the calling goroutine may append and wait for the storage engine.
//
// The high watermark is queried for the shard's leader epoch. If this node has lost and regained leadership, another
// leader may have replaced the records at the awaited offsets, so the high watermark of a later epoch proves nothing
// about them. The query then fails, and so do all parked replies.
func (s *shard) release(inline bool) {
	high, err := s.part.Committed(s.epoch)
	s.mu.Lock()
	due, incarnation := s.parkedReplies, s.incarnation
	var sends []machine.Send
	if err == nil {
		due = s.takeDueReplies(high)
		sends = s.takeDueSends(high)
	} else {
		s.parkedReplies = nil
	}
	s.mu.Unlock()
	if err != nil {
		failReplies(due, coordinatorCode(err))
		return
	}
	for _, r := range due {
		r.done(r.value, r.err)
	}
	s.deliver(incarnation, sends, inline)
}

// takeDueReplies removes and returns the parked replies that may be released: those whose records are committed, and
// continued ones whose records are written. The second kind can exist only while the log is written beyond the high
// watermark. s.mu must be held.
func (s *shard) takeDueReplies(high kafkaproto.Offset) []pendingReply {
	all := s.parkedReplies
	n := 0
	for n < len(all) && all[n].requiredOffset <= high {
		n++
	}
	due, parked := all[:n:n], all[n:]
	if s.writtenTo > high {
		parked = slices.DeleteFunc(parked, func(r pendingReply) bool {
			if r.continued && r.requiredOffset <= s.writtenTo {
				due = append(due, r)
				return true
			}
			return false
		})
	}
	if len(parked) == 0 {
		parked = nil
	}
	s.parkedReplies = parked
	return due
}

// written is called by the log when the records up to offset to have been written. It releases the continued replies
// and messages that are parked, because the loop may have exited by now. It does so on a new goroutine, because the
// caller may be the storage engine's writer, which must not block.
func (s *shard) written(incarnation uint64, to kafkaproto.Offset) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.incarnation != incarnation || s.writtenTo >= to {
		return
	}
	s.writtenTo = to
	if slices.ContainsFunc(s.parkedReplies, func(r pendingReply) bool { return r.continued }) ||
		slices.ContainsFunc(s.parkedSends, func(w pendingSend) bool { return w.continued }) {
		go s.release(inline)
	}
}
