package clients

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/extension/clientlist"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/kafkaproto"
)

// Client counts what the connections with one Key do. Its methods may be called on any goroutine. Those of a nil Client do nothing.
type Client struct {
	table    *Table
	key      Key
	otherIDs bool // see Table.fold

	requests meter
	connects meter
	lastSeen monotime.Atomic
	writes   topicSet
	reads    topicSet
	totals   atomic.Pointer[totals]    // see principalTotals
	streaks  atomic.Pointer[[]*streak] // replaced under mu instead of being changed, so that a success searches it without a lock

	weight int64 // at its last departure; guarded by Table.mu

	mu          sync.Mutex
	refs        int // changes only with Table.mu held as well
	connections int // the part of refs that are the client's own
	removed     bool
	markedAt    [2]monotime.Instant // the times of the meters' marks
	software    []string
	listeners   []string
	failures    []failure // the latest last
	throttled   time.Duration
	throttledAt monotime.Instant
	charged     charge
}

// meter is a counter with its values at the last two sweeps, from which a listing computes the rate. Client.mu guards the marks.
type meter struct {
	total atomic.Int64
	marks [2]int64 // the older first
}

func (m *meter) mark() { m.marks = [2]int64{m.marks[1], m.total.Load()} }

func (m *meter) rate(seconds float64) float64 { return float64(m.total.Load()-m.marks[0]) / seconds }

func (m *meter) add(other *meter) {
	m.total.Add(other.total.Load())
	m.marks[0] += other.marks[0]
	m.marks[1] += other.marks[1]
}

// usage is a client's traffic on one topic, in one direction.
type usage struct {
	topic    string
	bytes    meter
	records  meter
	batches  atomic.Int64
	lastUsed monotime.Atomic
	settings atomic.Uint32 // a bit for each codec and for each value of acks that was used
}

// firstAcksBit is the bit of acks=-1 in usage.settings. The codecs are below it.
const firstAcksBit = 8

func (u *usage) noteSettings(bits uint32) {
	if u.settings.Load()&bits != bits {
		u.settings.Or(bits)
	}
}

func (u *usage) add(other *usage) {
	u.bytes.add(&other.bytes)
	u.records.add(&other.records)
	u.batches.Add(other.batches.Load())
	u.lastUsed.Store(max(u.lastUsed.Load(), other.lastUsed.Load()))
	u.settings.Or(other.settings.Load())
}

// topicSet is a client's traffic in one direction.
type topicSet struct {
	// sorted is ordered by topic. It is replaced under Client.mu instead of being changed, so that requests search it without a lock.
	sorted   atomic.Pointer[[]*usage]
	overflow usage // of the topics for which there was no space
}

func (s *topicSet) list() []*usage {
	if list := s.sorted.Load(); list != nil {
		return *list
	}
	return nil
}

func search(list []*usage, topic string) (int, bool) {
	if len(list) == 1 && list[0].topic == topic {
		return 0, true
	}
	return slices.BinarySearchFunc(list, topic, func(u *usage, topic string) int { return strings.Compare(u.topic, topic) })
}

// use returns the counters for a topic, and marks them as used by the current request.
func (c *Client) use(s *topicSet, topic string) *usage {
	list, u := s.list(), &s.overflow
	if i, found := search(list, topic); found {
		u = list[i]
	} else if c.table.admitsTopic(len(list)) {
		c.mu.Lock()
		u = c.addTopic(s, topic)
		c.mu.Unlock()
	}
	if now := c.lastSeen.Load(); u.lastUsed.Load() != now {
		u.lastUsed.Store(now)
	}
	return u
}

// addTopic returns the counters for a topic, which it creates if there is space. The caller holds mu.
func (c *Client) addTopic(s *topicSet, topic string) *usage {
	list := s.list()
	i, found := search(list, topic)
	switch {
	case found:
		return list[i]
	case !c.table.admitsTopic(len(list)):
		return &s.overflow
	}
	u := &usage{topic: topic}
	u.lastUsed.Store(c.lastSeen.Load())
	s.sorted.Store(new(slices.Concat(list[:i], []*usage{u}, list[i:])))
	c.recharge()
	return u
}

// seenPrecision spares a busy client a write to shared memory for each request.
const seenPrecision = 100 * time.Millisecond

// Seen notes a request that another node has already counted.
func (c *Client) Seen(now monotime.Instant) {
	if c != nil && now.Sub(c.lastSeen.Load()) > seenPrecision {
		c.lastSeen.Store(now)
	}
}

// Requested counts a request.
func (c *Client) Requested(now monotime.Instant) {
	if c != nil {
		c.requests.total.Add(1)
		c.Seen(now)
	}
}

// Connected counts a new connection.
func (c *Client) Connected() {
	if c != nil {
		c.connects.total.Add(1)
	}
}

// Batch describes a record batch that a partition has accepted.
type Batch struct {
	Bytes   int
	Records int32
	Codec   kafkaproto.Codec
	Acks    int16 // -1, 0 or 1
}

// Wrote counts a batch. topic must be the metadata's own string, which the client keeps at no cost.
func (c *Client) Wrote(topic string, b Batch) {
	if c == nil {
		return
	}
	u := c.use(&c.writes, topic)
	u.bytes.total.Add(int64(b.Bytes))
	c.principalTotals().bytesIn.Add(int64(b.Bytes))
	u.records.total.Add(int64(b.Records))
	u.batches.Add(1)
	u.noteSettings(1<<uint(firstAcksBit+1+b.Acks) | 1<<uint(b.Codec))
}

