package shard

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

// state is where a shard stands.
type state int

const (
	loading state = iota // a machine is being made of the log, or is about to be
	failing              // that has failed, and is tried again later
	active
	ended // this node does not lead in that epoch any more
)

// shard is a partition that this node leads in one leader epoch, and its machine.
//
// An input goes this way:
//
//  1. submit puts it into the queue. If no goroutine runs the loop, this one does, inline (run).
//  2. A turn takes the whole queue. For each input the machine decides (Step), and its records are replayed into it at once.
//  3. At the end of the turn the records of all steps go to the log as few batches (flush).
//  4. Each answer notes where the log ended at its step. It leaves when the high watermark has got there (finishTurn,
//     highWatermarkMoved). So do messages to other nodes.
//
// What follows from that:
//
//   - A machine has replayed records that the log may still refuse, or fail to write. It can't take them back. So it is dropped, and
//     a new one is made of the log (dropMachine).
//   - After a failed write the log gives the same offsets to other records. Whoever waits for such an offset must be refused before
//     (writeFailed), or somebody else's record would acknowledge his.
//   - An answer without records of its own may rest on what others have written: it waits for them, too.
//   - Where the receiver of an answer or a message does nothing but append to the same write-ahead log, the order of writes is the order
//     in which they become durable. So it is continued: it leaves when the records are written (Precedes), and one sync serves both.
//   - An answer may leave on the storage engine's goroutine. Whoever gets one must not submit anything there: that may append, and
//     wait for the engine.
//
// The goroutine that has set running owns the fields below the blank line after waiter. mu is held for moments only, and nothing
// outside of this package is called with it held.
type shard struct {
	host       *Host
	id         kafkaproto.TopicPartition
	epoch      kafkaproto.LeaderEpoch
	unanswered atomic.Int64 // inputs without an answer, and messages without an outcome

	mu             sync.Mutex
	state          state
	running        bool // a goroutine runs the loop, or loads
	queue          []queued
	alarmFired     bool
	writeError     error             // records were given to the log, and could not be written
	incarnation    uint64            // how many machines were dropped
	writtenTo      kafkaproto.Offset // the end of what is written of the present machine's records, as far as that is known
	waitingAnswers []answer          // for the high watermark, in order
	waitingSends   []waitingSend     // the same, of the present machine
	part           *partition.Partition
	waiter         *partition.Waiter // nil until the first load

	machine       Machine
	published     *any // what the machine has seen of Host.Publish
	tickets       map[machine.Ticket]asker
	lastTicket    machine.Ticket
	currentTicket machine.Ticket    // of the input that the machine is looking at
	logEnd        kafkaproto.Offset // with the records in unappended
	highWatermark kafkaproto.Offset // as last seen
	unappended    batches
	answers       []answer      // of this turn
	sends         []waitingSend // of this turn
	spareQueue    []queued      // memory for the next queue
	timers        timers
	alarm         alarm
	retry         retry
}

// queued is one input, or a marker.
type queued struct {
	input   any
	in      *partition.VerifyRequest // the transaction that the input's records are to be part of; nil: none
	marker  *partition.Marker
	done    func(any, error) // nil: not answered
	outcome bool             // input is a machine.Outcome, for the present machine only
	// continued: the answer may leave when the records are written; see SubmitContinued.
	continued bool
}

// asker waits for the answer to an input.
type asker struct {
	done      func(any, error)
	continued bool
}

// answer leaves when the high watermark has reached an offset.
type answer struct {
	waitsFor kafkaproto.Offset
	deadline time.Time
	asker
	value any
	err   error
}

func newShard(h *Host, id kafkaproto.TopicPartition, epoch kafkaproto.LeaderEpoch) *shard {
	s := &shard{host: h, id: id, epoch: epoch, running: true}
	s.unappended.codec = h.o.Codec
	h.shards.Add(1)
	return s
}

