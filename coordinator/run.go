package coordinator

import (
	"fmt"
	"runtime/debug"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/internal/system/pause"
	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// The loop runs either inline, on the goroutine that submitted an input, or on a goroutine of its own. Running inline
// saves a goroutine switch for requests such as heartbeats. But the submitter's connection has other requests to serve,
// so the submitter hands the loop over after maxInlineIterations.
const (
	inline              = true
	handedOver          = false
	maxInlineIterations = 4
)

// run is the event loop. Each iteration processes everything that is queued, and run returns when the queue is empty.
// The caller must have claimed the loop (claimLoop).
func (s *shard) run(inline bool) {
	for iterations := 0; ; iterations++ {
		if inline && iterations == maxInlineIterations {
			go s.run(handedOver)
			return
		}
		s.mu.Lock()
		switch {
		case s.state == unloaded:
			s.mu.Unlock()
			s.shutdown()
			return
		case s.writeError != nil:
			err := s.writeError
			s.writeError = nil
			s.mu.Unlock()
			s.dropMachine(err)
			return
		case len(s.queue) == 0 && !s.alarmFired:
			s.running = false
			s.mu.Unlock()
			return
		}
		inputs, fire := s.queue, s.alarmFired
		s.queue, s.alarmFired, s.spareQueue = s.spareQueue[:0], false, nil
		s.mu.Unlock()
		if err := s.iterate(inputs, fire); err != nil {
			s.dropMachine(err)
			return
		}
		clear(inputs)
		s.spareQueue = inputs[:0]
		if cap(inputs) > 4096 {
			s.spareQueue = nil
		}
	}
}

// iterate runs one iteration: it steps the machine through all inputs, fires the due timers if the alarm has gone off,
// and appends the resulting records. After an error, the machine must be dropped.
func (s *shard) iterate(inputs []queued, fire bool) (err error) {
	next := 0
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
		if err != nil {
			s.requeue(inputs[next:])
		}
	}()
	now, paused := pause.Read(s.host.o.Env.Clock)
	if err := s.stepPaused(now, paused); err != nil {
		return err
	}
	if err := s.stepPublished(now); err != nil {
		return err
	}
	for next < len(inputs) {
		in := inputs[next]
		next++
		if err := s.handle(now, in); err != nil {
			return err
		}
		if err := s.flushIfLarge(); err != nil {
			return err
		}
	}
	// Timers fire after the inputs. If an append has stalled the loop, heartbeats that arrived in time may have been
	// waiting in the queue, and their sessions must not expire because of the stall.
	if fire {
		if err := s.fireTimers(now); err != nil {
			return err
		}
	}
	if err := s.flush(); err != nil {
		return err
	}
	s.finishIteration(now)
	return nil
}

// stepPublished passes the latest value of Host.Publish to the machine, unless the machine has already seen it.
func (s *shard) stepPublished(now time.Time) error {
	v := s.host.published.Load()
	if v == s.published {
		return nil
	}
	s.published = v
	return s.apply(now, s.machine.Step(now, 0, *v))
}

// requeue returns unprocessed inputs to the front of the queue, where dropMachine finds them.
func (s *shard) requeue(unprocessed []queued) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queue = append(append([]queued(nil), unprocessed...), s.queue...)
}

// handle processes one queued input or marker.
func (s *shard) handle(now time.Time, in queued) error {
	if in.done != nil && s.diskFullFor(in.input) {
		s.replies = append(s.replies, pendingReply{requiredOffset: s.logEnd, caller: caller{done: in.done}, err: coordinatorCode(kafkaproto.ErrKafkaStorageError)})
		return nil
	}
	if in.outcome {
		s.inFlight.Add(-1)
	}
	var t machine.Ticket
	if in.done != nil {
		s.lastRequestID++
		t = s.lastRequestID
		s.callers[t] = caller{in.done, in.continued}
	}
	if in.marker != nil {
		return s.appendMarker(now, t, in.marker)
	}
	if in.txn != nil && s.part.TxnState(in.txn.ProducerID, in.txn.ProducerEpoch) != partition.TxnOpen {
		s.addReply(t, nil, kafkaproto.ErrInvalidTxnState.With("the transaction has ended"))
		return nil
	}
	s.currentRequestID = t // a failure from here on is blamed on this input
	err := s.apply(now, s.machine.Step(now, t, in.input))
	if err == nil {
		s.currentRequestID = 0
	}
	return err
}

// diskFullFor reports whether the disk is full and the input would write records. See Options.Writes.
func (s *shard) diskFullFor(input any) bool {
	writes := s.host.o.Writes
	return writes != nil && input != nil && writes(input) && s.part.Full()
}

// apply carries out the result of a step: it buffers and replays the records, buffers the replies and messages, and
// sets the timers. The records come first, so that s.logEnd includes them when it becomes the required offset of the
// replies and messages.
func (s *shard) apply(now time.Time, r machine.Result[machine.Record]) error {
	if len(r.Sends) > 0 && s.host.o.Courier == nil {
		return errNoCourier
	}
	p := machine.NoProducer
	if r.Producer != nil {
		p = *r.Producer
	}
	for records := r.Records; len(records) > 0; {
		chunk := records
		if r.Loose {
			chunk = firstChunk(records)
		}
		s.unappended.awaited = s.unappended.awaited || !r.Unawaited
		if err := s.write(now, chunk, p); err != nil {
			return err
		}
		if records = records[len(chunk):]; len(records) > 0 {
			if err := s.flush(); err != nil {
				return err
			}
		}
	}
	for _, reply := range r.Replies {
		s.addReply(reply.Ticket, reply.Value, reply.Err)
	}
	for _, n := range r.Notes {
		s.host.log.Info(n.Text, n.Attrs...)
	}
	for _, send := range r.Sends {
		s.sends = append(s.sends, pendingSend{
			requiredOffset: s.logEnd, continued: s.host.o.Courier.Precedes(s.part, send.To), send: send,
		})
	}
	for _, t := range r.Timers {
		s.timers.set(t.Key, t.At)
	}
	return nil
}

