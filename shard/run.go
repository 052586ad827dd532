package shard

import (
	"fmt"
	"runtime/debug"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/internal/planted"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// The loop runs inline, on the goroutine that brought an input, or is handed over to a goroutine of its own. Inline a heartbeat
// needs no other thread; but that goroutine's connection has more requests, so it hands the loop over after inlineTurns.
const (
	inline      = true
	handedOver  = false
	inlineTurns = 4
)

// run is the loop: it takes what is queued, turn by turn, until nothing is. The caller has claimed it.
func (s *shard) run(inline bool) {
	for turns := 0; ; turns++ {
		if inline && turns == inlineTurns {
			go s.run(handedOver)
			return
		}
		s.mu.Lock()
		switch {
		case s.state == ended:
			s.mu.Unlock()
			s.finish()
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
		if err := s.turn(inputs, fire); err != nil {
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

// turn gives the machine all inputs, fires timers if the alarm has gone off, and appends what was decided. An error means that
// the machine must be dropped.
func (s *shard) turn(inputs []queued, fire bool) (err error) {
	next := 0
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
		if err != nil {
			s.putBack(inputs[next:])
		}
	}()
	now := s.host.o.Env.Clock.Now()
	if err := s.takePublished(now); err != nil {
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
	// Timers come after the inputs. While the log took nothing, heartbeats that came in time may have waited here; nobody is to lose
	// his session for that.
	if fire {
		if err := s.fireTimers(now); err != nil {
			return err
		}
	}
	if err := s.flush(); err != nil {
		return err
	}
	s.finishTurn(now)
	return nil
}

// takePublished gives the machine what Host.Publish was last called with, unless it has that already.
func (s *shard) takePublished(now time.Time) error {
	v := s.host.published.Load()
	if v == s.published {
		return nil
	}
	s.published = v
	return s.apply(now, s.machine.Step(now, 0, *v))
}

// putBack returns inputs that the machine has not seen to the queue, where dropMachine answers them.
func (s *shard) putBack(rest []queued) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queue = append(append([]queued(nil), rest...), s.queue...)
}

// handle gives the machine one input.
func (s *shard) handle(now time.Time, in queued) error {
	if in.done != nil && s.hasNoRoomFor(in.input) {
		s.answers = append(s.answers, answer{waitsFor: s.logEnd, asker: asker{done: in.done}, err: coordinatorCode(kafkaproto.ErrKafkaStorageError)})
		return nil
	}
	if in.outcome {
		s.unanswered.Add(-1)
	}
	var t machine.Ticket
	if in.done != nil {
		s.lastTicket++
		t = s.lastTicket
		s.tickets[t] = asker{in.done, in.continued}
	}
	if in.marker != nil {
		return s.appendMarker(now, t, in.marker)
	}
	if in.in != nil && s.part.TxnState(in.in.ProducerID, in.in.ProducerEpoch) != partition.TxnOpen {
		s.noteAnswer(t, nil, kafkaproto.ErrInvalidTxnState.With("the transaction has ended"))
		return nil
	}
	s.currentTicket = t // if this fails, it was the fault of this input
	err := s.apply(now, s.machine.Step(now, t, in.input))
	if err == nil {
		s.currentTicket = 0
	}
	return err
}

// hasNoRoomFor tells whether the input would have something written while the disk is full: see Options.Writes.
func (s *shard) hasNoRoomFor(input any) bool {
	writes := s.host.o.Writes
	return writes != nil && input != nil && writes(input) && s.part.Full()
}

// apply carries out what a machine has decided: records are gathered and replayed, answers and messages noted, timers set.
func (s *shard) apply(now time.Time, r machine.Result[machine.Record]) error {
	if len(r.Sends) > 0 && s.host.o.Courier == nil {
		return errNoCourier
	}
	p := machine.NoProducer
	if r.Producer != nil {
		p = *r.Producer
	}
	for records := r.Records; len(records) > 0; {
		part := records
		if r.Loose {
			part = firstPart(records)
		}
		s.unappended.awaited = s.unappended.awaited || !r.Unawaited
		if err := s.write(now, part, p); err != nil {
			return err
		}
		if records = records[len(part):]; len(records) > 0 {
			if err := s.flush(); err != nil {
				return err
			}
		}
	}
	for _, reply := range r.Replies {
		s.noteAnswer(reply.Ticket, reply.Value, reply.Err)
	}
	for _, n := range r.Notes {
		s.host.log.Info(n.Text, n.Attrs...)
	}
	for _, send := range r.Sends {
		s.sends = append(s.sends, waitingSend{
			waitsFor: s.logEnd, continued: s.host.o.Courier.Precedes(s.part, send.To), send: send,
		})
	}
	for _, t := range r.Timers {
		s.timers.set(t.Key, t.At)
	}
	return nil
}

// write gathers records that are written all or none, and replays them.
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

// noteAnswer keeps an answer until the end of the turn. An unknown ticket was answered before, or belongs to an input that nobody
// waits for.
func (s *shard) noteAnswer(t machine.Ticket, value any, err error) {
	who, ok := s.tickets[t]
	if !ok {
		return
	}
	delete(s.tickets, t)
	s.answers = append(s.answers, answer{waitsFor: s.logEnd, asker: who, value: value, err: err})
}

func (s *shard) flushIfLarge() error {
	if s.unappended.bytes() < batchBytes {
		return nil
	}
	return s.flush()
}

// flush appends what was gathered.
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

// append gives batches to the log, where they must get the offsets from base to s.logEnd.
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
		return fmt.Errorf("%w (at %d to %d, expected %d to %d)", errOutOfStep, got, next, base, s.logEnd)
	}
	return nil
}

// isContinued returns whether answers or messages of this turn leave when the records from base on are written. What follows them is flushed
// with these records.
func (s *shard) isContinued(base kafkaproto.Offset) bool {
	return slices.ContainsFunc(s.answers, func(a answer) bool { return a.continued && a.waitsFor > base }) ||
		slices.ContainsFunc(s.sends, func(w waitingSend) bool { return w.continued && w.waitsFor > base })
}

// finishTurn lets answers go that need not wait, keeps the others until their records are committed, and sets the alarm.
func (s *shard) finishTurn(now time.Time) {
	due := s.committedAnswers()
	s.mu.Lock()
	// If a write has failed, the offsets that the answers wait for may be given to other records. So nothing of this turn may wait;
	// dropMachine or finish, which is next, answers.
	failed := s.writeError != nil || s.state == ended
	waiting := len(s.answers) - due + len(s.sends)
	if !failed {
		for _, a := range s.answers[due:] {
			a.deadline = now.Add(s.host.o.CommitTimeout)
			s.waitingAnswers = append(s.waitingAnswers, a)
		}
		s.waitingSends = append(s.waitingSends, s.sends...)
	}
	s.mu.Unlock()
	if failed {
		return
	}
	for i := range s.answers[:due] {
		a := &s.answers[i]
		done := a.done
		a.done = nil // a panic below must not have it called again
		done(a.value, a.err)
	}
	s.answers, s.sends = reuse(s.answers), reuse(s.sends)
	if waiting > 0 {
		s.release(inline) // the records may be written or committed already
	}
	s.setAlarm(now)
}

// reuse empties a list and keeps its memory, unless that is large.
func reuse[T any](list []T) []T {
	clear(list)
	if cap(list) > 4096 {
		return nil
	}
	return list[:0]
}

// committedAnswers counts the answers of the turn whose records are committed. They come first: answers are in the order of what
// they wait for.
func (s *shard) committedAnswers() int {
	n := len(s.answers)
	if planted.Is(planted.AnswersEarly) {
		return n
	}
	if n > 0 && s.answers[n-1].waitsFor > s.highWatermark {
		if high, err := s.part.Committed(s.epoch); err == nil {
			s.highWatermark = max(s.highWatermark, high)
		}
		for n > 0 && s.answers[n-1].waitsFor > s.highWatermark {
			n--
		}
	}
	return n
}
