package partition

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/kafkaproto"
)

// fetchPositions remembers where clients fetch. The diagnosis of groups needs that to distinguish a consumer that reads without committing
// from one that is stuck. It has only the clients that coordinators ask for, which are the members with uncommitted records.
//
// The list is replaced instead of modified, so the consumers of a partition share no lock.
type fetchPositions struct {
	clients atomic.Pointer[[]watchedClient]
}

type watchedClient struct {
	client   int64
	position *fetchPosition
}

type fetchPosition struct {
	queriedAt monotime.Atomic

	mu sync.Mutex
	// Fetches count from countFrom, which is 0 before the first one. latest is the offset of the last one, even if it did not count.
	countFrom monotime.Instant
	latest    kafkaproto.Offset
	rewoundAt monotime.Instant

	// The last fetch that has counted.
	at     monotime.Instant
	offset kafkaproto.Offset
	pacing diagnosis.Pacing
}

const (
	// positionLifetime is how long a client is remembered after a coordinator has asked for it.
	positionLifetime = time.Minute
	// maxPositions limits the clients that a partition remembers.
	maxPositions = 128
	// A client's fetches do not count for firstFetchDelay after the first one, and for rewindDelay after a seek back. A consumer that
	// retries a record also fetches beyond it, between its seeks.
	firstFetchDelay = 4 * time.Second
	rewindDelay     = 30 * time.Second
	// maxRetryBackoff replaces rewindDelay from the second seek on, for a library that keeps fetching while its application sleeps.
	maxRetryBackoff = 6 * time.Minute
)

// Consumer is what a leader knows of a client that fetches.
type Consumer struct {
	Client int64 // a diagnosis.Member's Key
	Pacing diagnosis.Pacing
}

func (f *fetchPositions) find(client int64) *fetchPosition {
	if clients := f.clients.Load(); clients != nil {
		for _, c := range *clients {
			if c.client == client {
				return c.position
			}
		}
	}
	return nil
}

// watch adds a client if there is room, and drops those that have expired. If two calls overlap, one has no effect. Its coordinator asks again.
func (f *fetchPositions) watch(now monotime.Instant, client int64) {
	var clients []watchedClient
	before := f.clients.Load()
	if before != nil {
		clients = *before
	}
	expired := func(c watchedClient) bool { return now.Sub(c.position.queriedAt.Load()) > positionLifetime }
	if len(clients) >= maxPositions && !slices.ContainsFunc(clients, expired) {
		return
	}
	position := new(fetchPosition)
	position.queriedAt.Store(now)
	next := append(slices.DeleteFunc(slices.Clone(clients), expired), watchedClient{client, position})
	f.clients.CompareAndSwap(before, &next)
}

// NoteFetch records a consumer's fetch offset. The caller must report each change, and an unchanged offset every few seconds. previous is
// what it has last reported for the same fetch session, or -1.
func (p *Partition) NoteFetch(now monotime.Instant, by Consumer, previous, offset kafkaproto.Offset) {
	c := p.fetches.find(by.Client)
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if previous == kafkaproto.NoOffset {
		previous = c.latest
	}
	c.latest = offset
	switch {
	case offset < previous:
		c.countFrom = now.Add(rewindDelay)
		if by.Pacing != diagnosis.OnPoll && now.Sub(c.rewoundAt) < maxRetryBackoff {
			c.countFrom = now.Add(maxRetryBackoff)
		}
		c.rewoundAt = now
	case c.countFrom == 0:
		c.countFrom = now.Add(firstFetchDelay)
	case now >= c.countFrom:
		c.at = now
		c.offset = offset
		c.pacing = by.Pacing
	}
}

// LastFetch returns a client's last fetch. The partition records the client's fetches only after the first call.
func (p *Partition) LastFetch(client int64) diagnosis.Fetch {
	if client == 0 {
		return diagnosis.Fetch{}
	}
	now := monotime.Of(p.manager.now())
	c := p.fetches.find(client)
	if c == nil {
		p.fetches.watch(now, client)
		return diagnosis.Fetch{}
	}
	c.queriedAt.Store(now)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.at == 0 {
		return diagnosis.Fetch{}
	}
	return diagnosis.Fetch{Offset: int64(c.offset), Age: max(now.Sub(c.at), 0), Pacing: c.pacing}
}
