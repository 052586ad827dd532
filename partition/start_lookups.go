package partition

import (
	"slices"
	"time"

	"github.com/streambus/streambus/internal/system/monotime"
)

// startLookups remembers which ends of the log clients have looked up, the latest lookup last. A consumer without a committed offset does not send
// its auto.offset.reset, but it looks up the offset that the setting selects. The diagnosis of groups needs that to distinguish a new
// group that is stuck on its first record from one that has skipped the old records.
type startLookups []startLookup

type startLookup struct {
	client           int64
	at               monotime.Instant
	earliest, latest bool
}

const (
	// lookupLifetime is how long a lookup is remembered.
	lookupLifetime = time.Minute
	// maxLookups limits the clients that a partition remembers.
	maxLookups = 32
)

// NoteLookup records that a client has looked up the earliest offset, or else the latest one. client is a diagnosis.Member's Key.
func (p *Partition) NoteLookup(client int64, earliest bool) {
	now := monotime.Of(p.manager.now())
	p.mu.Lock()
	defer p.mu.Unlock()
	entry := startLookup{client: client, at: now, earliest: earliest, latest: !earliest}
	p.lookups = slices.DeleteFunc(p.lookups, func(l startLookup) bool { return now.Sub(l.at) > lookupLifetime })
	i := slices.IndexFunc(p.lookups, func(l startLookup) bool { return l.client == client })
	switch {
	case i >= 0:
		entry.earliest = entry.earliest || p.lookups[i].earliest
		entry.latest = entry.latest || p.lookups[i].latest
		p.lookups = slices.Delete(p.lookups, i, i+1)
	case len(p.lookups) == maxLookups:
		p.lookups = slices.Delete(p.lookups, 0, 1)
	}
	p.lookups = append(p.lookups, entry)
}

// StartsAtEarliest reports whether a client has recently looked up the earliest offset, and not the latest one.
func (p *Partition) StartsAtEarliest(client int64) bool {
	if client == 0 {
		return false
	}
	now := monotime.Of(p.manager.now())
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, l := range p.lookups {
		if l.client == client {
			return l.earliest && !l.latest && now.Sub(l.at) <= lookupLifetime
		}
	}
	return false
}
