package broker

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/broker/internal/fairshare"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
)

// Reserved session ids and epochs.
const (
	noSession    int32 = 0
	initialEpoch int32 = 0  // a full fetch that requests a new session
	finalEpoch   int32 = -1 // a sessionless full fetch, which also closes the session that it names
)

// sessionCache holds the fetch sessions of all clients. When it is full, a new session evicts the first of these that
// exists:
//
//  1. The least recently used session, if it has been idle for more than sessionIdle.
//  2. The least recently used session of another principal that holds more than half of the slots.
//  3. The least valuable session that is at least sessionIdle old, if the new one is more valuable. A follower's
//     session outranks a consumer's, and otherwise the one with more partitions wins.
//
// If there is none, the client gets no session and keeps sending full fetches. Each principal's sessions also have a
// memory quota.
type sessionCache struct {
	max  int
	rand env.Rand

	evicted  atomic.Uint64
	mu       sync.RWMutex // incremental fetches take only the read lock
	sessions map[int32]*fetchSession
	slots    fairshare.Slots // counts unprivileged sessions by principal
	expired  time.Time       // when idle sessions were last removed

	// A client without a session requests one with every fetch. So after a scan that evicted nothing, sessions that are
	// no more valuable than the rejected one are rejected without a scan, for rescanInterval.
	rejected      sessionValue
	rejectedUntil time.Time
}

// sessionIdle is how long a session is protected from eviction (Kafka's MIN_INCREMENTAL_FETCH_SESSION_EVICTION_MS).
const sessionIdle = 2 * time.Minute

const rescanInterval = time.Second

func (c *sessionCache) init(max int, rand env.Rand) {
	c.max, c.rand = max, rand
	c.sessions = map[int32]*fetchSession{}
	c.slots = fairshare.Slots{}
}

func (c *sessionCache) size() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.sessions)
}

// drop removes a session, if it exists.
func (c *sessionCache) drop(id int32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.sessions[id]; s != nil {
		c.remove(s)
	}
}

func (c *sessionCache) remove(s *fetchSession) {
	delete(c.sessions, s.id)
	if !s.privileged {
		c.slots.Add(s.charge.Holder(), -1)
	}
	s.release()
	s.parking.close()
}

// beginFetch looks up the session of an incremental fetch, validates and increments its epoch, and makes f its current
// fetch. The previous fetch may still be waiting, if the client pipelines or has reconnected. In that case it is
// returned too, and the caller must complete it before using the session.
func (c *sessionCache) beginFetch(id, epoch int32, byTopicID bool, now time.Time, f *fetch) (s *fetchSession, previous *fetch, err error) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if s = c.sessions[id]; s == nil {
		return nil, nil, kafkaproto.ErrFetchSessionIDNotFound
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.epoch != epoch:
		return nil, nil, kafkaproto.ErrInvalidFetchSessionEpoch
	case s.byTopicID != byTopicID:
		return nil, nil, kafkaproto.ErrFetchSessionTopicIDError
	}
	previous, s.fetching = s.fetching, f
	s.epoch = nextSessionEpoch(epoch)
	s.used = now
	return s, previous, nil
}

// endFetch is called when a fetch has finished using its session. It drops a session that has outgrown its memory
// quota.
func (c *sessionCache) endFetch(s *fetchSession, f *fetch) {
	if !c.resize(s, f) {
		c.drop(s.id)
	}
}

func (c *sessionCache) resize(s *fetchSession, f *fetch) (fits bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.fetching == f {
		s.fetching = nil
	}
	s.size = len(s.partitions)
	return c.sessions[s.id] != s || s.charge.Resize(s.footprint.bytes())
}

// add caches a new session if possible, and assigns its id and epoch. Otherwise the id stays 0, which indicates to the
// client that it has no session.
func (c *sessionCache) add(s *fetchSession, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s.size = len(s.partitions)
	if s.size == 0 || c.max <= 0 {
		return
	}
	if !s.charge.Resize(s.footprint.bytes()) {
		c.expire(now) // frees quota for the client's next attempt
		return
	}
	if len(c.sessions) >= c.max && !c.evict(s, now) {
		return
	}
	if !s.privileged {
		c.slots.Add(s.charge.Holder(), 1)
	}
	for s.id == noSession || c.sessions[s.id] != nil {
		s.id = int32(c.rand.Uint64() & 0x7fffffff)
	}
	s.epoch = nextSessionEpoch(initialEpoch)
	s.created, s.used = now, now
	c.sessions[s.id] = s
}

// expire removes idle sessions, whose clients may have gone without closing them.
func (c *sessionCache) expire(now time.Time) {
	if now.Sub(c.expired) < rescanInterval {
		return
	}
	c.expired = now
	for _, s := range c.sessions {
		if now.Sub(s.used) > sessionIdle {
			c.remove(s)
			c.evicted.Add(1)
		}
	}
}

// evict removes one session to free a slot for s. It returns false if no session may be evicted.
func (c *sessionCache) evict(s *fetchSession, now time.Time) bool {
	dominant := c.slots.Dominant(s.charge.Holder(), c.max)
	if dominant == nil && now.Before(c.rejectedUntil) && !c.rejected.less(s.value()) {
		return false
	}
	var longestIdle, lowestValue, excess *fetchSession
	for _, x := range c.sessions {
		if dominant != nil && x.charge.Holder() == dominant && (excess == nil || x.used.Before(excess.used)) {
			excess = x
		}
		if longestIdle == nil || x.used.Before(longestIdle.used) {
			longestIdle = x
		}
		if now.Sub(x.created) >= sessionIdle && (lowestValue == nil || x.value().less(lowestValue.value())) {
			lowestValue = x
		}
	}
	switch {
	case longestIdle != nil && now.Sub(longestIdle.used) > sessionIdle:
		c.remove(longestIdle)
	case excess != nil:
		c.remove(excess)
	case lowestValue != nil && lowestValue.value().less(s.value()):
		c.remove(lowestValue)
	default:
		c.rejected, c.rejectedUntil = s.value(), now.Add(rescanInterval)
		return false
	}
	c.evicted.Add(1)
	return true
}

// sessionValue orders sessions for eviction.
type sessionValue struct {
	follower bool
	size     int
}

func (f *fetchSession) value() sessionValue { return sessionValue{f.privileged, f.size} }

func (v sessionValue) less(other sessionValue) bool {
	if v.follower != other.follower {
		return other.follower
	}
	return v.size < other.size
}

func nextSessionEpoch(epoch int32) int32 {
	switch {
	case epoch < 0:
		return finalEpoch
	case epoch == 1<<31-1:
		return 1
	}
	return epoch + 1
}
