package partition

import (
	"sync"
	"time"
)

const (
	// One in timedAppendInterval client appends of a topic is timed. The number is prime, so that it does not follow a producer's partitions.
	timedAppendInterval = 31
	syncWaitPeriod      = 5 * time.Minute
)

// SyncWait sums up a sample of the produce requests that a node has acknowledged in the last five to ten minutes.
type SyncWait struct {
	Appends int
	Total   time.Duration // from Partition.Append to the acknowledgement
	// Syncs is the part of Total in which the acknowledgement needed the leader's sync. Replication overlaps with it. A follower's slower
	// sync cannot be told from the network, and does not count.
	Syncs time.Duration
}

// SyncWait returns how long recent produce requests have waited for syncs.
func (m *Manager) SyncWait() SyncWait { return m.syncWait.add(m.elapsed(), SyncWait{}) }

func (w SyncWait) plus(other SyncWait) SyncWait {
	return SyncWait{w.Appends + other.Appends, w.Total + other.Total, w.Syncs + other.Syncs}
}

// syncWaitMeter holds the samples of two periods.
type syncWaitMeter struct {
	mu                sync.Mutex // no other lock is acquired under it
	period            int64
	current, previous SyncWait
}

// add adds a sample, and returns the sum of both periods.
func (s *syncWaitMeter) add(now time.Duration, sample SyncWait) SyncWait {
	s.mu.Lock()
	defer s.mu.Unlock()
	for ; s.period < int64(now/syncWaitPeriod); s.period++ {
		s.previous = s.current
		s.current = SyncWait{}
	}
	s.current = s.current.plus(sample)
	return s.current.plus(s.previous)
}

// appendTimer times an append, on the clock of Manager.elapsed. began is 0 unless the append is in the sample.
type appendTimer struct {
	began, queued, syncs time.Duration
}

// startSyncTimer is called when a timed append begins to wait. A queue times one sync at a time, so pd may have to leave the sample. p.mu
// is held.
func (q *ackQueue) startSyncTimer(pd *pendingAppend) {
	if q.timed != nil {
		pd.timer = appendTimer{}
		return
	}
	q.timed = pd
	q.checkSyncTimer()
}

// checkSyncTimer stops the timer once the leader's own log no longer delays the append. p.mu is held.
func (q *ackQueue) checkSyncTimer() {
	pd := q.timed
	if pd == nil || pd.nextOffset > pd.p.leader.End() {
		return
	}
	pd.stopSyncTimer()
	q.timed = nil
}

// stopSyncTimer does nothing unless the append is in the sample. p.mu is held.
func (pd *pendingAppend) stopSyncTimer() {
	if pd.timer.queued != 0 && pd.p.leader.Durable() {
		pd.timer.syncs = pd.p.manager.elapsed() - pd.timer.queued
	}
}
