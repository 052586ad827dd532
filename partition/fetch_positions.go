package partition

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/kafkaproto"
)

// fetchPositions remembers where clients fetch, for the diagnosis of groups. It has only the clients that coordinators ask for, by the Key of
// their diagnosis.Member. The map is replaced instead of modified, so the consumers of a partition share no lock.
type fetchPositions struct {
	clients atomic.Pointer[map[int64]*fetchPosition]
}

type fetchPosition struct {
	queriedAt monotime.Atomic

	mu sync.Mutex
	// last is the client's last fetch, and rewind the last one that went back. A consumer that retries a record also fetches beyond it.
	last, rewind fetchAt
}

type fetchAt struct {
	at     monotime.Instant
	offset kafkaproto.Offset
}

const (
	// watchLifetime is how long a client is remembered after a coordinator has asked for it.
	watchLifetime = time.Minute
	// fetchLifetime is how long a fetch counts.
	fetchLifetime = 30 * time.Second
	// maxWatched limits the clients that a partition remembers.
	maxWatched = 10_000
)

func (f *fetchPositions) load() map[int64]*fetchPosition {
	if clients := f.clients.Load(); clients != nil {
		return *clients
	}
	return nil
}

// NoteFetch records a consumer's fetch offset. The caller must report each change, and an unchanged offset every few seconds.
func (p *Partition) NoteFetch(now monotime.Instant, client int64, offset kafkaproto.Offset) {
	c := p.fetches.load()[client]
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if offset < c.last.offset {
		c.rewind = fetchAt{now, offset}
	}
	c.last = fetchAt{now, offset}
}

// query returns where each client fetches, or -1. A client's fetches are recorded only after the first query for it.
func (f *fetchPositions) query(now monotime.Instant, clients []int64) []kafkaproto.Offset {
	watched := f.load()
	var added map[int64]*fetchPosition
	offsets := make([]kafkaproto.Offset, len(clients))
	for i, client := range clients {
		c := watched[client]
		if c == nil {
			if added == nil {
				added = map[int64]*fetchPosition{}
			}
			c = new(fetchPosition)
			added[client] = c
		}
		c.queriedAt.Store(now)
		offsets[i] = c.offset(now)
	}
	if added != nil {
		for client, c := range watched {
			if now.Sub(c.queriedAt.Load()) <= watchLifetime && len(added) < maxWatched {
				added[client] = c
			}
		}
		f.clients.Store(&added) // if two queries overlap, the coordinator of the lost one asks again
	}
	return offsets
}

func (c *fetchPosition) offset(now monotime.Instant) kafkaproto.Offset {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, fetch := range [...]fetchAt{c.rewind, c.last} {
		if now.Sub(fetch.at) <= fetchLifetime {
			return fetch.offset
		}
	}
	return kafkaproto.NoOffset
}
