package leader

import (
	"errors"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/internal/planted"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/shares"
	"github.com/streambus/streambus/shares/delivery"
)

// held is the delivery of a partition to a group.
type held struct {
	l      *Leader
	key    shares.Key
	part   *partition.Partition
	epoch  kafkaproto.LeaderEpoch
	cursor log.Cursor // of whoever is reading
	needed int        // likewise: the bytes that the last read has needed

	mu         sync.Mutex
	d          *delivery.Delivery // nil until the state was read
	stateEpoch int32
	ended      error // why it serves nobody any more
	replaced   bool  // the next one may begin
	leaving    bool  // the last session is over
	reading    bool  // somebody reads the log, to take records
	waiters    waiters
	late       waiters // those that came while somebody was reading
	answers    []waitingAnswer
	timer      env.Timer
	expiry     time.Time // for which the timer is set; zero: it is not
}

// waitingAnswer is for a member whose acknowledgements are being stored.
type waitingAnswer struct {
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

// errorTime is how long a failed delivery tells why, before the next one is tried.
const errorTime = 200 * time.Millisecond

// finish ends a member's request: done is called when a write is done, or now if there is none. mu is held, and released.
func (h *held) finish(write int64, err error, done func(error)) {
	if err == nil && write != 0 && !planted.Is(planted.SharesAnsweredEarly) {
		h.answers = append(h.answers, waitingAnswer{write, done})
		done = nil
	}
	h.unlock(false)
	if done != nil {
		done(err)
	}
}

// unlock follows every change. It has stored what must be, sends letters, sets the timer, and wakes those who wait if there may be records for them.
func (h *held) unlock(wake bool) {
	if h.ended != nil || h.d == nil {
		h.mu.Unlock()
		return
	}
	change, write := h.d.TakeWrite()
	letters := h.d.TakeLetters()
	if h.leaving && !write && len(letters) == 0 && len(h.answers) == 0 && !h.reading && h.d.Settled() {
		h.keepBackoffs()
		h.end(kafkaproto.ErrNotLeaderOrFollower, 0)
		return
	}
	h.setTimer()
	stateEpoch := h.stateEpoch
	var waiters, late waiters
	if wake {
		waiters, h.waiters = h.waiters, nil
	}
	if !h.reading {
		late, h.late = h.late, nil
	}
	h.mu.Unlock()
	if write {
		h.l.State.Ask(h.key, shares.Write{Key: h.key, Change: change, StateEpoch: stateEpoch, LeaderEpoch: int32(h.epoch)}, func(_ any, err error) {
			go h.written(err) // this goroutine may be the storage engine's
		})
	}
	for _, l := range letters {
		h.l.Send(h.key, h.part, l, func() { go h.sent(l) })
	}
	waiters.fire()
	late.fire()
}

// written takes the outcome of a write.
func (h *held) written(err error) {
	h.mu.Lock()
	if h.ended != nil {
		h.mu.Unlock()
		return
	}
	write := h.d.Written(h.l.Clock.Now(), err == nil)
	var due []waitingAnswer
	rest := h.answers[:0]
	for _, a := range h.answers {
		if a.write <= write {
			due = append(due, a)
		} else {
			rest = append(rest, a)
		}
	}
	clear(h.answers[len(rest):])
	h.answers = rest
	if err = answer(err); err == nil || errors.Is(err, kafkaproto.ErrCoordinatorNotAvailable) {
		h.unlock(true)
	} else {
		h.end(err, errorTime) // somebody else has the state, or there is none
	}
	for _, a := range due {
		a.done(err)
	}
}

func (h *held) sent(l delivery.Letter) {
	h.mu.Lock()
	if h.ended == nil {
		h.d.Sent(l)
	}
	h.unlock(false)
}

// setTimer sets the timer for the first lock or backoff that ends. A timer that fires too early is set again.
func (h *held) setTimer() {
	at := h.d.NextExpiry()
	if at.IsZero() || !h.expiry.IsZero() && !at.Before(h.expiry) {
		return
	}
	if h.timer != nil {
		h.timer.Stop()
	}
	h.expiry = at
	h.timer = h.l.Clock.AfterFunc(at.Sub(h.l.Clock.Now()), h.expire)
}

func (h *held) expire() {
	h.mu.Lock()
	if h.ended != nil {
		h.mu.Unlock()
		return
	}
	h.expiry = time.Time{}
	h.unlock(h.d.Expire(h.l.Clock.Now()))
}

// end ends the delivery. Those who wait find the next one, or the error for so long. mu is held, and released.
func (h *held) end(err error, after time.Duration) {
	if h.ended != nil {
		h.mu.Unlock()
		return
	}
	h.ended = err
	if h.timer != nil {
		h.timer.Stop()
	}
	waiters, late, answers := h.waiters, h.late, h.answers
	h.waiters, h.late, h.answers = nil, nil, nil
	if after == 0 {
		h.replaced = true
		h.forget()
	} else {
		h.l.Clock.AfterFunc(after, h.forget)
	}
	h.mu.Unlock()
	waiters.fire()
	late.fire()
	for _, a := range answers {
		a.done(err)
	}
}

func (h *held) forget() {
	h.l.mu.Lock()
	defer h.l.mu.Unlock()
	if h.l.held[h.key] == h {
		delete(h.l.held, h.key)
	}
}
