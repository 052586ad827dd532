package fetchsession

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/streambus/streambus/broker/internal/fairshare"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

// session is an entry whose session is a name, and whose fetches are numbers.
type session = Entry[string, int]

func sizeOf(partitions int) Size { return Size{partitions, int64(partitions) * 600} }

// cacheOf makes a cache, and a function that adds a session with size partitions to it at a given time.
func cacheOf(max int) (*Cache[string, int], func(at time.Time, follower bool, size int) *session) {
	c := NewCache[string, int](max, env.System().Rand, func(string) {})
	return c, func(at time.Time, follower bool, size int) *session {
		s := &session{ByTopicID: true, Privileged: follower}
		c.Add(s, sizeOf(size), at)
		return s
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

var sessionTime = time.Unix(1_700_000_000, 0)

func TestASessionIsCheckedAndItsEpochRises(t *testing.T) {
	c, add := cacheOf(10)
	s := add(sessionTime, false, 1)
	tests := []struct {
		what      string
		id, epoch int32
		byTopicID bool
		want      error
	}{
		{"another id", s.id ^ 1, 1, true, kafkaproto.ErrFetchSessionIDNotFound},
		{"an epoch ahead", s.id, 2, true, kafkaproto.ErrInvalidFetchSessionEpoch},
		{"names for ids", s.id, 1, false, kafkaproto.ErrFetchSessionTopicIDError},
		{"the right epoch", s.id, 1, true, nil},
		{"the same again", s.id, 1, true, kafkaproto.ErrInvalidFetchSessionEpoch},
		{"the next", s.id, 2, true, nil},
	}
	for _, test := range tests {
		got, _, err := c.BeginFetch(test.id, test.epoch, test.byTopicID, sessionTime, 0)
		if !errors.Is(err, test.want) || (got == s) != (test.want == nil) {
			t.Errorf("%s: got %v", test.what, err)
		}
	}
	c.Drop(s.id)
	if _, _, err := c.BeginFetch(s.id, 3, true, sessionTime, 0); !errors.Is(err, kafkaproto.ErrFetchSessionIDNotFound) {
		t.Errorf("dropped: got %v", err)
	}
}

func TestSessionEpochsWrapAroundToOne(t *testing.T) {
	for epoch, want := range map[int32]int32{0: 1, 1: 2, 1<<31 - 1: 1, -1: -1} {
		if got := nextEpoch(epoch); got != want {
			t.Errorf("after %d comes %d, want %d", epoch, got, want)
		}
	}
}

func TestAFetchLearnsOfTheOneBeforeItInTheSession(t *testing.T) {
	c, add := cacheOf(10)
	s := add(sessionTime, false, 1)
	first, second := 1, 2
	if _, previous, _ := c.BeginFetch(s.id, 1, true, sessionTime, first); previous != 0 {
		t.Error("nothing came before the first")
	}
	if _, previous, _ := c.BeginFetch(s.id, 2, true, sessionTime, second); previous != first {
		t.Error("the first fetch is still going on")
	}
	c.EndFetch(s, first, sizeOf(1)) // has no effect: the session belongs to the second fetch
	if _, previous, _ := c.BeginFetch(s.id, 3, true, sessionTime, 0); previous != second {
		t.Error("the second fetch is still going on")
	}
}

func TestFullSessionCacheRejectsUntilEvictable(t *testing.T) {
	c, add := cacheOf(2)
	first, second := add(sessionTime, false, 5), add(sessionTime.Add(time.Second), false, 3)
	if s := add(sessionTime.Add(time.Minute), false, 100); s.id != NoID {
		t.Error("young sessions were evicted")
	}
	// Both are old enough to be replaced, and were used: a larger session replaces the smaller one, one of the same size does not.
	later := sessionTime.Add(IdleTimeout + 2*time.Second)
	for _, s := range []*session{first, second} {
		_, _, err := c.BeginFetch(s.id, 1, true, later, 0)
		must(t, err)
	}
	if s := add(later, false, 3); s.id != NoID {
		t.Error("a session gave way to one of its size")
	}
	if s := add(later, false, 4); s.id == NoID {
		t.Error("the smaller session did not give way")
	}
	if _, _, err := c.BeginFetch(second.id, 2, true, later, 0); !errors.Is(err, kafkaproto.ErrFetchSessionIDNotFound) {
		t.Errorf("the smallest is still there: %v", err)
	}
	// An idle session is replaced whatever its size.
	if s := add(later.Add(IdleTimeout+time.Second), false, 1); s.id == NoID {
		t.Error("an idle session did not give way")
	}
}

func TestFollowerSessionEvictsConsumerSession(t *testing.T) {
	c, add := cacheOf(1)
	client := add(sessionTime, false, 100)
	now := sessionTime.Add(IdleTimeout)
	_, _, err := c.BeginFetch(client.id, 1, true, now, 0)
	must(t, err)
	follower := add(now, true, 1)
	if follower.id == NoID {
		t.Fatal("the client's session did not give way")
	}
	later := now.Add(IdleTimeout)
	_, _, err = c.BeginFetch(follower.id, 1, true, later, 0)
	must(t, err)
	if s := add(later, false, 1000); s.id != NoID {
		t.Error("a client took a broker's place")
	}
}

func TestNoSessionsAreKeptWhereTheCacheIsOff(t *testing.T) {
	c, add := cacheOf(0)
	if s := add(sessionTime, true, 1); s.id != NoID || c.Len() != 0 {
		t.Error("a session was kept")
	}
}

func TestFetchesDoNotTakeTheSessionCacheLock(t *testing.T) {
	c, add := cacheOf(1)
	s := add(sessionTime, false, 1)
	add(sessionTime, false, 1) // the first rejection scans
	c.mu.Lock()
	_, _, err := c.BeginFetch(s.id, 1, true, sessionTime, 0)
	must(t, err)
	c.EndFetch(s, 0, sizeOf(1))
	if add(sessionTime, false, 1).id != NoID {
		t.Error("the full cache took a session")
	}
	c.mu.Unlock()
	c.Drop(s.id)
	if add(sessionTime, false, 1).id == NoID {
		t.Error("the free slot was not used")
	}
}

func TestFullSessionCacheIsScannedOncePerInterval(t *testing.T) {
	_, add := cacheOf(1)
	add(sessionTime, false, 5)
	lastYoung := sessionTime.Add(IdleTimeout)
	for _, after := range []time.Duration{0, rescanInterval / 2, rescanInterval} {
		if added := add(lastYoung.Add(after), false, 1).id != NoID; added != (after == rescanInterval) {
			t.Errorf("%s after the scan: added %v", after, added)
		}
	}
}

// Sessions are evicted and closed while fetches use them. Afterwards no memory may be left charged.
func TestConcurrentSessionsReturnTheirMemory(t *testing.T) {
	c, _ := cacheOf(4)
	quota := fairshare.Quota{Limit: 1 << 20}
	holders := make([]fairshare.Holder, 8)
	var clients sync.WaitGroup
	for i := range holders {
		clients.Go(func() {
			for round := range 200 {
				now := sessionTime.Add(time.Duration(round) * IdleTimeout)
				s := &session{ByTopicID: true, Charge: quota.Charge(&holders[i])}
				c.Add(s, sizeOf(1), now)
				if s.id == NoID {
					s.Charge.Release()
					continue
				}
				if _, _, err := c.BeginFetch(s.id, 1, true, now, 0); err == nil {
					c.EndFetch(s, 0, sizeOf(2))
				}
				if round%4 == 0 {
					c.Drop(s.id)
				}
			}
		})
	}
	clients.Wait()
	for id := range c.sessions.Range {
		c.Drop(id.(int32))
	}
	for i := range holders {
		if bytes := holders[i].Bytes(); bytes != 0 || c.Len() != 0 || len(c.slots) != 0 {
			t.Fatalf("%d bytes, %d sessions and %d principals remain", bytes, c.Len(), len(c.slots))
		}
	}
}

func TestPrincipalYieldsHalfOfTheSessionSlots(t *testing.T) {
	cache, _ := cacheOf(10)
	quota := fairshare.Quota{Limit: 1 << 20}
	var alice, bob fairshare.Holder
	for _, h := range []*fairshare.Holder{&alice, &bob} {
		for range 20 {
			s := &session{ByTopicID: true, Charge: quota.Charge(h)}
			cache.Add(s, sizeOf(1), sessionTime)
		}
		if cache.Len() != 10 {
			t.Fatalf("%d sessions", cache.Len())
		}
	}
	if cache.slots[&alice] != 5 || cache.slots[&bob] != 5 {
		t.Errorf("%d and %d sessions", cache.slots[&alice], cache.slots[&bob])
	}
}

func TestSessionThatOutgrowsItsQuotaIsRemoved(t *testing.T) {
	var removed []string
	c := NewCache[string, int](10, env.System().Rand, func(name string) { removed = append(removed, name) })
	quota := fairshare.Quota{Limit: 1 << 20}
	var alice fairshare.Holder
	s := &session{Session: "growing", Charge: quota.Charge(&alice)}
	c.Add(s, sizeOf(1), sessionTime)
	_, _, err := c.BeginFetch(s.ID(), 1, false, sessionTime, 1)
	must(t, err)
	c.EndFetch(s, 1, Size{Partitions: 2, Bytes: 2 << 20})
	if c.Len() != 0 || alice.Bytes() != 0 || len(removed) != 1 || removed[0] != "growing" {
		t.Errorf("%d sessions and %d bytes remain; removed %q", c.Len(), alice.Bytes(), removed)
	}
}
