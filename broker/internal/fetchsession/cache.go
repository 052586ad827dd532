// Package fetchsession caches the fetch sessions of a broker (KIP-227). It assigns session ids, validates epochs, charges
// sessions to their principals' memory quotas, and decides which session to evict.
//
// It never looks inside a session or a fetch: both are type parameters. Package broker keeps a session's partitions, and
// calls Cache.Add after a full fetch, and Cache.BeginFetch and Cache.EndFetch around an incremental one.
package fetchsession

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/broker/internal/fairshare"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

// Reserved session ids and epochs.
const (
	NoID         int32 = 0
	InitialEpoch int32 = 0  // a full fetch that requests a new session
	FinalEpoch   int32 = -1 // a sessionless full fetch, which also closes the session that it names
)

// Entry is the cache's part of a session of type S, whose fetches are identified by values of type F. The zero F means
// no fetch. The caller sets the exported fields before Cache.Add, and leaves them alone while the session is cached.
type Entry[S any, F comparable] struct {
	Session    S
	ByTopicID  bool
	Privileged bool             // a follower that has CLUSTER_ACTION
	Charge     fairshare.Charge // the cache releases it when it removes the session

	id int32

	// mu guards these fields and Charge once the session has been cached. created and the charge's holder do not change
	// after that.
	mu       sync.Mutex
	cached   bool
	epoch    int32
	size     int
	created  time.Time
	used     time.Time
	fetching F
}

// ID returns the session's id, which is NoID unless Cache.Add has accepted the session.
func (s *Entry[S, F]) ID() int32 { return s.id }

// Fetching returns the fetch that is using the session, or the zero F.
func (s *Entry[S, F]) Fetching() F {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.fetching
}

// Size is the size of a session after a fetch.
type Size struct {
	Partitions int
	Bytes      int64
}

// Cache holds the fetch sessions of all clients. A session expires when it has been idle for IdleTimeout.
// When the cache is full, a new session evicts the first of these that exists:
//
//  1. The least recently used session, if it has been idle for more than IdleTimeout.
//  2. The least recently used session of another principal that holds more than half of the slots.
//  3. The least valuable session that is at least IdleTimeout old, if the new one is more valuable. A follower's
//     session outranks a consumer's, and otherwise the one with more partitions wins.
//
// If there is none, the client gets no session and keeps sending full fetches. Each principal's sessions also have a
// memory quota.
//
// mu guards only the adding and removing of sessions. An incremental fetch locks nothing but its own session, and most
// full fetches that find the cache full lock nothing.
type Cache[S any, F comparable] struct {
	max     int
	rand    env.Rand
	removed func(S)

	evicted  atomic.Uint64
	sessions sync.Map                  // from int32 to *Entry[S, F]; changed under mu
	full     atomic.Pointer[rejection] // the last rejection, until a session is removed
	expired  atomic.Pointer[time.Time] // when idle sessions were last removed

	mu       sync.Mutex      // acquired before Entry.mu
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

func (s *Entry[S, F]) coveredBy(r *rejection, now time.Time) bool {
	return now.Before(r.until) && !r.value.less(s.value()) && (r.dominant == nil || r.dominant == s.Charge.Holder())
}

// IdleTimeout is how long a session is protected from eviction (Kafka's MIN_INCREMENTAL_FETCH_SESSION_EVICTION_MS).
const IdleTimeout = 2 * time.Minute

const rescanInterval = time.Second

// ExpiryInterval is the time between the periodic scans for idle sessions.
const ExpiryInterval = 30 * time.Second

// NewCache returns a cache with max slots. It calls removed, with the cache locked, for each session that leaves it. A
// fetch may still be using that session.
func NewCache[S any, F comparable](max int, rand env.Rand, removed func(S)) *Cache[S, F] {
	return &Cache[S, F]{max: max, rand: rand, removed: removed, slots: fairshare.Slots{}}
}

// Evictions returns how many sessions have been removed to make room for others.
func (c *Cache[S, F]) Evictions() uint64 { return c.evicted.Load() }

// Len returns the number of sessions.
func (c *Cache[S, F]) Len() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.count
}

// Find returns a session, or nil.
func (c *Cache[S, F]) Find(id int32) *Entry[S, F] {
	found, _ := c.sessions.Load(id)
	s, _ := found.(*Entry[S, F])
	return s
}

// Drop removes a session, if it exists.
func (c *Cache[S, F]) Drop(id int32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.Find(id); s != nil {
		c.remove(s)
	}
}

func (c *Cache[S, F]) remove(s *Entry[S, F]) {
	c.sessions.Delete(s.id)
	c.count--
	c.full.Store(nil)
	s.mu.Lock()
	s.cached = false
	if !s.Privileged {
		c.slots.Add(s.Charge.Holder(), -1)
	}
	s.Charge.Release()
	s.mu.Unlock()
	c.removed(s.Session)
}