// submit queues an input, and runs the loop if nobody does.
func (s *shard) submit(in queued) {
	if err := s.reservePlace(); err != nil {
		in.done(nil, err)
		return
	}
	done := in.done
	in.done = func(value any, err error) { s.callBack(done, value, err) }
	s.mu.Lock()
	if err := s.whyUnavailable(); err != nil {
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

// callBack gives an answer to whoever asked. The goroutine may be the storage engine's, which must survive a panic in there.
func (s *shard) callBack(done func(any, error), value any, err error) {
	s.unanswered.Add(-1)
	defer func() {
		if p := recover(); p != nil {
			s.host.log.Error("panic in a coordinator response callback", "topic", s.host.o.Topic,
				"partition", int32(s.id.Partition), "panic", p, "stack", string(debug.Stack()))
		}
	}()
	done(value, err)
}

// reservePlace counts one more input, unless there are too many.
func (s *shard) reservePlace() error {
	if s.unanswered.Add(1) > int64(s.host.o.QueueLimit) {
		s.unanswered.Add(-1)
		return kafkaproto.ErrCoordinatorNotAvailable.With("coordinator queue is full (%d requests)", s.host.o.QueueLimit)
	}
	return nil
}

// whyUnavailable is the error for an input that can't be taken; nil if it can. mu is held.
func (s *shard) whyUnavailable() error {
	switch s.state {
	case active:
		return nil
	case loading:
		return kafkaproto.ErrCoordinatorLoadInProgress
	default:
		return kafkaproto.ErrNotCoordinator
	}
}

// queueUnanswered queues an input that nobody waits for, also while the shard is being loaded: the machine that is loaded gets it.
func (s *shard) queueUnanswered(input any) {
	s.mu.Lock()
	if s.state == ended || len(s.queue) >= s.host.o.QueueLimit {
		s.mu.Unlock()
		return
	}
	s.queue = append(s.queue, queued{input: input})
	s.startLoop()
	s.mu.Unlock()
}

// claimLoop makes the caller the one who runs the loop; false if another goroutine does. mu is held.
func (s *shard) claimLoop() bool {
	if s.running || s.state == failing {
		return false
	}
	s.running = true
	return true
}

// startLoop has a goroutine of its own run the loop, if none does. mu is held.
func (s *shard) startLoop() {
	if s.claimLoop() {
		go s.run(handedOver)
	}
}

// end is called when this node does not lead the partition any more. Everybody who waits is told.
func (s *shard) end() {
	s.mu.Lock()
	if s.state == ended {
		s.mu.Unlock()
		return
	}
	s.state = ended
	waiting := s.waitingAnswers
	s.waitingAnswers, s.waitingSends = nil, nil
	run := !s.running
	s.running = true
	s.mu.Unlock()
	refuseAll(waiting, kafkaproto.ErrNotCoordinator)
	if run {
		s.run(inline)
	}
}

func refuseAll(answers []answer, err error) {
	for _, a := range answers {
		if a.done != nil {
			a.done(nil, err)
		}
	}
}

// highWatermarkMoved is called by the partition when its high watermark or its leadership may have changed.
func (s *shard) highWatermarkMoved() {
	s.waiter.Arm()
	s.release(handedOver)
}

// release lets those answers and messages go that need not wait any longer. With inline this goroutine may append and wait for the engine. The
// high watermark is asked for by leader epoch: between two epochs of this node another one may have led and written.
func (s *shard) release(inline bool) {
	high, err := s.part.Committed(s.epoch)
	s.mu.Lock()
	due, incarnation := s.waitingAnswers, s.incarnation
	var sends []machine.Send
	if err == nil {
		due = s.dueAnswers(high)
		sends = s.dueSends(high)
	} else {
		s.waitingAnswers = nil
	}
	s.mu.Unlock()
	if err != nil {
		refuseAll(due, coordinatorCode(err))
		return
	}
	for _, a := range due {
		a.done(a.value, a.err)
	}
	s.deliver(incarnation, sends, inline)
}

// dueAnswers takes out the answers that may leave: those whose records are committed, and those that are continued and written. mu is held.
func (s *shard) dueAnswers(high kafkaproto.Offset) []answer {
	all := s.waitingAnswers
	n := 0
	for n < len(all) && all[n].waitsFor <= high {
		n++
	}
	due, rest := all[:n:n], all[n:]
	if s.writtenTo > high {
		rest = slices.DeleteFunc(rest, func(a answer) bool {
			if a.continued && a.waitsFor <= s.writtenTo {
				due = append(due, a)
				return true
			}
			return false
		})
	}
	if len(rest) == 0 {
		rest = nil
	}
	s.waitingAnswers = rest
	return due
}

// written is called by the log when records are written, up to an offset. If another goroutine has written them, the loop's may be gone.
func (s *shard) written(incarnation uint64, to kafkaproto.Offset) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.incarnation != incarnation || s.writtenTo >= to {
		return
	}
	s.writtenTo = to
	if slices.ContainsFunc(s.waitingAnswers, func(a answer) bool { return a.continued }) ||
		slices.ContainsFunc(s.waitingSends, func(w waitingSend) bool { return w.continued }) {
		go s.release(inline)
	}
}
