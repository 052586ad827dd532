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
//   - when its waiter fires, which also wakes the fetch that waits. It does so for records, another start or leader, and the partition's end;
//   - when a request names it, or the session is used in another way (see asker);
//   - in its turn, once in limits.longestRest. A leader knows by these reads that a follower keeps up. And a client learns that it has lost
//     the right to read a topic in which nothing happens.
//
// A follower keeps the waiter while it has the partition in its session, so one quiet read is enough from then on. And its partition rests
// although the follower does not know the newest high watermark: the answer with the next records has it anyway. Only if none come for a whole
// period, half of the fetch's max.wait.ms, is the partition read again to tell it (rests.owing).
// So a record costs the leader two reads for each follower, and one row in an answer.

const (
	fewestToRest     = 32 // in a consumer's smaller sessions it does not pay
	fewestOfFollower = 4  // likewise for a follower, whose waiters are made only once
	restTurns        = 8  // a part of the resting partitions is read at a time, so that no fetch has all of them to do
)

// rest is a partition's wait for a change.
type rest struct {
	p      *sessionPartition
	part   *partition.Partition
	waiter *partition.Waiter
	owedIn int // the last period in which it was put into rests.owing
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
	// owing are the rests whose follower has something to learn, of this period and of the one before.
	owing       [2][]*rest
	period      int
	periodBegan time.Time

	mu     sync.Mutex
	turns  [restTurns][]*rest // also some that are over
	fired  []*rest
	wake   *partition.Waiter // of the fetch that waits; nil if none does
	closed bool
}

func (s *rests) ofFollower() bool { return s.asker.replica >= 0 }

// quiet says whether the result of a read has nothing that the client needs now, and stays so until the partition changes. A follower needs
// a new log start at once, because DeleteRecords waits for it.
func (p *sessionPartition) quiet(follower bool) bool {
	r := &p.result
	return r.AtEnd && p.knownHigh == kafkaproto.AnyHighWatermark && (p.toldAll(r) || follower && !p.due && r.LogStart <= p.followerStart)
}

// toldAll says whether an answer has had the offsets that a read has found.
func (p *sessionPartition) toldAll(r *partition.ReadResult) bool {
	return r.HighWatermark == p.sentHighWatermark && r.LogStart == p.sentLogStart && r.TieredEnd == p.sentTieredEnd
}

// hasOwnWaiter says whether a fetch that waits is woken for the partition without a Wait of its own.
func (p *sessionPartition) hasOwnWaiter() bool {
	return p.rest != nil && p.rest.part == p.part && p.knownHigh == kafkaproto.AnyHighWatermark
}

// settle follows each read of a partition. It returns true if the partition rests now.
func (f *fetchSession) settle(p *sessionPartition) bool {
	s := &f.rests
	switch {
	case !s.asker.mayRest || p.result.Err != nil || p.rest != nil && p.rest.part != p.part:
		p.endRest()
	case !p.quiet(s.ofFollower()):
	case p.rest == nil:
		s.begin(p)
	default:
		if s.ofFollower() && (!p.toldAll(&p.result) || p.result.HighWatermark < p.offset) {
			s.owe(p.rest)
		}
		p.dropResult()
		f.unlink(p)
		p.resting, p.due = true, false
		s.resting++
	}
	return p.resting
}

// owe has a partition read again at the end of the next period, unless it is owed anew until then.
func (s *rests) owe(r *rest) {
	if r.owedIn != s.period {
		r.owedIn = s.period
		s.owing[0] = append(s.owing[0], r)
	}
}

func (s *rests) begin(p *sessionPartition) {
	r := &rest{p: p, part: p.part, owedIn: s.period - 1}
	if fire := func() { s.fire(r) }; s.ofFollower() {
		r.waiter = partition.NewReplicaWaiter(fire)
	} else {
		r.waiter = partition.NewOneTimeWaiter(fire) // there may be many sessions that nobody uses any more
	}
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

// rouseOwed ends the periods that are over, and rouses the partitions that have been owing for a whole one.
func (f *fetchSession) rouseOwed(now time.Time, period time.Duration) {
	s := &f.rests
	since := now.Sub(s.periodBegan)
	for ended := 0; ended < len(s.owing) && since >= period; ended, since = ended+1, since-period {
		for _, r := range s.owing[1] {
			if r.owedIn != s.period && !r.over() {
				r.p.due = true
				f.rouse(r.p)
			}
		}
		clear(s.owing[1])
		s.owing = [2][]*rest{s.owing[1][:0], s.owing[0]}
		s.period++
		s.periodBegan = now
	}
}

// rouseFor precedes each round of reads. It rouses the partitions that the fetch has to read. wait is its max.wait.ms.
func (f *fetchSession) rouseFor(a asker, clock env.Clock, wait, longest time.Duration) {
	s := &f.rests
	other := s.asker != a
	if s.asker = a; s.begun == 0 {
		return
	}
	now, due := clock.Now(), restTurns
	f.rouseOwed(now, wait/2)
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
		if r.over() {
			continue
		}
		if f.rouse(r.p); s.ofFollower() {
			r.waiter.Arm()
		} else {
			r.p.endRest()
		}
	}
	for p := f.first; other && p != nil; p = p.next {
		p.endRest() // its waiter may be of the wrong kind
	}
}
