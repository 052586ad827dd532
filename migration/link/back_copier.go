package link

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/concurrency/ratelimit"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// backCopier is the copier for the other direction. It copies the partitions that this node leads to the former source. It loads their
// marks, and assigns each that has work to the sender for its leader there. After any error the sender releases the partition, and the
// copier assigns it again after a backoff.
type backCopier struct {
	*source
	wake        chan struct{}
	bytes       atomic.Int64 // total bytes sent
	senderCount atomic.Int64
	throttledAt atomic.Pointer[time.Time] // when the source last throttled a request

	// Owned by the goroutine in run.
	senders     map[int32]*sender
	sendersCtx  context.Context
	stopSenders context.CancelFunc
	all         sync.WaitGroup

	mu         sync.Mutex
	image      *controller.Image
	link       *controller.Link // from which progress is decoded
	progress   progress
	copying    bool
	partitions map[kafkaproto.TopicPartition]*outgoing // replaced, never changed
	limiter    ratelimit.Limiter                       // enforces Bandwidth

	// readers has the groups' sorted offsets. It is nil until they are known.
	readers atomic.Pointer[map[topicPartition][]int64]
}

// backInterval is how often an idle sender looks for new records.
const backInterval = 250 * time.Millisecond

func newBackCopier(s *source) *backCopier {
	return &backCopier{source: s, wake: make(chan struct{}, 1)}
}

func (c *backCopier) run(ctx context.Context) {
	defer c.all.Wait()
	for next := backInterval; c.wait(ctx, next, c.wake); {
		partitions, copying := c.followImage()
		if !copying {
			c.endSenders()
			next = time.Hour // new metadata wakes the copier
			continue
		}
		next = 2 * backInterval
		due := c.due(partitions)
		c.load(ctx, slices.DeleteFunc(slices.Clone(due), func(p *outgoing) bool { return p.loaded }))
		c.assign(ctx, slices.DeleteFunc(due, func(p *outgoing) bool { return !p.needsSender() }))
	}
}

// endSenders also cancels their requests, which a throttled connection may delay until the source's configs are restored.
func (c *backCopier) endSenders() {
	if c.senders != nil {
		c.stopSenders()
		c.senders = nil
	}
}

// followImage returns the partitions to copy, as of the current metadata image. Any goroutine may call it.
func (c *backCopier) followImage() (_ map[kafkaproto.TopicPartition]*outgoing, copying bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	image := c.Quorum.Image()
	if image == c.image {
		return c.partitions, c.copying
	}
	c.image = image
	if l := image.SwitchedLink(); l != c.link {
		c.link = l
		c.progress = progress{}
		if l != nil {
			c.progress = storedOf(l).Progress
		}
	}
	c.copying = c.progress.Switch != nil && c.progress.Back.copiesIn(image)
	partitions := map[kafkaproto.TopicPartition]*outgoing{}
	if c.copying {
		allOpen := c.forEachLedPartition(returningTopics(image), func(t *controller.Topic, at topicPartition, led partition.Mirror) {
			p := c.partitions[led.P.ID()]
			if target := c.progress.targetOf(image, t); p == nil || p.Mirror != led || p.copyTarget != target {
				p = c.progress.newOutgoing(t, at, led, target)
			}
			partitions[led.P.ID()] = p
		})
		if !allOpen {
			c.image = nil // a log may open later without new metadata
		}
	} else {
		c.readers.Store(nil)
	}
	for id, p := range c.partitions {
		if partitions[id] != p {
			p.replaced.Store(true)
		}
	}
	c.partitions = partitions
	return partitions, c.copying
}

// due updates the lag of all partitions. It returns those that the copier owns, that wait for no backoff, and that have work or lack their mark.
func (c *backCopier) due(partitions map[kafkaproto.TopicPartition]*outgoing) (list []*outgoing) {
	now := c.now()
	for _, p := range partitions {
		p.mu.Lock()
		p.observe(now)
		if !p.assigned && !p.retryAt.After(now) && (!p.loaded || p.hasWork()) {
			list = append(list, p)
		}
		p.mu.Unlock()
	}
	return list
}

var errNotPrepared = errors.New("the topic is not prepared at the source: see the link's problems")

// load reads the marks of partitions.
func (c *backCopier) load(ctx context.Context, partitions []*outgoing) {
	var keys []storedMark
	var known []*outgoing
	for _, p := range partitions {
		if p.copyTarget == (copyTarget{}) {
			c.release(p, errNotPrepared)
		} else {
			known = append(known, p)
			keys = append(keys, storedMark{Key: p.key()})
		}
	}
	stored, loadErr := c.exchangeMarks(ctx, keys)
	for i, p := range known {
		err := loadErr
		if err == nil {
			err = p.load(stored[i])
		}
		if err != nil {
			c.release(p, err)
		}
	}
}

