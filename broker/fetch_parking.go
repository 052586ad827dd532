package broker

import (
	"slices"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// Parking of idle partitions. A fetch session may have thousands of partitions, of which only a few change. Reading all
// of them and registering a waiter with each would make every fetch cost as much as a full one. So idle partitions are
// parked: they leave the session's list, and fetches skip them.
//
// Parking takes two steps. When a read finds a partition idle, the partition gets its own long-lived waiter, called a
// watch. If the next read finds it idle again, no change can have slipped in before the watch was registered, and the
// partition is parked. It is unparked
//
//   - when its watch fires, on new records, a new log start offset, a leader change or deletion. This also wakes the
//     delayed fetch;
//   - when a request names it, or the fetchMode changes;
//   - periodically, once per limits.maxParkTime. These reads show the leader that a follower is still caught up, and
//     re-check a client's ACLs.
//
// A follower keeps its watch after it has fired, so a single idle read parks the partition again. The partition is
// parked even if the follower lacks the latest high watermark, because the next records will carry it. If none arrive
// for half of max.wait.ms, the partition is unparked to send it (parking.deferred). A record therefore costs the leader
// two reads and one response entry per follower.

const (
	minConsumerParking = 32 // minimum session size for which parking pays off
	minFollowerParking = 4  // lower for a follower, whose watches are created only once
	parkBuckets        = 8  // the periodic reads take one bucket at a time, which spreads them over several fetches
)

// watch is the long-lived waiter of one idle partition.
type watch struct {
	p          *sessionPartition
	part       *partition.Partition
	waiter     *partition.Waiter
	deferredIn int // the last period in which it was added to parking.deferred
}

// ended reports whether the partition has dropped this watch. Only the session's current fetch may call it.
func (r *watch) ended() bool { return r.p.watch != r }

// fetchMode has the request-level parameters on which the results of all partitions depend. If they change, all
// partitions are unparked.
type fetchMode struct {
	replica       int32
	brokerEpoch   int64
	readCommitted bool
	undelayed     bool
	mayPark       bool
}

// parking holds a session's watches.
type parking struct {
	// Only the session's current fetch uses these fields.
	fetchMode      fetchMode
	parked         int // partitions that are not in the session's list
	watchesStarted int
	bucket         int
	lastRefresh    time.Time
	// deferred lists the watches whose follower has not been sent the latest offsets: [0] for the current period, and
	// [1] for the previous one. A period lasts half of max.wait.ms.
	deferred    [2][]*watch
	period      int
	periodBegan time.Time

	mu      sync.Mutex
	buckets [parkBuckets][]*watch // all watches, including some that have ended
	fired   []*watch
	wake    *partition.Waiter // the delayed fetch's waiter; nil if no fetch is waiting
	closed  bool
}

func (s *parking) ofFollower() bool { return s.fetchMode.replica >= 0 }

// idle reports whether the last read found nothing that the client needs now, and whether that will hold until the
// partition changes. A follower can wait for a new high watermark, but needs a new log start offset at once, because
// DeleteRecords waits for it.
func (p *sessionPartition) idle(follower bool) bool {
	r := &p.result
	return r.AtEnd && p.knownHighWatermark == kafkaproto.AnyHighWatermark && (p.offsetsSent(r) || follower && !p.updateDue && r.LogStart <= p.followerStart)
}

// offsetsSent reports whether an earlier response already carried the offsets in r.
func (p *sessionPartition) offsetsSent(r *partition.ReadResult) bool {
	return r.HighWatermark == p.sentHighWatermark && r.LogStart == p.sentLogStart && r.TieredEnd == p.sentTieredEnd
}

// hasOwnWaiter reports whether the partition's watch wakes a delayed fetch, so that the fetch need not register its own
// waiter.
func (p *sessionPartition) hasOwnWaiter() bool {
	return p.watch != nil && p.watch.part == p.part && p.knownHighWatermark == kafkaproto.AnyHighWatermark
}

// tryPark is called after each read of a partition. It starts or ends the partition's watch as needed, and reports
// whether the partition is now parked.
func (f *fetchSession) tryPark(p *sessionPartition) bool {
	s := &f.parking
	switch {
	case !s.fetchMode.mayPark || p.result.Err != nil || p.watch != nil && p.watch.part != p.part:
		p.endWatch()
	case !p.idle(s.ofFollower()):
	case p.watch == nil:
		s.startWatch(p)
	default:
		if s.ofFollower() && (!p.offsetsSent(&p.result) || p.result.HighWatermark < p.offset) {
			s.deferUpdate(p.watch)
		}
		p.dropResult()
		f.unlink(p)
		p.parked, p.updateDue = true, false
		s.parked++
	}
	return p.parked
}

// deferUpdate schedules the partition to be unparked at the end of the next period. Another call during that period
// postpones this again.
func (s *parking) deferUpdate(r *watch) {
	if r.deferredIn != s.period {
		r.deferredIn = s.period
		s.deferred[0] = append(s.deferred[0], r)
	}
}

// startWatch registers a watch for an idle partition, and assigns it to the next bucket.
func (s *parking) startWatch(p *sessionPartition) {
	r := &watch{p: p, part: p.part, deferredIn: s.period - 1}
	if fire := func() { s.fire(r) }; s.ofFollower() {
		r.waiter = partition.NewReplicaWaiter(fire)
	} else {
		r.waiter = partition.NewOneTimeWaiter(fire) // removes itself when it fires, because many sessions may be abandoned
	}
	p.watch = r
	r.part.Wait(r.waiter)
	s.watchesStarted++
	s.mu.Lock()
	closed, bucket := s.closed, &s.buckets[s.watchesStarted%parkBuckets]
	*bucket = append(*bucket, r)
	s.mu.Unlock()
	if closed {
		p.endWatch()
	}
}

func (p *sessionPartition) endWatch() {
	if p.watch != nil {
		p.watch.part.Unwait(p.watch.waiter)
		p.watch = nil
	}
}

// fire is a watch's callback. It runs on the goroutine that changed the partition.
func (s *parking) fire(r *watch) {
	s.mu.Lock()
	s.fired = append(s.fired, r)
	wake := s.wake
	s.mu.Unlock()
	if wake != nil {
		wake.Fire()
	}
}

// setWake sets the waiter of the session's delayed fetch, or clears it if w is nil.
func (s *parking) setWake(w *partition.Waiter) {
	s.mu.Lock()
	s.wake = w
	s.mu.Unlock()
}

// close unregisters all watches when the session ends. A fetch may still be using the session.
func (s *parking) close() {
	s.mu.Lock()
	buckets := s.buckets
	s.buckets, s.closed = [parkBuckets][]*watch{}, true
	s.mu.Unlock()
	for _, bucket := range buckets {
		for _, r := range bucket {
			r.part.Unwait(r.waiter)
		}
	}
}

// unpark returns a partition to the session's list. It keeps its watch, so one idle read parks it again.
func (f *fetchSession) unpark(p *sessionPartition) {
	if p.parked {
		p.parked = false
		f.parking.parked--
		f.link(p)
	}
}

// unparkDeferred advances the periods, and unparks the partitions whose update has been deferred for a whole period.
func (f *fetchSession) unparkDeferred(now time.Time, period time.Duration) {
	s := &f.parking
	since := now.Sub(s.periodBegan)
	for ended := 0; ended < len(s.deferred) && since >= period; ended, since = ended+1, since-period {
		for _, r := range s.deferred[1] {
			if r.deferredIn != s.period && !r.ended() {
				r.p.updateDue = true
				f.unpark(r.p)
			}
		}
		clear(s.deferred[1])
		s.deferred = [2][]*watch{s.deferred[1][:0], s.deferred[0]}
		s.period++
		s.periodBegan = now
	}
}

// unparkFor runs before each pass of reads. It unparks the partitions whose watch has fired, whose deferred update is
// due, or whose bucket is due for its periodic read. If the mode has changed, it unparks all of them. maxWait is the
// fetch's max.wait.ms.
func (f *fetchSession) unparkFor(mode fetchMode, clock env.Clock, maxWait, maxParkTime time.Duration) {
	s := &f.parking
	modeChanged := s.fetchMode != mode
	if s.fetchMode = mode; s.watchesStarted == 0 {
		return
	}
	now, due := clock.Now(), parkBuckets
	f.unparkDeferred(now, maxWait/2)
	if !modeChanged {
		due = int(min(now.Sub(s.lastRefresh)/(maxParkTime/parkBuckets), parkBuckets))
	}
	if due == parkBuckets {
		s.lastRefresh = now
	} else {
		s.lastRefresh = s.lastRefresh.Add(time.Duration(due) * (maxParkTime / parkBuckets))
	}
	s.mu.Lock()
	fired := s.fired
	s.fired = nil
	for range due {
		s.bucket = (s.bucket + 1) % parkBuckets
		s.buckets[s.bucket] = slices.DeleteFunc(s.buckets[s.bucket], (*watch).ended)
		for _, r := range s.buckets[s.bucket] {
			f.unpark(r.p)
		}
	}
	s.mu.Unlock()
	for _, r := range fired {
		if r.ended() {
			continue
		}
		if f.unpark(r.p); s.ofFollower() {
			r.waiter.Arm()
		} else {
			r.p.endWatch()
		}
	}
	for p := f.first; modeChanged && p != nil; p = p.next {
		p.endWatch() // its waiter may be of the wrong kind
	}
}
