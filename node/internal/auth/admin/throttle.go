package admin

import (
	"context"
	"hash/maphash"
	"net/netip"
	"time"

	"github.com/streambus/streambus/internal/concurrency/fifolock"
)

const (
	// After failureBurst failed attempts from an address, each further failure delays its next attempt by failureDelay.
	failureBurst = 20
	failureDelay = 100 * time.Millisecond
)

// throttle bounds password guessing across user names. Attempts from one address run one at a time, in order of arrival. They are delayed
// and not rejected, because valid users may share the address. The delay precedes the next check: delaying only the response to a failure
// would not slow down a client that disconnects early.
type throttle struct {
	seed      maphash.Seed
	afterFunc func(time.Duration, func()) *time.Timer
	queues    [1024]attemptQueue // by hash of the address, so memory is fixed and no counter is evicted
}

type attemptQueue struct {
	busy   fifolock.Mutex // held during an attempt and its delay; guards failed
	failed failures
}

func newThrottle() *throttle {
	return &throttle{seed: maphash.MakeSeed(), afterFunc: time.AfterFunc}
}

func (t *throttle) queueOf(from netip.Addr) *attemptQueue {
	if from.Is6() { // one host commonly has a whole /64
		from = netip.PrefixFrom(from, 64).Masked().Addr()
	}
	return &t.queues[maphash.Comparable(t.seed, from)%uint64(len(t.queues))]
}

// acquire waits until an address may make an attempt. The caller reports its outcome to release.
func (t *throttle) acquire(ctx context.Context, now time.Time, from netip.Addr) (release func(failed bool), err error) {
	q := t.queueOf(from)
	if !q.busy.LockContext(ctx) {
		return nil, ctx.Err()
	}
	return func(failed bool) {
		if failed {
			q.failed = failures{q.failed.countAt(now) + 1, now}
		}
		if failed && q.failed.count > failureBurst {
			t.afterFunc(failureDelay, q.busy.Unlock)
			return
		}
		q.busy.Unlock()
	}, nil
}

// releaseInTime wraps the result of acquire for an attempt that waits for a directory. The next attempt from the address begins after
// failureDelay at the latest, so a slow user does not hold up the others behind a proxy, and guessing is no faster than before.
func releaseInTime(release func(failed bool)) func(failed bool) {
	timer := time.AfterFunc(failureDelay, func() { release(false) })
	return func(failed bool) {
		if timer.Stop() {
			release(failed)
		}
	}
}