// write buffers records that must be written atomically, and replays them into the machine with the offsets that they
// will get.
func (s *shard) write(now time.Time, records []machine.Record, p machine.Producer) error {
	if err := s.unappended.add(records, p, kafkaproto.Timestamp(now.UnixMilli())); err != nil {
		return err
	}
	for _, rec := range records {
		if err := s.machine.Replay(int64(s.logEnd), p, rec); err != nil {
			return fmt.Errorf("replaying a new record: %w", err)
		}
		s.logEnd++
	}
	return nil
}

// addReply buffers a reply until the end of the iteration. It ignores an unknown request ID, which belongs to a request
// that already has its reply, or to an input that expects none.
func (s *shard) addReply(t machine.Ticket, value any, err error) {
	c, ok := s.callers[t]
	if !ok {
		return
	}
	delete(s.callers, t)
	s.replies = append(s.replies, pendingReply{requiredOffset: s.logEnd, caller: c, value: value, err: err})
}

func (s *shard) flushIfLarge() error {
	if s.unappended.bytes() < batchBytes {
		return nil
	}
	return s.flush()
}

// flush appends the buffered records to the log. It does not wait for them to be synced or replicated.
//
// The append is marked as unawaited, which lets the log delay its sync, in two cases: all steps have allowed that, or a
// continued reply or message is about to cause another append, whose sync covers both.
func (s *shard) flush() error {
	if s.unappended.empty() {
		return nil
	}
	awaited := s.unappended.awaited
	data, records, steps, err := s.unappended.take()
	if err != nil {
		return err
	}
	base := s.logEnd - kafkaproto.Offset(records)
	continued := s.isContinued(base)
	if err := s.append(base, partition.CoordinatorAppend{Records: data, Continued: continued, Unawaited: continued || !awaited}); err != nil {
		return err
	}
	if f := s.host.o.Events.Appended; f != nil {
		f(int32(s.id.Partition), records, steps)
	}
	return nil
}

// append passes batches to the log, which must assign them the offsets from base up to s.logEnd. The machine has
// already replayed the records with those offsets. Any other offsets mean that another writer has appended records that
// the machine has not seen, so the machine must be reloaded.
func (s *shard) append(base kafkaproto.Offset, r partition.CoordinatorAppend) error {
	incarnation, end := s.incarnation, s.logEnd
	r.Epoch, r.Inline = s.epoch, true
	r.Written = func(err error) {
		if err != nil {
			s.writeFailed(incarnation, base, err)
		} else {
			s.written(incarnation, end)
		}
		freeBuffer(r.Records)
	}
	got, next, err := s.part.AppendRecords(r)
	if err != nil {
		freeBuffer(r.Records)
		return err
	}
	if got != base || next != s.logEnd {
		return fmt.Errorf("%w (at %d to %d, expected %d to %d)", errUnexpectedLogEnd, got, next, base, s.logEnd)
	}
	return nil
}

// isContinued reports whether a continued reply or message of this iteration waits for the records from offset base on.
// The append that it causes is synced together with these records.
func (s *shard) isContinued(base kafkaproto.Offset) bool {
	return slices.ContainsFunc(s.replies, func(r pendingReply) bool { return r.continued && r.requiredOffset > base }) ||
		slices.ContainsFunc(s.sends, func(w pendingSend) bool { return w.continued && w.requiredOffset > base })
}

// finishIteration releases the replies whose records are already committed, parks the other replies and all messages,
// and sets the alarm.
func (s *shard) finishIteration(now time.Time) {
	due := s.committedReplies()
	s.mu.Lock()
	// After a failed write, the log may reuse the offsets that these replies wait for, and writeFailed has already
	// scanned the parked replies. After unload, no high watermark update would release them. In both cases nothing may
	// be parked. The loop calls dropMachine or shutdown next, which fails the replies.
	failed := s.writeError != nil || s.state == unloaded
	waiting := len(s.replies) - due + len(s.sends)
	if !failed {
		for _, r := range s.replies[due:] {
			r.deadline = now.Add(s.host.o.CommitTimeout)
			s.parkedReplies = append(s.parkedReplies, r)
		}
		s.parkedSends = append(s.parkedSends, s.sends...)
	}
	s.mu.Unlock()
	if failed {
		return
	}
	for i := range s.replies[:due] {
		r := &s.replies[i]
		done := r.done
		r.done = nil // after a panic, clearMachine must not call it again
		done(r.value, r.err)
	}
	s.replies, s.sends = reuse(s.replies), reuse(s.sends)
	if waiting > 0 {
		s.release(inline) // the records may have been written or committed before the replies were parked
	}
	s.setAlarm(now)
}

// reuse empties a slice and keeps its memory, unless it is large.
func reuse[T any](list []T) []T {
	clear(list)
	if cap(list) > 4096 {
		return nil
	}
	return list[:0]
}

// committedReplies returns how many replies of this iteration depend only on committed records. They form a prefix of
// s.replies, which is ordered by required offset. The partition is queried only if the cached high watermark is too
// low.
func (s *shard) committedReplies() int {
	n := len(s.replies)
	if planted.Is(planted.AnswersEarly) {
		return n
	}
	if n > 0 && s.replies[n-1].requiredOffset > s.highWatermark {
		if high, err := s.part.Committed(s.epoch); err == nil {
			s.highWatermark = max(s.highWatermark, high)
		}
		for n > 0 && s.replies[n-1].requiredOffset > s.highWatermark {
			n--
		}
	}
	return n
}
