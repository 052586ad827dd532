package link

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/backoff"
	"github.com/streambus/streambus/internal/ratelimit"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// copier copies the partitions of a link that this node leads. It gives each to the fetcher of the source's broker that leads it. After any error the
// fetcher gives it back, and the copier asks the source's metadata again.
type copier struct {
	*source
	wake  chan struct{}
	bytes atomic.Int64 // fetched so far

	verifications chan struct{} // a semaphore

	// Owned by the goroutine in run.
	image    *controller.Image
	fetchers map[int32]*fetcher
	all      sync.WaitGroup

	mu         sync.Mutex
	mirrors    map[kafkaproto.TopicPartition]*mirror
	events     []string
	limiter    ratelimit.Limiter // enforces Bandwidth
	checkRound int               // incremented when a switch asks the fetchers to confirm their comparisons
}

// mirror is a partition in one leader epoch of this cluster.
type mirror struct {
	partition.Mirror
	place
	sourceID kafkaproto.TopicID

	// copier.mu guards these.
	fetcher    *fetcher // nil: the copier has it, unless verifying
	verifying  bool
	err        error // why it is not being copied
	retryAt    time.Time
	failures   int
	sourceEnd  kafkaproto.Offset
	completeAt time.Time // what the source had committed by then is here
	caughtUp   bool      // so each response of its fetcher that leaves it out moves completeAt
	missing    string    // see describeMissing

	// Owned by the goroutine that has the mirror.
	sourceEpoch int32
	from        kafkaproto.Offset      // where the next fetch begins
	lastEpoch   kafkaproto.LeaderEpoch // of the record before
	sourceStart kafkaproto.Offset
	lease       gapLease
	overlap     overlap
	unverified  bool // it needs verification before the next append
	verified    bool // it has just passed verification, which replaces the next comparison
	kept        keptTail
}

var (
	errNoResponseYet = errors.New("waiting for the first fetch response")
	errTruncated     = errors.New("log truncated; waiting for a new leader epoch")
)

// The pause after an error doubles from the first to the second.
const (
	minBackoff = 50 * time.Millisecond
	maxBackoff = 2 * time.Second
)

func newCopier(s *source) *copier {
	return &copier{source: s, wake: make(chan struct{}, 1), verifications: make(chan struct{}, maxVerifications), fetchers: map[int32]*fetcher{}}
}

func (c *copier) run(ctx context.Context) {
	defer c.all.Wait()
	for next := maxBackoff; c.wait(ctx, next, c.wake); {
		c.followImage()
		var due, cut []*mirror
		due, cut, next = c.due()
		c.renewEpochs(ctx, cut)
		c.assign(ctx, due)
	}
}

