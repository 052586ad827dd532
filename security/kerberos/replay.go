package kerberos

import (
	"crypto/sha256"
	"maps"
	"sync"
	"time"
)

// maxAuthenticators bounds a ReplayCache, to about 20 MB.
const maxAuthenticators = 100_000

// ReplayCache remembers authenticators for as long as their timestamp is acceptable. All listeners of a node share one. The zero value is
// ready for use.
//
// A full cache can neither forget an entry, which would allow its replay, nor reject new ones, which would let one user lock out the others.
// It evicts the oldest entry and raises that client's floor instead: the client's authenticators up to that timestamp count as replays.
type ReplayCache struct {
	mu     sync.Mutex
	seen   map[[sha256.Size]byte]bool
	queue  []replayEntry        // in order of arrival
	floors map[string]time.Time // by client: the latest expiry of an evicted entry
	pruned time.Time            // when expired floors were last removed
}

type replayEntry struct {
	digest  [sha256.Size]byte
	client  string
	expires time.Time
}

// add records an encrypted authenticator that is acceptable until expires. It returns false for a replay.
func (c *ReplayCache) add(now time.Time, client string, authenticator []byte, expires time.Time) bool {
	digest := sha256.Sum256(authenticator)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.seen == nil {
		c.seen = map[[sha256.Size]byte]bool{}
		c.floors = map[string]time.Time{}
	}
	if c.seen[digest] || !expires.After(c.floors[client]) {
		return false
	}
	for len(c.queue) >= maxAuthenticators || len(c.queue) > 0 && c.queue[0].expires.Before(now) {
		oldest := c.queue[0]
		c.queue = c.queue[1:]
		delete(c.seen, oldest.digest)
		if oldest.expires.After(c.floors[oldest.client]) {
			c.floors[oldest.client] = oldest.expires
		}
	}
	if now.Sub(c.pruned) > time.Minute {
		maps.DeleteFunc(c.floors, func(_ string, floor time.Time) bool { return now.Sub(floor) > time.Minute })
		c.pruned = now
	}
	c.seen[digest] = true
	c.queue = append(c.queue, replayEntry{digest, client, expires})
	return true
}
