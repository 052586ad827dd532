package leader

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/coordinator/shares/delivery"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/system/pause"
	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition"
)

// sharePartition is a loaded share partition: a delivery.Delivery with its lock, timer and waiting requests. It lives
// for one leader epoch at most, unless it is ordered by key (continuesIn). After an error it is closed, and a later fetch loads a new one from the share
// coordinator.
type sharePartition struct {
	l             *Leader
	key           shares.Key
	part          *partition.Partition
	leaderEpoch   atomic.Int32
	ordered       atomic.Bool // changed under mu
	cursor        log.Cursor  // owned by the goroutine that has set reading
	lastReadBytes int         // likewise; the bytes that the last read needed
	validator     validator   // likewise
	// newFirst is owned likewise. It is set after retries that had to be delivered apart from other records, so that they
	// take only every second request.
	newFirst bool

	mu          sync.Mutex
	d           *delivery.Delivery // nil until the state is loaded
	stateEpoch  int32
	closeErr    error // why it was closed; nil while it is open
	replaced    bool  // closed and removed, so callers must look up its successor
	leaving     bool  // the group's last session has ended
	reading     bool  // a fetch is reading the log to acquire records
	waiters     waiters
	blocked     waiters // fetches that arrived while reading was set
	pendingAcks []pendingAck
	timer       env.Timer
	expiry      time.Time // when the timer fires; zero if it is not set
	pausedAt    time.Time // when a fetch last found the backlog full
	warnedAt    time.Time // when that was last logged

	processPauses time.Duration // the total of pause.Read that the acquisition locks include

	// These are only used if it is ordered by key.
	members     map[string]struct{} // those with a session that have fetched from it
	chargedKeys int64               // its part of Leader.keys
	work        int                 // the calls of partition.WorkGate.Enter that have not been ended
	writeFailed bool                // the latest write has failed
}

func (sp *sharePartition) epoch() kafkaproto.LeaderEpoch {
	return kafkaproto.LeaderEpoch(sp.leaderEpoch.Load())
}

// continuesIn reports whether the share partition serves an epoch in which this node leads. An ordered one continues in the next epoch, as
// after a reassignment that keeps the leader. No other leader can have come between, and a reload would pause the keys that are locked.
func (sp *sharePartition) continuesIn(epoch kafkaproto.LeaderEpoch) bool {
	if sp.ordered.Load() {
		sp.leaderEpoch.CompareAndSwap(int32(epoch-1), int32(epoch))
	}
	return sp.epoch() == epoch
}

// pendingAck is an acknowledgement or an acquisition whose response waits for a write to the share coordinator.
type pendingAck struct {
	write int64
	done  func(error)
}

type waiters map[*partition.Waiter]struct{}

func (s *waiters) add(w *partition.Waiter) {
	if w == nil {
		return
	}
	if *s == nil {
		*s = waiters{}
	}
	(*s)[w] = struct{}{}
}

func (s waiters) fire() {
	for w := range s {
		w.Fire()
	}
}

// errorBackoff is how long a failed share partition returns its error before it may be loaded again.
const errorBackoff = 200 * time.Millisecond

// finish calls done when the given write has completed, or immediately if there is an error or no write. It must be
// called with mu held, and releases it.
func (sp *sharePartition) finish(write int64, err error, done func(error)) {
	if err == nil && write != 0 && !planted.Is(planted.SharesAnsweredEarly) {
		sp.pendingAcks = append(sp.pendingAcks, pendingAck{write, done})
		done = nil
	}
	sp.unlock(false)
	if done != nil {
		done(err)
	}
}

// unlock releases mu, and performs the side effects of the changes made under it: it sets the timer, starts the next
// write, and sends dead letters. If wake is set, records may have become available, and it wakes the waiting fetches.
// It closes a share partition without sessions once all its changes are persisted.
func (sp *sharePartition) unlock(wake bool) {
	if sp.closeErr != nil || sp.d == nil {
		sp.mu.Unlock()
		return
	}
	change, write := sp.d.TakeWrite()
	letters := sp.d.TakeLetters()
	if sp.leaving && !write && len(letters) == 0 && len(sp.pendingAcks) == 0 && !sp.reading && sp.d.Settled() {
		sp.keepIdle()
		sp.close(kafkaproto.ErrNotLeaderOrFollower, 0)
		return
	}
	sp.setTimer()
	sp.chargeKeys()
	sp.endWork()
	stateEpoch := sp.stateEpoch
	var waiters, blocked waiters
	if wake {
		waiters, sp.waiters = sp.waiters, nil
	}
	if !sp.reading {
		blocked, sp.blocked = sp.blocked, nil
	}
	sp.mu.Unlock()
	if write {
		sp.l.State.Ask(sp.key, shares.Write{Key: sp.key, Change: change, StateEpoch: stateEpoch, LeaderEpoch: sp.leaderEpoch.Load()}, func(_ any, err error) {
			go sp.written(err) // this callback may run on a storage engine goroutine
		})
	}
	for _, l := range letters {
		sp.l.Send(sp.key, sp.part, l, func() { go sp.sent(l) })
	}
	waiters.fire()
	blocked.fire()
}

