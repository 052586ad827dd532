package coordinator

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/concurrency/backoff"
	"github.com/streambus/streambus/kafkaproto"
)

// Backoff between reloads. After the first failure, the machine is reloaded immediately. If it fails again soon, the
// next reload waits for minReloadBackoff, which doubles with each further failure.
const (
	minReloadBackoff = 100 * time.Millisecond
	// maxReloadBackoff applies if the last load succeeded. It is short, because one client's bad input must not block
	// the other clients for long.
	maxReloadBackoff = time.Second
	// maxLoadFailureBackoff applies if the log could not be loaded.
	maxLoadFailureBackoff = 30 * time.Second
	// failureResetInterval is the time without a failure after which the next failure counts as the first.
	failureResetInterval = time.Minute
)

// reloadBackoff counts consecutive failures, and holds the timer of the next reload.
type reloadBackoff struct {
	count int
	last  time.Time
	timer interface{ Stop() bool }
}

// next records a failure and returns the delay before the next load, which is at most limit.
func (r *reloadBackoff) next(now time.Time, limit time.Duration) time.Duration {
	if r.count > 0 && now.Sub(r.last) > failureResetInterval {
		r.count = 0
	}
	r.last = now
	r.count++
	if r.count == 1 {
		return 0
	}
	return backoff.Delay(minReloadBackoff, limit, r.count-2)
}

// dropMachine discards the machine after a failure and starts or schedules the load of a new one. The caller must own
// the loop, and must leave it when dropMachine returns.
//
// Replies that earlier iterations have parked stay parked. The log has accepted their records, so they are still
// released when those are committed. Parked messages are dropped, because their outcomes would have no machine to
// return to.
func (s *shard) dropMachine(err error) {
	if s.isUnloaded() {
		s.shutdown()
		return
	}
	limit := maxReloadBackoff
	if s.machine == nil {
		limit = maxLoadFailureBackoff
	}
	wait := s.reload.next(s.host.o.Env.Clock.Now(), limit)
	s.logFailure(err, wait)
	s.mu.Lock()
	if s.state != unloaded {
		if s.state = loading; wait > 0 {
			s.state = backingOff
		}
	}
	s.writeError, s.alarmFired = nil, false
	s.incarnation++
	s.writtenTo = kafkaproto.NoOffset
	s.parkedSends = nil // the next machine derives from the log what to send
	s.mu.Unlock()
	s.clearMachine(err)
	if wait == 0 {
		go s.load()
		return
	}
	s.reloadLater(wait)
}

func (s *shard) logFailure(err error, wait time.Duration) {
	level := slog.LevelError
	if coordinatorCode(err) == kafkaproto.ErrNotCoordinator {
		level = slog.LevelWarn // leadership is lost, and the metadata update is on its way
	}
	s.host.log.Log(context.Background(), level, "coordinator failed, reloading", "topic", s.host.o.Topic,
		"partition", int32(s.id.Partition), "epoch", int32(s.epoch), "in", wait, "error", err)
	if f := s.host.o.Events.Failed; f != nil {
		f(int32(s.id.Partition), err)
	}
}

// reloadLater loads the next machine after a delay. It gives up the loop for that time, so that unload can claim it and
// need not wait for the backoff.
func (s *shard) reloadLater(wait time.Duration) {
	s.mu.Lock()
	if s.state == unloaded {
		s.mu.Unlock()
		s.shutdown()
		return
	}
	s.running = false
	s.reload.timer = s.host.o.Env.Clock.AfterFunc(wait, func() {
		s.mu.Lock()
		reload := s.state == backingOff && !s.running
		if reload {
			s.state, s.running = loading, true
		}
		s.mu.Unlock()
		if reload {
			s.load()
		}
	})
	s.mu.Unlock()
}

// clearMachine discards the machine with its unappended records and its timers, and fails every request that depends on
// it:
//
//   - The input that the machine failed on gets UNKNOWN_SERVER_ERROR.
//   - The replies of the current iteration, which are not parked yet, get the coordinator's code for err. If that is
//     UNKNOWN_SERVER_ERROR and one input is to blame, they get NOT_COORDINATOR instead.
//   - Requests that the machine has not replied to yet get NOT_COORDINATOR, which makes clients retry.
//   - Queued requests are rejected by rejectQueued.
func (s *shard) clearMachine(err error) {
	replyErr := coordinatorCode(err)
	if replyErr == kafkaproto.ErrUnknownServerError && s.currentRequestID != 0 {
		replyErr = kafkaproto.ErrNotCoordinator
	}
	replies := s.replies
	s.replies, s.sends = nil, nil
	failReplies(replies, replyErr)
	for t, c := range s.callers {
		if t == s.currentRequestID {
			c.done(nil, kafkaproto.ErrUnknownServerError)
		} else {
			c.done(nil, kafkaproto.ErrNotCoordinator)
		}
	}
	s.machine, s.callers, s.currentRequestID = nil, nil, 0
	s.unappended.reset()
	s.timers = timers{}
	if s.alarm.timer != nil {
		s.alarm.timer.Stop()
	}
	s.alarm.at = time.Time{}
	s.rejectQueued()
}

// rejectQueued rejects all queued requests and drops the queued outcomes, which belong to the old machine.
// Notifications, such as deleted topics, stay in the queue for the next machine.
func (s *shard) rejectQueued() {
	s.mu.Lock()
	queue := s.queue
	s.queue = nil
	err := s.unavailableError()
	for _, in := range queue {
		switch {
		case in.outcome:
			s.inFlight.Add(-1)
		case in.done == nil && s.state != unloaded:
			s.queue = append(s.queue, in)
		}
	}
	s.mu.Unlock()
	for _, in := range queue {
		if in.done != nil {
			in.done(nil, err)
		}
	}
}

// shutdown is the last action of an unloaded shard's loop. It leaves running set, so that no other goroutine can start
// the loop again.
func (s *shard) shutdown() {
	if s.part != nil {
		s.part.Unwait(s.waiter)
	}
	if s.reload.timer != nil {
		s.reload.timer.Stop()
	}
	s.clearMachine(kafkaproto.ErrNotCoordinator)
	s.mu.Lock()
	waiting := s.parkedReplies
	s.parkedReplies = nil
	s.mu.Unlock()
	failReplies(waiting, kafkaproto.ErrNotCoordinator)
	s.host.shards.Done()
}

// writeFailed is called by the log when it had accepted the records from offset base on but could not write them. Once
// it returns, the log may assign the same offsets to other records. It must therefore fail the replies that wait for
// those offsets itself, and cannot leave that to the loop: the high watermark could pass them first.
//
// A reply with requiredOffset <= base depends only on earlier records, and stays parked. The machine is dropped only if
// it is still the one that produced the records (incarnation).
func (s *shard) writeFailed(incarnation uint64, base kafkaproto.Offset, err error) {
	s.mu.Lock()
	keep := 0
	for keep < len(s.parkedReplies) && s.parkedReplies[keep].requiredOffset <= base {
		keep++
	}
	failed := s.parkedReplies[keep:]
	s.parkedReplies = s.parkedReplies[:keep:keep]
	s.parkedSends = slices.DeleteFunc(s.parkedSends, func(w pendingSend) bool { return w.requiredOffset > base })
	if s.incarnation == incarnation && s.writeError == nil && s.state != unloaded {
		s.writeError = err
		s.startLoop()
	}
	s.mu.Unlock()
	failReplies(failed, coordinatorCode(err).With("%w", withoutCode{err}))
}
