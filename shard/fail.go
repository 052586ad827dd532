package shard

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/backoff"
	"github.com/streambus/streambus/kafkaproto"
)

// After a first failure the next machine is loaded at once. If that fails soon, too, the next one waits for retryFirst, which doubles
// each time.
const (
	retryFirst = 100 * time.Millisecond
	retryMost  = time.Second      // the longest wait if the log could be read: one client's input must not stop others for long
	retryLoad  = 30 * time.Second // the longest wait if the log could not be read
	retryCalm  = time.Minute      // after so long without a failure the next one counts as the first
)

// retry counts failures in a row.
type retry struct {
	count int
	last  time.Time
	timer interface{ Stop() bool }
}

// after counts a failure, and returns how long to wait before the next try, which is no longer than most.
func (r *retry) after(now time.Time, most time.Duration) time.Duration {
	if r.count > 0 && now.Sub(r.last) > retryCalm {
		r.count = 0
	}
	r.last = now
	r.count++
	if r.count == 1 {
		return 0
	}
	return backoff.Delay(retryFirst, most, r.count-2)
}

// dropMachine drops the machine and has another one loaded. The caller runs the loop, and must leave it when this returns.
func (s *shard) dropMachine(err error) {
	if s.hasEnded() {
		s.finish()
		return
	}
	most := retryMost
	if s.machine == nil {
		most = retryLoad
	}
	wait := s.retry.after(s.host.o.Env.Clock.Now(), most)
	s.logFailure(err, wait)
	s.mu.Lock()
	if s.state != ended {
		if s.state = loading; wait > 0 {
			s.state = failing
		}
	}
	s.writeError, s.alarmFired = nil, false
	s.incarnation++
	s.writtenTo = kafkaproto.NoOffset
	s.waitingSends = nil // the next machine decides by itself what is to be sent
	s.mu.Unlock()
	s.forgetMachine(err)
	if wait == 0 {
		go s.load()
		return
	}
	s.retryLater(wait)
}

func (s *shard) logFailure(err error, wait time.Duration) {
	level := slog.LevelError
	if coordinatorCode(err) == kafkaproto.ErrNotCoordinator {
		level = slog.LevelWarn // the leadership has gone, and the metadata that says so is on its way
	}
	s.host.log.Log(context.Background(), level, "coordinator failed, reloading", "topic", s.host.o.Topic,
		"partition", int32(s.id.Partition), "epoch", int32(s.epoch), "in", wait, "error", err)
	if f := s.host.o.Events.Failed; f != nil {
		f(int32(s.id.Partition), err)
	}
}

// retryLater loads the next machine after a time. Until then nobody runs the loop, so that end can.
func (s *shard) retryLater(wait time.Duration) {
	s.mu.Lock()
	if s.state == ended {
		s.mu.Unlock()
		s.finish()
		return
	}
	s.running = false
	s.retry.timer = s.host.o.Env.Clock.AfterFunc(wait, func() {
		s.mu.Lock()
		again := s.state == failing && !s.running
		if again {
			s.state, s.running = loading, true
		}
		s.mu.Unlock()
		if again {
			s.load()
		}
	})
	s.mu.Unlock()
}

// forgetMachine drops the machine with all that belongs to it, and answers everybody who waits for it. The input that the machine
// failed with gets UNKNOWN_SERVER_ERROR, answers whose records were not written the log's error, and all others NOT_COORDINATOR, upon
// which clients ask again.
func (s *shard) forgetMachine(err error) {
	told := coordinatorCode(err)
	if told == kafkaproto.ErrUnknownServerError && s.currentTicket != 0 {
		told = kafkaproto.ErrNotCoordinator
	}
	answers := s.answers
	s.answers, s.sends = nil, nil
	refuseAll(answers, told)
	for t, who := range s.tickets {
		if t == s.currentTicket {
			who.done(nil, kafkaproto.ErrUnknownServerError)
		} else {
			who.done(nil, kafkaproto.ErrNotCoordinator)
		}
	}
	s.machine, s.tickets, s.currentTicket = nil, nil, 0
	s.unappended.forget()
	s.timers = timers{}
	if s.alarm.timer != nil {
		s.alarm.timer.Stop()
	}
	s.alarm.at = time.Time{}
	s.refuseQueue()
}

// refuseQueue answers all that is queued. Inputs that nobody waits for, such as deleted topics, stay for the next machine.
func (s *shard) refuseQueue() {
	s.mu.Lock()
	queue := s.queue
	s.queue = nil
	why := s.whyUnavailable()
	for _, in := range queue {
		switch {
		case in.outcome:
			s.unanswered.Add(-1)
		case in.done == nil && s.state != ended:
			s.queue = append(s.queue, in)
		}
	}
	s.mu.Unlock()
	for _, in := range queue {
		if in.done != nil {
			in.done(nil, why)
		}
	}
}

// finish is the end of a shard's loop, which keeps running set, so that no other goroutine begins it.
func (s *shard) finish() {
	if s.part != nil {
		s.part.Unwait(s.waiter)
	}
	if s.retry.timer != nil {
		s.retry.timer.Stop()
	}
	s.forgetMachine(kafkaproto.ErrNotCoordinator)
	s.mu.Lock()
	waiting := s.waitingAnswers
	s.waitingAnswers = nil
	s.mu.Unlock()
	refuseAll(waiting, kafkaproto.ErrNotCoordinator)
	s.host.shards.Done()
}

// writeFailed is called by the log when it could not write records that it had taken, from base on. When this returns, the log may
// give the same offsets to other records. So all answers that wait for them are refused here.
func (s *shard) writeFailed(incarnation uint64, base kafkaproto.Offset, err error) {
	s.mu.Lock()
	keep := 0
	for keep < len(s.waitingAnswers) && s.waitingAnswers[keep].waitsFor <= base {
		keep++
	}
	failed := s.waitingAnswers[keep:]
	s.waitingAnswers = s.waitingAnswers[:keep:keep]
	s.waitingSends = slices.DeleteFunc(s.waitingSends, func(w waitingSend) bool { return w.waitsFor > base })
	if s.incarnation == incarnation && s.writeError == nil && s.state != ended {
		s.writeError = err
		s.startLoop()
	}
	s.mu.Unlock()
	refuseAll(failed, coordinatorCode(err).With("%w", plain{err}))
}