// BeginFetch looks up the session of an incremental fetch, validates and increments its epoch, and makes f its current
// fetch. The previous fetch may still be waiting, if the client pipelines or has reconnected. In that case it is
// returned too, and the caller must complete it before using the session.
func (c *Cache[S, F]) BeginFetch(id, epoch int32, byTopicID bool, now time.Time, f F) (s *Entry[S, F], previous F, err error) {
	if s = c.Find(id); s == nil {
		return nil, previous, kafkaproto.ErrFetchSessionIDNotFound
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case !s.cached:
		return nil, previous, kafkaproto.ErrFetchSessionIDNotFound
	case s.epoch != epoch:
		return nil, previous, kafkaproto.ErrInvalidFetchSessionEpoch
	case s.ByTopicID != byTopicID:
		return nil, previous, kafkaproto.ErrFetchSessionTopicIDError
	}
	previous, s.fetching = s.fetching, f
	s.epoch = nextEpoch(epoch)
	s.used = now
	return s, previous, nil
}

// EndFetch is called when a fetch has finished using its session. It drops a session that has outgrown its memory
// quota.
func (c *Cache[S, F]) EndFetch(s *Entry[S, F], f F, size Size) {
	if !s.endFetch(f, size) {
		c.Drop(s.id)
	}
}

func (s *Entry[S, F]) endFetch(f F, size Size) (fits bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.fetching == f {
		var none F
		s.fetching = none
	}
	s.size = size.Partitions
	return !s.cached || s.Charge.Resize(size.Bytes)
}

// Add caches a new session if possible, and assigns its id and epoch. Otherwise the id stays 0, which indicates to the
// client that it has no session.
func (c *Cache[S, F]) Add(s *Entry[S, F], size Size, now time.Time) {
	s.size = size.Partitions
	if s.size == 0 || c.max <= 0 {
		return
	}
	if r := c.full.Load(); r != nil && s.coveredBy(r, now) {
		return
	}
	fits := s.Charge.Resize(size.Bytes)
	if !fits {
		c.evicted.Add(c.expire(now, rescanInterval)) // frees quota for the client's next attempt
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.count >= c.max && !c.evict(s, now) {
		return
	}
	if !s.Privileged {
		c.slots.Add(s.Charge.Holder(), 1)
	}
	for s.id == NoID || c.Find(s.id) != nil {
		s.id = int32(c.rand.Uint64() & 0x7fffffff)
	}
	s.epoch = nextEpoch(InitialEpoch)
	s.created, s.used = now, now
	s.cached = true
	c.count++
	c.sessions.Store(s.id, s)
}

// sessionUse is a copy of the fields of a session that its fetches change.
type sessionUse[S any, F comparable] struct {
	session  *Entry[S, F]
	used     time.Time
	value    sessionValue
	fetching bool
}

// uses iterates over the sessions. The caller holds mu.
func (c *Cache[S, F]) uses(yield func(sessionUse[S, F]) bool) {
	var none F
	c.sessions.Range(func(_, found any) bool {
		s := found.(*Entry[S, F])
		s.mu.Lock()
		use := sessionUse[S, F]{s, s.used, s.value(), s.fetching != none}
		s.mu.Unlock()
		return yield(use)
	})
}

// Expire removes idle sessions, whose clients may have gone without closing them. It scans at most once per ExpiryInterval.
func (c *Cache[S, F]) Expire(now time.Time) { c.expire(now, ExpiryInterval) }

// expire removes idle sessions, unless it has run within the interval. They count as evictions only if a new session
// needed their memory, because that metric shows that the cache is too small.
func (c *Cache[S, F]) expire(now time.Time, interval time.Duration) (removed uint64) {
	last := c.expired.Load()
	if last != nil && now.Sub(*last) < interval || !c.expired.CompareAndSwap(last, new(now)) {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for x := range c.uses {
		if !x.fetching && now.Sub(x.used) > IdleTimeout {
			c.remove(x.session)
			removed++
		}
	}
	return removed
}

// evict removes one session to free a slot for s. It returns false if no session may be evicted.
func (c *Cache[S, F]) evict(s *Entry[S, F], now time.Time) bool {
	c.rejected.dominant = c.slots.Dominant(nil, c.max)
	if s.coveredBy(&c.rejected, now) {
		c.full.Store(new(c.rejected))
		return false
	}
	dominant := c.slots.Dominant(s.Charge.Holder(), c.max)
	var longestIdle, lowestValue, excess sessionUse[S, F]
	for x := range c.uses {
		if dominant != nil && x.session.Charge.Holder() == dominant && (excess.session == nil || x.used.Before(excess.used)) {
			excess = x
		}
		if longestIdle.session == nil || x.used.Before(longestIdle.used) {
			longestIdle = x
		}
		if now.Sub(x.session.created) >= IdleTimeout && (lowestValue.session == nil || x.value.less(lowestValue.value)) {
			lowestValue = x
		}
	}
	switch {
	case longestIdle.session != nil && now.Sub(longestIdle.used) > IdleTimeout:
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

func (s *Entry[S, F]) value() sessionValue { return sessionValue{s.Privileged, s.size} }

func (v sessionValue) less(other sessionValue) bool {
	if v.follower != other.follower {
		return other.follower
	}
	return v.size < other.size
}

func nextEpoch(epoch int32) int32 {
	switch {
	case epoch < 0:
		return FinalEpoch
	case epoch == 1<<31-1:
		return 1
	}
	return epoch + 1
}