// followImage finds the partitions that this node leads now.
func (c *copier) followImage() {
	image := c.Quorum.Image()
	if image == c.image {
		return
	}
	c.image = image
	mirrors := map[kafkaproto.TopicPartition]*mirror{}
	if l := image.Link(c.opened.Name); l != nil && l.State == controller.LinkFollowing {
		whole := c.eachLed(mirrorsOf(image, l.Name), func(t *controller.Topic, at place, led partition.Mirror) {
			m := c.mirrors[led.P.ID()] // only this goroutine changes the map
			if m == nil || m.Mirror != led {
				m = &mirror{Mirror: led, place: at, sourceID: t.Origin.SourceID, err: errNoResponseYet, sourceEnd: kafkaproto.NoOffset}
			}
			mirrors[led.P.ID()] = m
		})
		if !whole {
			c.image = nil // a log may open later without new metadata
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, m := range c.mirrors {
		if mirrors[id] != m && m.fetcher != nil {
			m.fetcher.leaving = append(m.fetcher.leaving, m)
		}
	}
	c.mirrors = mirrors
}

// eachLed visits the partitions of topics that this node leads. It returns false if the log of one is not open.
func (s *Service) eachLed(topics []*controller.Topic, visit func(*controller.Topic, place, partition.Mirror)) (whole bool) {
	whole = true
	for _, t := range topics {
		for _, part := range t.Partitions {
			if part.Leader != s.NodeID {
				continue
			}
			if p, err := s.Partitions.Partition(kafkaproto.TopicPartition{Topic: t.ID, Partition: part.ID}); err == nil {
				visit(t, place{t.Name, int32(part.ID)}, partition.Mirror{P: p, Epoch: part.LeaderEpoch})
			} else {
				whole = false
			}
		}
	}
	return whole
}

// due returns the mirrors that need a fetcher, those that need a leader epoch, and when there will be more.
func (c *copier) due() (due, cut []*mirror, next time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, next := c.now(), maxBackoff
	for _, m := range c.mirrors {
		switch {
		case m.fetcher != nil, m.verifying:
		case m.retryAt.After(now):
			next = min(next, max(m.retryAt.Sub(now), minBackoff))
		case errors.Is(m.err, errTruncated):
			cut = append(cut, m)
		default:
			due = append(due, m)
		}
	}
	return due, cut, next
}

func (c *copier) renewEpochs(ctx context.Context, cut []*mirror) {
	var topics []controller.MirrorTopic
	for _, m := range cut {
		topics = append(topics, controller.MirrorTopic{Name: m.Topic, ID: m.P.ID().Topic, Origin: controller.Origin{Link: c.opened.Name}, Renew: []int32{m.Partition}})
	}
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	err := errors.Join(errTruncated, c.mirrorTopics(ctx, topics))
	for _, m := range cut {
		c.failed(m, err) // the new epoch replaces it
	}
}

// assign gives mirrors to the fetchers of their leaders at the source.
func (c *copier) assign(ctx context.Context, mirrors []*mirror) {
	if len(mirrors) == 0 {
		return
	}
	var names []string
	for _, m := range mirrors {
		names = append(names, c.sourceName(m.Topic))
	}
	slices.Sort(names)
	limited, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	resp, err := c.metadata(limited, slices.Compact(names))
	if err != nil {
		for _, m := range mirrors {
			c.failed(m, err)
		}
		return
	}
	topics := map[string]*kmsg.MetadataResponseTopic{}
	for i, t := range resp.Topics {
		slices.SortFunc(t.Partitions, func(a, b kmsg.MetadataResponseTopicPartition) int { return int(a.Partition) - int(b.Partition) })
		topics[c.Rename+textOf(t.Topic)] = &resp.Topics[i]
	}
	for _, m := range mirrors {
		if err := c.assignOne(ctx, m, topics[m.Topic]); err != nil {
			c.failed(m, err)
		}
	}
	for _, l := range c.fetchers {
		signal(l.wake)
	}
}

func (c *copier) assignOne(ctx context.Context, m *mirror, t *kmsg.MetadataResponseTopic) error {
	switch {
	case t == nil || t.ErrorCode == kafkaproto.ErrUnknownTopicOrPartition.Num:
		return stopped{fmt.Errorf("the source does not have the topic: %s keeps its records until it is deleted here", m.Topic)}
	case t.ErrorCode != 0:
		return c.sourceError(t.ErrorCode, "Read", "--topic "+c.sourceName(m.Topic))
	case t.TopicID != m.sourceID:
		return errRecreated(m.Topic)
	case int(m.Partition) >= len(t.Partitions):
		return stopped{fmt.Errorf("the topic has only %d partitions at the source: add this one there to continue", len(t.Partitions))}
	}
	p := &t.Partitions[m.Partition]
	switch {
	case p.Leader < 0:
		return errors.New("the partition has no leader at the source")
	case p.LeaderEpoch >= int32(m.Epoch):
		return fmt.Errorf("waiting for a leader epoch above the source's (%d)", p.LeaderEpoch)
	}
	if err := m.fromEnd(); err != nil {
		return err
	}
	newLeader := m.sourceEpoch != p.LeaderEpoch
	m.sourceEpoch = p.LeaderEpoch
	m.sourceStart = kafkaproto.NoOffset
	if newLeader { // each replica of the source compacts by itself
		m.lease = gapLease{}
	}
	if m.verified && !newLeader {
		m.overlap = overlap{}
	} else if err := m.beginComparison(); err != nil {
		return err
	}
	m.verified = false
	l := c.fetchers[p.Leader]
	if l == nil {
		l = newFetcher(c, p.Leader)
		c.fetchers[p.Leader] = l
		c.all.Go(func() { l.run(ctx) })
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if m.failures >= maxLeaseFailures {
		m.lease = gapLease{}
	}
	if m.unverified {
		m.verifying = true
		c.all.Go(func() { remote{c, m, l.broker}.runVerification(ctx) })
		return nil
	}
	m.fetcher = l
	l.joining = append(l.joining, m)
	return nil
}

// fromEnd has the next fetch begin where the log ends.
func (m *mirror) fromEnd() error {
	ends, err := m.Ends()
	m.from, m.lastEpoch = ends.Next, ends.LastEpoch
	return err
}

// failed gives a mirror back to the copier, which tries again after a pause.
func (c *copier) failed(m *mirror, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if errors.As(err, &stopped{}) && !errors.As(m.err, &stopped{}) {
		c.Logger.Warn("mirror stopped", "link", c.opened.Name, "partition", m.String(), "error", err)
	}
	if c.Retrying != nil && err != nil && !errors.Is(err, errTruncated) && !errors.Is(err, errVerifying) && !errors.Is(err, errComparing) &&
		!errors.Is(err, context.Canceled) {
		c.Retrying("link_fetch", err, "link", c.opened.Name, "partition", m.String())
	}
	m.completeAt = m.complete()
	m.fetcher, m.err, m.caughtUp = nil, err, false
	m.retryAt = c.now().Add(backoff.Delay(minBackoff, maxBackoff, m.failures))
	m.failures++
	m.verified = false
	signal(c.wake)
}

// complete returns the time up to which the mirror has what the source has committed. copier.mu is held.
func (m *mirror) complete() time.Time {
	if m.caughtUp && m.fetcher.sentAt.After(m.completeAt) {
		return m.fetcher.sentAt
	}
	return m.completeAt
}

// note keeps something that has happened to a log for describe.
func (c *copier) note(m *mirror, text string) {
	c.Logger.Warn("mirror truncated", "link", c.opened.Name, "partition", m.String(), "reason", text)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.events = append(c.events, fmt.Sprintf("%s %s: %s", c.now().UTC().Format(time.RFC3339), m, text))
	c.events = c.events[max(0, len(c.events)-maxLines):]
}

func (c *copier) maxFetchBytes() int32 {
	if c.Bandwidth > 0 {
		return int32(min(fetchBytes, c.Bandwidth/4))
	}
	return fetchBytes
}

// pace counts bytes that a fetch has brought, and returns how long the fetcher has to wait to keep the bandwidth.
func (c *copier) pace(bytes int, sentAt time.Time) time.Duration {
	c.bytes.Add(int64(bytes))
	if c.Bandwidth == 0 || bytes == 0 {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.limiter.Take(sentAt, int64(bytes), c.Bandwidth, 0) // charged from sentAt, so the duration of the fetch counts toward the wait
	return c.limiter.Debt(c.now())
}
