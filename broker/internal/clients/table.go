// Package clients keeps a broker's account of its clients in memory: their topics, rates and errors. Package broker drives it, and passes
// it the time. Read table.go, then client.go for the counters, and list.go for their result. streaks.go finds the retriable errors that
// persist, and principals.go has the totals for metrics.
//
// A connection holds a pointer to its Client, whose counters are atomic. So a request takes no lock, allocates nothing and reads no clock,
// unless it fails, is throttled, or is the first for its topic. Rates come from the counters' values at the last sweeps.
//
// Memory is bounded in three parts, so that no client can displace a connected one:
//
//   - A connected client is never evicted. Its entry, its errors and its first topics count as part of its connection, whose number is limited.
//   - Its further topics share half of the table's limit. Without space, their traffic is counted without a name.
//   - Clients that have departed share the other half. Each host keeps a few of them, and the sum of its others (Table.fold). If there are too
//     many hosts, the clients that have done the least are dropped (Table.shrink).
package clients

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/extension/clientlist"
	"github.com/streambus/streambus/internal/system/monotime"
)

const (
	// markInterval is the time between two marks of the meters. A rate is the average over one to two intervals.
	markInterval = 15 * time.Second
	// maxDeparted limits the departed clients of one source.
	maxDeparted = 50
	// A client can always have freeTopics in each direction, and never more than maxTopics.
	freeTopics = 8
	maxTopics  = 1000
)

// Estimated sizes in bytes, without strings.
const (
	clientCost  = 900
	topicCost   = 128
	failureCost = 128
)

// Key identifies a client. Its texts must be results of clientlist.Name.
type Key struct{ ID, Host, Principal string }

// source is what a client cannot choose freely.
type source struct{ host, principal string }

func (k Key) source() source { return source{k.Host, k.Principal} }

// departures are the clients of one source that have no connection.
type departures struct {
	clients []*Client
	others  *Client // may be nil; see Table.fold
}

// Table has the clients of one broker. It is safe for concurrent use.
type Table struct {
	limit         int64 // for each of the next two
	topicBytes    atomic.Int64
	departedBytes atomic.Int64
	principals    principalTotals

	mu        sync.Mutex // is locked before Client.mu
	clients   map[Key]*Client
	departed  map[source]*departures
	sweptAt   monotime.Instant
	droppedAt monotime.Instant // of the last shrink
}

// NewTable returns a table that uses about maxBytes at most, in addition to a few KiB for each connection.
func NewTable(maxBytes int64) *Table {
	return &Table{
		limit: maxBytes / 2, clients: map[Key]*Client{}, departed: map[source]*departures{}, principals: principalTotals{byName: map[string]*totals{}},
	}
}

func (t *Table) newClient(key Key, now monotime.Instant) *Client {
	c := &Client{table: t, key: key, markedAt: [2]monotime.Instant{now, now}}
	c.lastSeen.Store(now)
	return c
}

// Attach returns the client of a connection, which must later call Detach. own is false for a connection that a gateway has opened on the
// client's behalf.
func (t *Table) Attach(key Key, own bool, now monotime.Instant) *Client {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.clients[key]
	if c == nil {
		c = t.newClient(key, now)
		t.clients[key] = c
	} else if c.refs == 0 {
		t.removeDeparture(c)
	}
	c.Seen(now)
	c.addRefs(1, own)
	return c
}

// Detach undoes Attach.
func (c *Client) Detach(own bool, now monotime.Instant) {
	if c == nil {
		return
	}
	t := c.table
	t.mu.Lock()
	defer t.mu.Unlock()
	c.addRefs(-1, own)
	if c.refs > 0 {
		return
	}
	d := t.departed[c.key.source()]
	if d == nil {
		d = &departures{}
		t.departed[c.key.source()] = d
	}
	c.weigh()
	d.clients = append(d.clients, c)
	if len(d.clients) > maxDeparted {
		t.fold(d, slices.MinFunc(d.clients, compareWeights), now)
	}
	if t.departedBytes.Load() > t.limit {
		t.shrink(now)
	}
}

func (c *Client) addRefs(n int, own bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.refs += n
	if own {
		c.connections += n
	}
	c.recharge()
}