// written handles the result of a write, and completes the acknowledgements that waited for it.
func (sp *sharePartition) written(err error) {
	sp.mu.Lock()
	if sp.closeErr != nil {
		sp.mu.Unlock()
		return
	}
	write := sp.d.Written(sp.now(), err == nil)
	if sp.writeFailed = err != nil && sp.d.Ordered(); sp.writeFailed {
		sp.d.StoreStart() // to learn when the coordinator is available again
	}
	var due []pendingAck
	remaining := sp.pendingAcks[:0]
	for _, a := range sp.pendingAcks {
		if a.write <= write {
			due = append(due, a)
		} else {
			remaining = append(remaining, a)
		}
	}
	clear(sp.pendingAcks[len(remaining):])
	sp.pendingAcks = remaining
	if err = toClientError(err); err == nil || errors.Is(err, kafkaproto.ErrCoordinatorNotAvailable) {
		sp.unlock(true)
	} else {
		sp.close(err, errorBackoff) // this leader is fenced, or the state no longer exists
	}
	for _, a := range due {
		a.done(err)
	}
}

func (sp *sharePartition) sent(l delivery.Letter) {
	sp.mu.Lock()
	if sp.closeErr == nil {
		sp.d.Sent(l)
	}
	sp.unlock(false)
}

// now returns the time for a call that sets or expires acquisition locks. It first extends the existing locks by any new
// pause of this process. mu is held, and the state is loaded.
func (sp *sharePartition) now() time.Time {
	now, paused := pause.Read(sp.l.Clock)
	if paused > sp.processPauses {
		sp.d.ExtendLocks(paused - sp.processPauses)
		sp.processPauses = paused
	}
	return now
}

// setTimer arms the timer for the earliest lock expiry or backoff end. It leaves an earlier timer in place, which
// rearms when it fires.
func (sp *sharePartition) setTimer() {
	at := sp.d.NextExpiry()
	if at.IsZero() || !sp.expiry.IsZero() && !at.Before(sp.expiry) {
		return
	}
	if sp.timer != nil {
		sp.timer.Stop()
	}
	sp.expiry = at
	sp.timer = sp.l.Clock.AfterFunc(at.Sub(sp.l.Clock.Now()), sp.expire)
}

func (sp *sharePartition) expire() {
	sp.mu.Lock()
	if sp.closeErr != nil {
		sp.mu.Unlock()
		return
	}
	sp.expiry = time.Time{}
	sp.unlock(sp.d.Expire(sp.now()))
}

// close shuts the share partition down, fails its pending acknowledgements with err, and wakes the waiting fetches.
// They receive err for the duration after, and then load a new share partition. It must be called with mu held, and
// releases it.
func (sp *sharePartition) close(err error, after time.Duration) {
	if sp.closeErr != nil {
		sp.mu.Unlock()
		return
	}
	sp.closeErr = err
	sp.chargeKeys()
	sp.endWork()
	if sp.timer != nil {
		sp.timer.Stop()
	}
	waiters, blocked, pending := sp.waiters, sp.blocked, sp.pendingAcks
	sp.waiters, sp.blocked, sp.pendingAcks = nil, nil, nil
	if after == 0 {
		sp.replaced = true
		sp.unregister()
	} else {
		sp.l.Clock.AfterFunc(after, sp.unregister)
	}
	sp.mu.Unlock()
	waiters.fire()
	blocked.fire()
	for _, a := range pending {
		a.done(err)
	}
}

func (sp *sharePartition) unregister() {
	sp.l.mu.Lock()
	defer sp.l.mu.Unlock()
	if sp.l.partitions[sp.key] == sp {
		delete(sp.l.partitions, sp.key)
	}
}
