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
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// copier copies the partitions of a link that this node leads. It gives each to the lane of the source's broker that leads it. After any error the
// lane gives it back, and the copier asks the source's metadata again.
type copier struct {
	*source
	wake  chan struct{}
	bytes atomic.Int64 // fetched so far

	verifications chan struct{} // a semaphore

	// Of the goroutine in run.
	image *controller.Image
	lanes map[int32]*lane
	all   sync.WaitGroup

	mu        sync.Mutex
	mirrors   map[kafkaproto.TopicPartition]*mirror
	events    []string
	nextFetch time.Time // see pace
}

// mirror is a partition in one leader epoch of this cluster.
type mirror struct {
	partition.Mirror
	place
	sourceID kafkaproto.TopicID

	// copier.mu guards these.
	lane       *lane // nil: the copier has it, unless verifying
	verifying  bool
	err        error // why it is not being copied
	retryAt    time.Time
	failures   int
	sourceEnd  kafkaproto.Offset
	completeAt time.Time // what the source had committed by then is here
	caughtUp   bool      // so each answer of its lane that leaves it out moves completeAt

	// Whoever has the mirror owns these.
	sourceEpoch int32
	from        kafkaproto.Offset      // where the next fetch begins
	lastEpoch   kafkaproto.LeaderEpoch // of the record before
	sourceStart kafkaproto.Offset
	lease       gapLease
	atGap       bool // it needs verification before the next append
}

var (
	errNotYet = errors.New("the source has not answered yet")
	errCut    = errors.New("the log was cut, and waits for a new leader epoch")
)

// The pause after an error doubles from the first to the second.
const (
	leastPause = 50 * time.Millisecond
	mostPause  = 2 * time.Second
)

func newCopier(s *source) *copier {
	return &copier{source: s, wake: make(chan struct{}, 1), verifications: make(chan struct{}, maxVerifications), lanes: map[int32]*lane{}}
}

func (c *copier) run(ctx context.Context) {
	defer c.all.Wait()
	for next := mostPause; c.wait(ctx, next, c.wake); {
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
				m = &mirror{Mirror: led, place: at, sourceID: t.Origin.SourceID, err: errNotYet, sourceEnd: kafkaproto.NoOffset}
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
		if mirrors[id] != m && m.lane != nil {
			m.lane.leaving = append(m.lane.leaving, m)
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

// due returns the mirrors that need a lane, those that need a leader epoch, and when there will be more.
func (c *copier) due() (due, cut []*mirror, next time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, next := c.now(), mostPause
	for _, m := range c.mirrors {
		switch {
		case m.lane != nil, m.verifying:
		case m.retryAt.After(now):
			next = min(next, max(m.retryAt.Sub(now), leastPause))
		case errors.Is(m.err, errCut):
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
	ctx, cancel := context.WithTimeout(ctx, nodeTime)
	defer cancel()
	err := errors.Join(errCut, c.mirrorTopics(ctx, topics))
	for _, m := range cut {
		c.failed(m, err) // the new epoch replaces it
	}
}

// assign gives mirrors to the lanes of their leaders at the source.
func (c *copier) assign(ctx context.Context, mirrors []*mirror) {
	if len(mirrors) == 0 {
		return
	}
	var names []string
	for _, m := range mirrors {
		names = append(names, c.sourceName(m.Topic))
	}
	slices.Sort(names)
	limited, cancel := context.WithTimeout(ctx, nodeTime)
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
	for _, l := range c.lanes {
		signal(l.wake)
	}
}

func (c *copier) assignOne(ctx context.Context, m *mirror, t *kmsg.MetadataResponseTopic) error {
	switch {
	case t == nil || t.ErrorCode == kafkaproto.ErrUnknownTopicOrPartition.Num:
		return stopped{fmt.Errorf("the source does not have the topic: %s keeps its records until it is deleted here", m.Topic)}
	case t.ErrorCode != 0:
		return c.refusal(t.ErrorCode, "Read", "--topic "+c.sourceName(m.Topic))
	case t.TopicID != m.sourceID:
		return errMadeAnew(m.Topic)
	case int(m.Partition) >= len(t.Partitions):
		return stopped{fmt.Errorf("the topic has only %d partitions at the source", len(t.Partitions))}
	}
	p := &t.Partitions[m.Partition]
	switch {
	case p.Leader < 0:
		return errors.New("the partition has no leader at the source")
	case p.LeaderEpoch >= int32(m.Epoch):
		return fmt.Errorf("its leader epoch is not above the source's yet, %d", p.LeaderEpoch)
	}
	if err := m.fromEnd(); err != nil {
		return err
	}
	l := c.lanes[p.Leader]
	if l == nil {
		l = newLane(c, p.Leader)
		c.lanes[p.Leader] = l
		c.all.Go(func() { l.run(ctx) })
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if m.sourceEpoch != p.LeaderEpoch || m.failures >= maxLeaseFailures { // each replica of the source compacts by itself
		m.lease = gapLease{}
	}
	m.sourceEpoch = p.LeaderEpoch
	if m.atGap {
		m.verifying = true
		c.all.Go(func() { c.verify(ctx, m, l.broker) })
		return nil
	}
	m.lane = l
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
		c.Logger.Warn("a mirror is not being copied", "link", c.opened.Name, "partition", m.String(), "error", err)
	}
	if c.Retrying != nil && err != nil && !errors.Is(err, errCut) && !errors.Is(err, errVerifying) && !errors.Is(err, context.Canceled) {
		c.Retrying("link_fetch", err, "link", c.opened.Name, "partition", m.String())
	}
	m.completeAt = m.complete()
	m.lane, m.err, m.caughtUp = nil, err, false
	m.retryAt = c.now().Add(min(leastPause<<min(m.failures, 10), mostPause))
	m.failures++
	signal(c.wake)
}

// complete returns the time up to which the mirror has what the source has committed. copier.mu is held.
func (m *mirror) complete() time.Time {
	if m.caughtUp && m.lane.askedAt.After(m.completeAt) {
		return m.lane.askedAt
	}
	return m.completeAt
}

// note keeps something that has happened to a log for describe.
func (c *copier) note(m *mirror, text string) {
	c.Logger.Warn("a mirror was cut", "link", c.opened.Name, "partition", m.String(), "why", text)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.events = append(c.events, fmt.Sprintf("%s %s: %s", c.now().UTC().Format(time.RFC3339), m, text))
	c.events = c.events[max(0, len(c.events)-mostLines):]
}

func (c *copier) maxFetchBytes() int32 {
	if c.Bandwidth > 0 {
		return int32(min(fetchBytes, c.Bandwidth/4))
	}
	return fetchBytes
}

// pace counts bytes that a fetch has brought, and returns how long the lane has to wait to keep the bandwidth.
func (c *copier) pace(bytes int, askedAt time.Time) time.Duration {
	c.bytes.Add(int64(bytes))
	if c.Bandwidth == 0 || bytes == 0 {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.nextFetch.Before(askedAt) {
		c.nextFetch = askedAt
	}
	c.nextFetch = c.nextFetch.Add(time.Duration(bytes) * time.Second / time.Duration(c.Bandwidth))
	return c.nextFetch.Sub(c.now())
}