// UsesCodec notes the codec of a batch that a gateway uploads itself. The leader counts the batch, but gets only a reference without a codec.
func (c *Client) UsesCodec(topic string, codec kafkaproto.Codec) {
	if c != nil {
		c.use(&c.writes, topic).noteSettings(1 << uint(codec))
	}
}

// Read counts fetched bytes. With 0, it only notes that the client still fetches the topic. topic is as in Wrote.
func (c *Client) Read(topic string, bytes int) {
	if c == nil {
		return
	}
	u := c.use(&c.reads, topic)
	if bytes > 0 {
		u.bytes.total.Add(int64(bytes))
		c.principalTotals().bytesOut.Add(int64(bytes))
	}
}

// Uses notes a connection's software and listener. Either may be empty.
func (c *Client) Uses(software, listener string) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.software = withLabel(c.software, software)
	c.listeners = withLabel(c.listeners, listener)
}

// withLabel moves a label to the end of a list, and drops the oldest if there are too many.
func withLabel(list []string, label string) []string {
	if label == "" {
		return list
	}
	list = append(slices.DeleteFunc(list, func(known string) bool { return known == label }), label)
	return slices.Delete(list, 0, max(len(list)-clientlist.MaxLabels, 0))
}

// failure is an error, with the time of its latest occurrence instead of an age.
type failure struct {
	clientlist.Error
	at    monotime.Instant
	dueAt monotime.Instant // when Failed last returned true
}

// logInterval is how often an error that repeats is due to be logged.
const logInterval = 10 * time.Second

// Failed records an error, and reports whether it is due to be logged. It ignores Count and AgeMs.
func (c *Client) Failed(e clientlist.Error, now monotime.Instant) (due bool) {
	if c == nil {
		return false
	}
	if clientlist.Name(e.Resource) != e.Resource { // ACLs cannot decide who may see a changed name
		e.ResourceType, e.Resource = "", ""
	}
	e.Resource = strings.Clone(e.Resource)
	e.Reason = strings.Clone(clientlist.Name(e.Reason))
	e.Count = 1
	c.mu.Lock()
	defer c.mu.Unlock()
	c.addFailure(failure{Error: e, at: now})
	c.recharge()
	latest := &c.failures[len(c.failures)-1]
	if now.Sub(latest.dueAt) < logInterval {
		return false
	}
	latest.dueAt = now
	return true
}

// addFailure keeps the latest kinds of errors. The caller holds mu.
func (c *Client) addFailure(f failure) {
	if i := slices.IndexFunc(c.failures, func(known failure) bool { return known.SameKind(&f.Error) }); i >= 0 {
		f.Count += c.failures[i].Count
		f.at = max(f.at, c.failures[i].at)
		f.dueAt = c.failures[i].dueAt
		c.failures = slices.Delete(c.failures, i, i+1)
	}
	if len(c.failures) == clientlist.MaxErrors {
		c.failures = slices.Delete(c.failures, 0, 1)
	}
	c.failures = append(c.failures, f)
}

// Throttled adds to the time for which the client's connections were muted.
func (c *Client) Throttled(d time.Duration, now monotime.Instant) {
	if c == nil {
		return
	}
	c.principalTotals().throttledNanos.Add(int64(d))
	c.mu.Lock()
	defer c.mu.Unlock()
	c.throttled += d
	c.throttledAt = now
}

// sweep starts a new interval for the rates, and forgets what is older than expired. The caller holds mu.
func (c *Client) sweep(now, expired monotime.Instant) {
	c.markedAt = [2]monotime.Instant{c.markedAt[1], now}
	c.requests.mark()
	c.connects.mark()
	isExpired := func(u *usage) bool { return u.lastUsed.Load() < expired }
	for _, s := range [...]*topicSet{&c.writes, &c.reads} {
		if list := s.list(); slices.ContainsFunc(list, isExpired) {
			s.sorted.Store(new(slices.DeleteFunc(slices.Clone(list), isExpired)))
		}
		s.overflow.bytes.mark()
		for _, u := range s.list() {
			u.bytes.mark()
			u.records.mark()
		}
	}
	c.failures = slices.DeleteFunc(c.failures, func(f failure) bool { return f.at < expired })
	c.endStreaks(func(s *streak) bool { return s.last < expired })
	if c.throttledAt < expired {
		c.throttled = 0
	}
	c.recharge()
}

// absorb adds the counters of another client. The caller holds the mutexes of both.
func (c *Client) absorb(other *Client) {
	c.requests.add(&other.requests)
	c.connects.add(&other.connects)
	c.lastSeen.Store(max(c.lastSeen.Load(), other.lastSeen.Load()))
	for i := range c.markedAt {
		c.markedAt[i] = min(c.markedAt[i], other.markedAt[i])
	}
	for _, sets := range [...][2]*topicSet{{&c.writes, &other.writes}, {&c.reads, &other.reads}} {
		to, from := sets[0], sets[1]
		to.overflow.add(&from.overflow)
		for _, u := range from.list() {
			c.addTopic(to, u.topic).add(u)
		}
	}
	for _, name := range other.software {
		c.software = withLabel(c.software, name)
	}
	for _, name := range other.listeners {
		c.listeners = withLabel(c.listeners, name)
	}
	for _, f := range other.failures {
		c.addFailure(f)
	}
	c.throttled += other.throttled
	c.throttledAt = max(c.throttledAt, other.throttledAt)
	c.recharge()
}
