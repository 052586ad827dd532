package broker

import (
	"slices"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// A follower's session has thousands of partitions, of which a few have something new. So that a fetch costs only what those cost, the others
// rest: they leave the session's list, and no fetch reads them or waits for them.
//
// A partition that a fetch finds quiet gets a waiter of its own. If the next read finds it quiet again, no change can have been missed, and it
// rests. It is read again
//   - when its waiter fires, which also wakes the fetch that waits. It does so for records, another leader, and the partition's end;
//   - when a request names it, or the session is used in another way (see asker);
//   - in its turn, once in limits.longestRest. A leader knows by these reads that a follower keeps up. And a client learns that it has lost
//     the right to read a topic in which nothing happens.

const (
	fewestToRest = 32 // in smaller sessions it does not pay
	restTurns    = 8  // a part of the resting partitions is read at a time, so that no fetch has all of them to do
)

// rest is a partition's wait for a change.
type rest struct {
	p      *sessionPartition
	part   *partition.Partition
	waiter *partition.Waiter
}

// over says whether the partition has ended this rest. Only the session's current fetch may ask.
func (r *rest) over() bool { return r.p.rest != r }

// asker is what a fetch says of all its partitions, and what their results depend on.
type asker struct {
	replica       int32
	brokerEpoch   int64
	readCommitted bool
	mayRest       bool
}

// rests are those of a session.
type rests struct {
	// These belong to the session's current fetch.
	asker    asker
	resting  int // partitions that are not in the session's list
	begun    int
	turn     int
	lastTurn time.Time

	mu     sync.Mutex
	turns  [restTurns][]*rest // also some that are over
	fired  []*rest
	wake   *partition.Waiter // of the fetch that waits; nil if none does
	closed bool
}

// quiet says whether the result of a read has nothing for the client, and stays so until the partition changes.
func (p *sessionPartition) quiet() bool {
	r := &p.result
	return r.Err == nil && r.AtEnd && p.knownHigh == kafkaproto.AnyHighWatermark &&
		r.HighWatermark == p.sentHighWatermark && r.LogStart == p.sentLogStart && r.TieredEnd == p.sentTieredEnd
}

// settle follows each read of a partition. It returns true if the partition rests now.
func (f *fetchSession) settle(p *sessionPartition) bool {
	switch {
	case !f.rests.asker.mayRest || !p.quiet() || p.rest != nil && p.rest.part != p.part:
		p.endRest()
	case p.rest == nil:
		f.rests.begin(p)
	default:
		p.dropResult()
		f.unlink(p)
		p.resting = true
		f.rests.resting++
	}
	return p.resting
}

func (s *rests) begin(p *sessionPartition) {
	r := &rest{p: p, part: p.part}
	r.waiter = partition.NewOneTimeWaiter(func() { s.fire(r) }, s.asker.replica >= 0)
	p.rest = r
	r.part.Wait(r.waiter)
	s.begun++
	s.mu.Lock()
	closed, turn := s.closed, &s.turns[s.begun%restTurns]
	*turn = append(*turn, r)
	s.mu.Unlock()
	if closed {
		p.endRest()
	}
}

func (p *sessionPartition) endRest() {
	if p.rest != nil {
		p.rest.part.Unwait(p.rest.waiter)
		p.rest = nil
	}
}

// fire is called by the goroutine that has changed a partition.
func (s *rests) fire(r *rest) {
	s.mu.Lock()
	s.fired = append(s.fired, r)
	wake := s.wake
	s.mu.Unlock()
	if wake != nil {
		wake.Fire()
	}
}

// setWake names the waiter of the fetch that waits.
func (s *rests) setWake(w *partition.Waiter) {
	s.mu.Lock()
	s.wake = w
	s.mu.Unlock()
}

// close takes the waiters from the partitions when the session has ended. A fetch may still use it.
func (s *rests) close() {
	s.mu.Lock()
	turns := s.turns
	s.turns, s.closed = [restTurns][]*rest{}, true
	s.mu.Unlock()
	for _, turn := range turns {
		for _, r := range turn {
			r.part.Unwait(r.waiter)
		}
	}
}

// rouse puts a partition back into the list. It keeps its waiter, so one quiet read lets it rest again.
func (f *fetchSession) rouse(p *sessionPartition) {
	if p.resting {
		p.resting = false
		f.rests.resting--
		f.link(p)
	}
}

// rouseFor precedes each round of reads. It rouses the partitions that the fetch has to read.
func (f *fetchSession) rouseFor(a asker, clock env.Clock, longest time.Duration) {
	s := &f.rests
	other := s.asker != a
	if s.asker = a; s.begun == 0 {
		return
	}
	now, due := clock.Now(), restTurns
	if !other {
		due = int(min(now.Sub(s.lastTurn)/(longest/restTurns), restTurns))
	}
	if due == restTurns {
		s.lastTurn = now
	} else {
		s.lastTurn = s.lastTurn.Add(time.Duration(due) * (longest / restTurns))
	}
	s.mu.Lock()
	fired := s.fired
	s.fired = nil
	for range due {
		s.turn = (s.turn + 1) % restTurns
		s.turns[s.turn] = slices.DeleteFunc(s.turns[s.turn], (*rest).over)
		for _, r := range s.turns[s.turn] {
			f.rouse(r.p)
		}
	}
	s.mu.Unlock()
	for _, r := range fired {
		if !r.over() {
			f.rouse(r.p)
			r.p.endRest()
			r.p.part = nil // there may be a new topic of that name
		}
	}
	for p := f.first; other && p != nil; p = p.next {
		p.endRest() // its waiter may be of the wrong kind
	}
}