// weigh estimates how much an operator would miss the client, in bytes of traffic. The caller holds Table.mu.
func (c *Client) weigh() {
	const requestWeight, failureWeight = 100, 1 << 20
	c.mu.Lock()
	defer c.mu.Unlock()
	c.weight = c.requests.total.Load() * requestWeight
	if len(c.failures) > 0 {
		c.weight += failureWeight
	}
	for _, u := range slices.Concat(c.writes.list(), c.reads.list()) {
		c.weight += u.bytes.total.Load()
	}
}

func compareWeights(a, b *Client) int { return cmp.Compare(a.weight, b.weight) }

// fold replaces a departed client by adding it to the sum of its source's other ids. An application that takes a new id for each
// connection thus appears as one client, with its whole load.
func (t *Table) fold(d *departures, c *Client, now monotime.Instant) {
	if d.others == nil {
		d.others = t.newClient(Key{Host: c.key.Host, Principal: c.key.Principal}, now)
		d.others.otherIDs = true
	}
	d.others.mu.Lock()
	c.mu.Lock() // only the holder of Table.mu locks two clients
	d.others.absorb(c)
	c.mu.Unlock()
	d.others.mu.Unlock()
	t.remove(c)
}

// shrink drops the lightest departed clients. It frees a quarter of the limit, so that it runs rarely.
func (t *Table) shrink(now monotime.Instant) {
	var all []*Client
	for _, d := range t.departed {
		all = append(all, d.clients...)
		if d.others != nil {
			d.others.weigh()
			all = append(all, d.others)
		}
	}
	slices.SortFunc(all, compareWeights)
	for _, c := range all {
		if t.departedBytes.Load() <= t.limit/4*3 {
			break
		}
		t.remove(c)
	}
	t.droppedAt = now
}

// remove forgets a departed client. A request that is still in progress may keep counting on it.
func (t *Table) remove(c *Client) {
	t.removeDeparture(c)
	if !c.otherIDs {
		delete(t.clients, c.key)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.removed = true
	c.recharge()
}

func (t *Table) removeDeparture(c *Client) {
	d := t.departed[c.key.source()]
	if c.otherIDs {
		d.others = nil
	} else {
		i := slices.Index(d.clients, c)
		d.clients = slices.Delete(d.clients, i, i+1)
	}
	if len(d.clients) == 0 && d.others == nil {
		delete(t.departed, c.key.source())
	}
}

// all returns every client. The caller holds mu.
func (t *Table) all() []*Client {
	list := make([]*Client, 0, len(t.clients))
	for _, c := range t.clients {
		list = append(list, c)
	}
	for _, d := range t.departed {
		if d.others != nil {
			list = append(list, d.others)
		}
	}
	return list
}

// Sweep advances the rates, and forgets what has not been used for clientlist.Retention. Call it about once a second.
func (t *Table) Sweep(now monotime.Instant) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if now.Sub(t.sweptAt) < markInterval {
		return
	}
	t.sweptAt = now
	expired := now.Add(-clientlist.Retention)
	for _, c := range t.all() {
		if c.refs == 0 && c.lastSeen.Load() < expired {
			t.remove(c)
			continue
		}
		c.mu.Lock()
		c.sweep(now, expired)
		c.mu.Unlock()
	}
}

// admitsTopic reports whether a client that has n topics in one direction may add another.
func (t *Table) admitsTopic(n int) bool {
	return n < freeTopics || (n < maxTopics && t.topicBytes.Load() < t.limit)
}

// charge is a client's part of the table's two sums.
type charge struct{ topics, departed int64 }

// recharge updates the table's sums after a change of the client. The caller holds mu.
func (c *Client) recharge() {
	var next charge
	writes, reads := len(c.writes.list()), len(c.reads.list())
	switch {
	case c.removed:
	case c.refs > 0:
		next.topics = int64(max(writes-freeTopics, 0)+max(reads-freeTopics, 0)) * topicCost
	default:
		bytes := clientCost + len(c.key.ID) + len(c.key.Principal) + (writes+reads)*topicCost + cap(c.failures)*failureCost
		for _, name := range c.software {
			bytes += len(name)
		}
		for i := range c.failures {
			bytes += len(c.failures[i].Resource) + len(c.failures[i].Reason)
		}
		for _, s := range c.streakList() {
			bytes += failureCost + len(s.Resource)
		}
		next.departed = int64(bytes)
	}
	if next != c.charged {
		c.table.topicBytes.Add(next.topics - c.charged.topics)
		c.table.departedBytes.Add(next.departed - c.charged.departed)
		c.charged = next
	}
}