// assign looks up the partitions' leaders at the source, and hands each to the sender for its leader.
func (c *backCopier) assign(ctx context.Context, partitions []*outgoing) {
	byTopic := map[string][]*outgoing{}
	for _, p := range partitions {
		if p.ready {
			byTopic[p.Topic] = append(byTopic[p.Topic], p)
		} else {
			c.release(p, errNotPrepared)
		}
	}
	if len(byTopic) == 0 {
		return
	}
	limited, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	resp, metadataErr := c.metadata(limited, slices.Collect(maps.Keys(byTopic)))
	topics := map[string]*kmsg.MetadataResponseTopic{}
	for i := 0; metadataErr == nil && i < len(resp.Topics); i++ {
		t := &resp.Topics[i]
		slices.SortFunc(t.Partitions, func(a, b kmsg.MetadataResponseTopicPartition) int { return int(a.Partition) - int(b.Partition) })
		topics[textOf(t.Topic)] = t
	}
	for name, list := range byTopic {
		for _, p := range list {
			err := metadataErr
			if err == nil {
				err = c.assignOne(ctx, p, topics[name])
			}
			if err != nil {
				c.release(p, err)
			}
		}
	}
	for _, s := range c.senders {
		signal(s.wake)
	}
}

func (c *backCopier) assignOne(ctx context.Context, p *outgoing, t *kmsg.MetadataResponseTopic) error {
	switch {
	case t != nil && t.ErrorCode != 0 && t.ErrorCode != kafkaproto.ErrUnknownTopicOrPartition.Num:
		return c.sourceError(t.ErrorCode, "Write", "--topic "+p.Topic)
	case t == nil || t.TopicID != p.there || int(p.Partition) >= len(t.Partitions):
		return errNotPrepared
	case t.Partitions[p.Partition].Leader < 0:
		return errors.New("the partition has no leader at the source")
	}
	if c.senders == nil {
		c.senders = map[int32]*sender{}
		c.sendersCtx, c.stopSenders = context.WithCancel(ctx)
	}
	leader := t.Partitions[p.Partition].Leader
	s := c.senders[leader]
	if s == nil {
		s = newSender(c, leader)
		c.senders[leader] = s
		c.senderCount.Store(int64(len(c.senders)))
		ctx := c.sendersCtx
		c.all.Go(func() { s.run(ctx) })
	}
	p.mu.Lock()
	p.assigned = true
	p.mu.Unlock()
	s.add(p)
	return nil
}

// release returns a partition to the copier after an error.
func (c *backCopier) release(p *outgoing, err error) {
	began := p.fail(err, c.now())
	switch {
	case p.replaced.Load() || errors.Is(err, context.Canceled) || errors.Is(err, errNotPrepared):
	case isStopped(err) && began:
		c.Logger.Warn("the copy to the link's source stopped", "link", c.opened.Name, "partition", p.String(), "error", err)
	case c.Retrying != nil:
		c.Retrying("link_back", err, "link", c.opened.Name, "partition", p.String())
	}
}

// throttle accounts for sent bytes, and returns how long the sender must wait to stay within the link's bandwidth. That does not apply
// while writes are rejected.
func (c *backCopier) throttle(bytes int, sentAt time.Time) time.Duration {
	c.bytes.Add(int64(bytes))
	if c.Bandwidth == 0 || bytes == 0 || c.Quorum.Image().GoingBack() {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.limiter.Take(sentAt, int64(bytes), c.Bandwidth, 0)
	return c.limiter.Debt(c.now())
}

// addReport adds the partitions to the node's report, if the link copies them.
func (c *backCopier) addReport(out *report) {
	partitions, _ := c.followImage()
	now := c.now()
	var expiring []string
	for _, p := range partitions {
		status, ok := p.report(now)
		if ok {
			out.Partitions = append(out.Partitions, status)
		}
		if status.Expiring {
			expiring = append(expiring, p.Topic)
		}
	}
	if len(expiring) > 0 {
		out.Problems = append(out.Problems, fmt.Sprintf("retention will delete records that the source lacks, in %s: raise it, or remove the cause of the lag", listOf(expiring)))
	}
	if at := c.throttledAt.Load(); at != nil && now.Sub(*at) < throttlePeriod {
		out.Throttled = true
	}
}
