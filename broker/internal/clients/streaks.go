package clients

// A retriable error is routine if a retry succeeds soon, so it is listed only once it persists. A streak is the evidence for that: the
// requests of one API for one resource that have failed without a success in between.

import (
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/internal/extension/clientlist"
	"github.com/streambus/streambus/internal/system/monotime"
)

const (
	// PersistentAfter outlasts an election or the creation of a topic, but not the 30 s after which librdkafka gives up an unknown topic.
	PersistentAfter = 15 * time.Second
	maxStreaks      = 2 * clientlist.MaxErrors
)

// Target is what a request was for. Partition is 0 unless the API has a result for each partition.
type Target struct {
	API, Resource string
	Partition     int32
}

// streak follows one failing partition of its resource, so that successes on the others do not end it.
type streak struct {
	Target                       // immutable
	first, last monotime.Instant // guarded by Client.mu
}

func (c *Client) streakList() []*streak {
	if list := c.streaks.Load(); list != nil {
		return *list
	}
	return nil
}

// Retrying notes a retriable error, and reports whether it has persisted.
func (c *Client) Retrying(t Target, now monotime.Instant) (persistent bool) {
	if c == nil || len(t.Resource) > clientlist.MaxNameBytes {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	list := c.streakList()
	i := slices.IndexFunc(list, func(s *streak) bool { return s.API == t.API && s.Resource == t.Resource })
	isIdle := func(s *streak) bool { return now.Sub(s.last) >= PersistentAfter }
	switch {
	case i >= 0 && list[i].Partition == t.Partition:
		list[i].last = now
		return now.Sub(list[i].first) >= PersistentAfter
	case i >= 0 && !isIdle(list[i]):
		return list[i].last.Sub(list[i].first) >= PersistentAfter
	case i < 0 && len(list) == maxStreaks:
		if i = slices.IndexFunc(list, isIdle); i < 0 {
			return false
		}
	}
	if i >= 0 {
		c.endStreaks(func(s *streak) bool { return s == list[i] })
	}
	t.Resource = strings.Clone(t.Resource)
	c.streaks.Store(new(append(slices.Clone(c.streakList()), &streak{Target: t, first: now, last: now})))
	c.recharge()
	return false
}

// Settled notes an outcome that the client will not retry here, such as a success. It takes a lock only if that ends a streak.
func (c *Client) Settled(t Target) {
	if c == nil {
		return
	}
	for _, ended := range c.streakList() {
		if ended.Target == t {
			c.mu.Lock()
			c.endStreaks(func(s *streak) bool { return s == ended })
			c.recharge()
			c.mu.Unlock()
		}
	}
}

// endStreaks removes the streaks that match. The caller holds mu.
func (c *Client) endStreaks(match func(*streak) bool) {
	if list := c.streakList(); slices.ContainsFunc(list, match) {
		c.streaks.Store(new(slices.DeleteFunc(slices.Clone(list), match)))
	}
}
