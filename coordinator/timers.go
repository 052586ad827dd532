package coordinator

import (
	"container/heap"
	"time"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

// timers holds the timers that a machine has set.
//
// Every heartbeat postpones its member's timer, and the timer almost never fires. To make that cheap, a postponed timer
// keeps its position in the heap, and is moved only when its old time arrives.
type timers struct {
	byKey map[string]*timer
	heap  timerHeap
}

type timer struct {
	key   string
	fires time.Time // when the timer is due
	at    time.Time // the heap's sort key; never after fires
	pos   int
}

func (t *timers) set(key string, at time.Time) {
	e := t.byKey[key]
	if at.IsZero() {
		if e != nil {
			heap.Remove(&t.heap, e.pos)
			delete(t.byKey, key)
		}
		return
	}
	if e == nil {
		if t.byKey == nil {
			t.byKey = make(map[string]*timer)
		}
		e = &timer{key: key, fires: at, at: at}
		t.byKey[key] = e
		heap.Push(&t.heap, e)
		return
	}
	e.fires = at
	if at.Before(e.at) {
		e.at = at
		heap.Fix(&t.heap, e.pos)
	}
}

// takeDue removes one timer that is due and returns its key.
func (t *timers) takeDue(now time.Time) (key string, ok bool) {
	for len(t.heap) > 0 && !t.heap[0].at.After(now) {
		e := t.heap[0]
		if e.fires.After(now) {
			e.at = e.fires
			heap.Fix(&t.heap, 0)
			continue
		}
		heap.Pop(&t.heap)
		delete(t.byKey, e.key)
		return e.key, true
	}
	return "", false
}

// first returns the time at which takeDue must be called next, or the zero time if there are no timers.
func (t *timers) first() time.Time {
	if len(t.heap) == 0 {
		return time.Time{}
	}
	return t.heap[0].at
}

// timerHeap implements heap.Interface, ordered by timer.at.
type timerHeap []*timer

func (h timerHeap) Len() int           { return len(h) }
func (h timerHeap) Less(i, j int) bool { return h[i].at.Before(h[j].at) }
func (h timerHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].pos, h[j].pos = i, j
}
func (h *timerHeap) Push(x any) {
	e := x.(*timer)
	e.pos = len(*h)
	*h = append(*h, e)
}
func (h *timerHeap) Pop() any {
	old := *h
	last := len(old) - 1
	e := old[last]
	old[last] = nil
	*h = old[:last]
	return e
}

// alarm is the only clock timer that an active shard uses. It goes off for the machine's earliest timer or for the
// earliest deadline of a parked reply, whichever comes first.
type alarm struct {
	timer env.Timer
	at    time.Time // zero if the alarm is not set
}

// setAlarm sets the alarm to the earliest time at which something is due. An alarm that is already set to an earlier
// time is left alone, and is set again after it goes off.
func (s *shard) setAlarm(now time.Time) {
	at := s.timers.first()
	s.mu.Lock()
	if len(s.parkedReplies) > 0 && (at.IsZero() || s.parkedReplies[0].deadline.Before(at)) {
		at = s.parkedReplies[0].deadline
	}
	s.mu.Unlock()
	if at.IsZero() || !s.alarm.at.IsZero() && !at.Before(s.alarm.at) {
		return
	}
	s.alarm.at = at
	wait := max(at.Sub(now), 0)
	if s.alarm.timer == nil {
		s.alarm.timer = s.host.o.Env.Clock.AfterFunc(wait, s.onAlarm)
	} else {
		s.alarm.timer.Reset(wait)
	}
}

// onAlarm is called by the clock, on a goroutine of its own.
func (s *shard) onAlarm() {
	s.mu.Lock()
	run := s.state == active && !s.alarmFired
	if run {
		s.alarmFired = true
		run = s.claimLoop()
	}
	s.mu.Unlock()
	if run {
		s.run(handedOver)
	}
}

// stepPaused excludes the pauses of the process since the last iteration from the timeouts of the parked replies and of the machine.
func (s *shard) stepPaused(now time.Time, total time.Duration) error {
	length := total - s.paused
	if length == 0 {
		return nil
	}
	s.paused = total
	s.mu.Lock()
	for i := range s.parkedReplies {
		r := &s.parkedReplies[i]
		r.deadline = r.deadline.Add(length)
	}
	s.mu.Unlock()
	return s.apply(now, s.machine.Step(now, 0, machine.Paused{For: length}))
}

// fireTimers fails the replies that have timed out, and steps the machine for each timer that is due.
func (s *shard) fireTimers(now time.Time) error {
	s.alarm.at = time.Time{}
	s.expireReplies(now)
	for {
		key, ok := s.timers.takeDue(now)
		if !ok {
			return nil
		}
		if err := s.apply(now, s.machine.Step(now, 0, s.host.o.Timer(key))); err != nil {
			return err
		}
		if err := s.flushIfLarge(); err != nil {
			return err
		}
	}
}

// expireReplies fails the replies whose records were not committed within Options.CommitTimeout. As in Kafka, the
// records stay in the log and may still be committed.
func (s *shard) expireReplies(now time.Time) {
	s.mu.Lock()
	n := 0
	for n < len(s.parkedReplies) && !s.parkedReplies[n].deadline.After(now) {
		n++
	}
	late := s.parkedReplies[:n:n]
	s.parkedReplies = s.parkedReplies[n:]
	s.mu.Unlock()
	failReplies(late, kafkaproto.ErrCoordinatorNotAvailable.With("the records were not committed within %v", s.host.o.CommitTimeout))
}
