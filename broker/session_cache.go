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

// sessionCache holds the fetch sessions of all clients. A session expires when it has been idle for sessionIdle.
// When the cache is full, a new session evicts the first of these that
// exists:
//
//  1. The least recently used session, if it has been idle for more than sessionIdle.
//  2. The least recently used session of another principal that holds more than half of the slots.
//  3. The least valuable session that is at least sessionIdle old, if the new one is more valuable. A follower's
//     session outranks a consumer's, and otherwise the one with more partitions wins.
//
// If there is none, the client gets no session and keeps sending full fetches. Each principal's sessions also have a
// memory quota.
//
// mu guards only the adding and removing of sessions. An incremental fetch locks nothing but its own session, and most
// full fetches that find the cache full lock nothing.
type sessionCache struct {
	max  int
	rand env.Rand

	evicted  atomic.Uint64
	sessions sync.Map                  // from int32 to *fetchSession; changed under mu
	full     atomic.Pointer[rejection] // the last rejection, until a session is removed
	expired  atomic.Pointer[time.Time] // when idle sessions were last removed

	mu       sync.Mutex      // acquired before fetchSession.mu
	count    int             // of sessions
	slots    fairshare.Slots // counts unprivileged sessions by principal
	rejected rejection       // the last one
}

// rejection is the result of a scan that evicted nothing. A client without a session requests one with every fetch, so
// sessions that are no more valuable than the rejected one are rejected without a scan, for rescanInterval.
type rejection struct {
	value    sessionValue
	until    time.Time
	dominant *fairshare.Holder // the principal that must yield slots to others, or nil
}

func (r *rejection) covers(s *fetchSession, now time.Time) bool {
	return now.Before(r.until) && !r.value.less(s.value()) && (r.dominant == nil || r.dominant == s.charge.Holder())
}

// sessionIdle is how long a session is protected from eviction (Kafka's MIN_INCREMENTAL_FETCH_SESSION_EVICTION_MS).
const sessionIdle = 2 * time.Minute

const rescanInterval = time.Second

// expiryInterval is the time between the periodic scans for idle sessions.
const expiryInterval = 30 * time.Second

func (c *sessionCache) init(max int, rand env.Rand) {
	c.max, c.rand = max, rand
	c.slots = fairshare.Slots{}
}

func (c *sessionCache) size() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.count
}

// find returns a session, or nil.
func (c *sessionCache) find(id int32) *fetchSession {
	found, _ := c.sessions.Load(id)
	s, _ := found.(*fetchSession)
	return s
}

// drop removes a session, if it exists.
func (c *sessionCache) drop(id int32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.find(id); s != nil {
		c.remove(s)
	}
}

func (c *sessionCache) remove(s *fetchSession) {
	c.sessions.Delete(s.id)
	c.count--
	c.full.Store(nil)
	s.mu.Lock()
	s.cached = false
	if !s.privileged {
		c.slots.Add(s.charge.Holder(), -1)
	}
	s.release()
	s.mu.Unlock()
	s.parking.close()
}

// beginFetch looks up the session of an incremental fetch, validates and increments its epoch, and makes f its current
// fetch. The previous fetch may still be waiting, if the client pipelines or has reconnected. In that case it is
// returned too, and the caller must complete it before using the session.
func (c *sessionCache) beginFetch(id, epoch int32, byTopicID bool, now time.Time, f *fetch) (s *fetchSession, previous *fetch, err error) {
	if s = c.find(id); s == nil {
		return nil, nil, kafkaproto.ErrFetchSessionIDNotFound
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case !s.cached:
		return nil, nil, kafkaproto.ErrFetchSessionIDNotFound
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
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.fetching == f {
		s.fetching = nil
	}
	s.size = len(s.partitions)
	return !s.cached || s.charge.Resize(s.footprint.bytes())
}

// add caches a new session if possible, and assigns its id and epoch. Otherwise the id stays 0, which indicates to the
// client that it has no session.
func (c *sessionCache) add(s *fetchSession, now time.Time) {
	s.size = len(s.partitions)
	if s.size == 0 || c.max <= 0 {
		return
	}
	if r := c.full.Load(); r != nil && r.covers(s, now) {
		return
	}
	fits := s.charge.Resize(s.footprint.bytes())
	if !fits {
		c.evicted.Add(c.expire(now, rescanInterval)) // frees quota for the client's next attempt
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.count >= c.max && !c.evict(s, now) {
		return
	}
	if !s.privileged {
		c.slots.Add(s.charge.Holder(), 1)
	}
	for s.id == noSession || c.find(s.id) != nil {
		s.id = int32(c.rand.Uint64() & 0x7fffffff)
	}
	s.epoch = nextSessionEpoch(initialEpoch)
	s.created, s.used = now, now
	s.cached = true
	c.count++
	c.sessions.Store(s.id, s)
}

// sessionUse is a copy of the fields of a session that its fetches change.
type sessionUse struct {
	session  *fetchSession
	used     time.Time
	value    sessionValue
	fetching bool
}

// uses iterates over the sessions. The caller holds mu.
func (c *sessionCache) uses(yield func(sessionUse) bool) {
	c.sessions.Range(func(_, found any) bool {
		s := found.(*fetchSession)
		s.mu.Lock()
		use := sessionUse{s, s.used, s.value(), s.fetching != nil}
		s.mu.Unlock()
		return yield(use)
	})
}

// expire removes idle sessions, whose clients may have gone without closing them. It does nothing if it has run within the interval.
// They count as evictions only if a new session needed their memory, because that metric shows that the cache is too small.
func (c *sessionCache) expire(now time.Time, interval time.Duration) (removed uint64) {
	last := c.expired.Load()
	if last != nil && now.Sub(*last) < interval || !c.expired.CompareAndSwap(last, new(now)) {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for x := range c.uses {
		if !x.fetching && now.Sub(x.used) > sessionIdle {
			c.remove(x.session)
			removed++
		}
	}
	return removed
}

// evict removes one session to free a slot for s. It returns false if no session may be evicted.
func (c *sessionCache) evict(s *fetchSession, now time.Time) bool {
	c.rejected.dominant = c.slots.Dominant(nil, c.max)
	if c.rejected.covers(s, now) {
		c.full.Store(new(c.rejected))
		return false
	}
	dominant := c.slots.Dominant(s.charge.Holder(), c.max)
	var longestIdle, lowestValue, excess sessionUse
	for x := range c.uses {
		if dominant != nil && x.session.charge.Holder() == dominant && (excess.session == nil || x.used.Before(excess.used)) {
			excess = x
		}
		if longestIdle.session == nil || x.used.Before(longestIdle.used) {
			longestIdle = x
		}
		if now.Sub(x.session.created) >= sessionIdle && (lowestValue.session == nil || x.value.less(lowestValue.value)) {
			lowestValue = x
		}
	}
	switch {
	case longestIdle.session != nil && now.Sub(longestIdle.used) > sessionIdle:
		c.remove(longestIdle.session)
	case excess.session != nil:
		c.remove(excess.session)
	case lowestValue.session != nil && lowestValue.value.less(s.value()):
		c.remove(lowestValue.session)
	default:
		c.rejected.value, c.rejected.until = s.value(), now.Add(rescanInterval)
		c.full.Store(new(c.rejected))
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
