package link

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/copying"
	"github.com/streambus/streambus/partition"
)

// copier replicates the mirror partitions of one link that this node leads, like Kafka's ReplicaFetcherManager. It
// assigns each to the fetcher for its leader at the source. After any error the fetcher releases the partition, and the
// copier refreshes the source's metadata and assigns it again.
//
// At any time a mirror is owned by one goroutine: that of the copier, of a fetcher, or of a verification.
type copier struct {
	*source
	wake    chan struct{}
	offsets atomic.Int64 // total offsets copied

	verifications chan struct{} // semaphore that limits concurrent verifications

	// Owned by the goroutine in run.
	led      copying.Follower[*mirror]
	fetchers map[fetcherKey]*fetcher
	all      sync.WaitGroup

	mu         sync.Mutex
	mirrors    map[kafkaproto.TopicPartition]*mirror
	events     []string
	confirmSeq int // incremented when a switchover requests confirmation; see fetcher.recompare
}

// mirror is the replication state of one mirror partition, for one leader epoch of this cluster.
type mirror struct {
	partition.Mirror
	topicPartition
	sourceID kafkaproto.TopicID

	// copier.mu guards these.
	fetcher         *fetcher // if nil and not verifying, the copier owns the mirror
	verifying       bool     // also while its records are saved
	err             error    // why the mirror is not being copied
	retryAt         time.Time
	failures        int
	assignedAt      int64             // fetcher.responses at that time
	copiedEnd       kafkaproto.Offset // from, for other goroutines
	sourceEnd       kafkaproto.Offset
	acknowledgedEnd kafkaproto.Offset               // of the forwarded writes that this node has seen acknowledged
	idleSince       time.Time                       // when sourceEnd was first seen
	grew            bool                            // sourceEnd has changed since it was first known
	completeAt      time.Time                       // the mirror has everything that the source had committed by then
	caughtUp        bool                            // if set, a fetch response that omits the mirror advances completeAt
	missing         string                          // see describeMissing
	orphanedAt      time.Time                       // when the source began to lack the topic; see saveOrphan
	ahead           map[kafkaproto.Offset]time.Time // see upstream.EndsBefore

	// Only the goroutine that owns the mirror accesses these.
	sourceEpoch  int32
	from         kafkaproto.Offset      // offset of the next record to append
	lastEpoch    kafkaproto.LeaderEpoch // leader epoch of the record before from
	sourceStart  kafkaproto.Offset
	inheritedEnd kafkaproto.Offset // the source's high watermark in the first response
	lease        gapLease
	overlap      overlap
	unverified   bool // the mirror needs verification before the next append
	verified     bool // the mirror has just passed verification, so the next comparison is skipped
	saved        savedTail
}

// setSourceEnd records the source's high watermark. The caller holds copier.mu.
func (m *mirror) setSourceEnd(end int64, now time.Time) {
	if kafkaproto.Offset(end) != m.sourceEnd {
		m.grew = m.sourceEnd != kafkaproto.NoOffset
		m.sourceEnd = kafkaproto.Offset(end)
		m.idleSince = now
	}
}

var (
	errNoResponseYet = errors.New("waiting for the first fetch response")
	errTruncated     = errors.New("log truncated; waiting for a new leader epoch")
)

func newCopier(s *source) *copier {
	return &copier{source: s, wake: make(chan struct{}, 1), verifications: make(chan struct{}, maxVerifications), fetchers: map[fetcherKey]*fetcher{}}
}

func (c *copier) run(ctx context.Context) {
	defer c.all.Wait()
	for next := copying.MaxBackoff; c.node().Wait(ctx, next, c.wake); {
		c.followImage()
		var due, truncated []*mirror
		due, truncated, next = c.dueMirrors()
		c.renewEpochs(ctx, truncated)
		c.assign(ctx, due)
	}
}

// followImage updates the set of mirrors from the current metadata image. It makes fetchers drop the partitions that
// this node no longer leads in the same epoch.
func (c *copier) followImage() {
	image := c.Quorum.Image()
	mirrors, ended := c.led.Follow(c.node(), image, func() []*controller.Topic {
		if l := image.Link(c.opened.Name); l == nil || l.State != controller.LinkFollowing {
			return nil
		}
		return mirrorsOf(image, c.opened.Name)
	}, func(m *mirror, t *controller.Topic, at topicPartition, led partition.Mirror) *mirror {
		if m != nil && m.Mirror == led {
			return m
		}
		return &mirror{Mirror: led, topicPartition: at, sourceID: t.Origin.SourceID, err: errNoResponseYet, sourceEnd: kafkaproto.NoOffset}
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range ended {
		if m.fetcher != nil {
			m.fetcher.leaving = append(m.fetcher.leaving, m)
		}
	}
	c.mirrors = mirrors
}

// dueMirrors returns the mirrors that need a fetcher, those that need a new leader epoch after a truncation, and the
// time until the next backoff expires.
func (c *copier) dueMirrors() (due, truncated []*mirror, next time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, next := c.now(), copying.MaxBackoff
	for _, m := range c.mirrors {
		switch {
		case m.fetcher != nil, m.verifying:
		case m.retryAt.After(now):
			next = min(next, max(m.retryAt.Sub(now), copying.MinBackoff))
		case errors.Is(m.err, errTruncated):
			truncated = append(truncated, m)
		default:
			due = append(due, m)
		}
	}
	return due, truncated, next
}

// renewEpochs requests new leader epochs for truncated mirrors. A truncated mirror must not append in its old epoch,
// because a follower's fetch that is still in flight may report the log end offset from before the truncation.
func (c *copier) renewEpochs(ctx context.Context, truncated []*mirror) {
	var topics []controller.MirrorTopic
	for _, m := range truncated {
		topics = append(topics, controller.MirrorTopic{Name: m.Topic, ID: m.P.ID().Topic, Origin: controller.Origin{Link: c.opened.Name}, Renew: []int32{m.Partition}})
	}
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	err := errors.Join(errTruncated, c.mirrorTopics(ctx, topics))
	for _, m := range truncated {
		c.retryLater(m, err) // followImage replaces m when the new epoch arrives
	}
}

// assign assigns each mirror to the fetcher for its leader at the source.
func (c *copier) assign(ctx context.Context, mirrors []*mirror) {
	if len(mirrors) == 0 {
		return
	}
	copying.Assign(ctx, c.metadata, mirrors, func(m *mirror) string { return c.sourceName(m.Topic) },
		func(m *mirror, t *kmsg.MetadataResponseTopic) error { return c.assignOne(ctx, m, t) }, c.retryLater)
	for _, f := range c.fetchers {
		copying.Signal(f.wake)
	}
}

// assignOne hands a mirror to its fetcher, or starts its verification if one was requested. t is the source's metadata
// for the topic. The mirror waits until its own leader epoch is above the source's: copied batches keep their epochs,
// and followers reject batches from an epoch later than their own.
func (c *copier) assignOne(ctx context.Context, m *mirror, t *kmsg.MetadataResponseTopic) error {
	if c.isOrphan(m, t) {
		return c.saveOrphan(ctx, m)
	}
	c.mu.Lock()
	m.orphanedAt = time.Time{}
	if errors.Is(m.err, errOrphanSaved) { // it must not be deleted after further appends
		m.err = errNoResponseYet
	}
	c.mu.Unlock()
	switch {
	case t == nil || t.ErrorCode == kafkaproto.ErrUnknownTopicOrPartition.Num:
		return copying.Stopped(fmt.Errorf("the source does not have the topic: %s keeps its records until `streambus link recopy %[1]s --force` deletes it", m.Topic))
	case t.ErrorCode != 0:
		return c.sourceError(t.ErrorCode, "Read", "--topic "+c.sourceName(m.Topic))
	case t.TopicID != m.sourceID:
		return errRecreated(m.Topic)
	case int(m.Partition) >= len(t.Partitions):
		return copying.Stopped(fmt.Errorf("the topic has only %d partitions at the source: add this one there to continue", len(t.Partitions)))
	}
	p := &t.Partitions[m.Partition]
	switch {
	case p.Leader < 0:
		return errors.New("the partition has no leader at the source")
	case p.LeaderEpoch >= int32(m.Epoch):
		return fmt.Errorf("waiting for a leader epoch above the source's (%d)", p.LeaderEpoch)
	}
	if err := m.resetToLogEnd(); err != nil {
		return err
	}
	newLeader := m.sourceEpoch != p.LeaderEpoch
	m.sourceEpoch = p.LeaderEpoch
	m.sourceStart = kafkaproto.NoOffset
	if newLeader { // each replica of the source compacts independently
		m.lease = gapLease{}
	}
	if m.verified && !newLeader {
		m.overlap = overlap{}
	} else if err := m.beginComparison(); err != nil {
		return err
	}
	m.verified = false
	key := fetcherKey{p.Leader, m.P.Diskless()}
	f := c.fetchers[key]
	if f == nil {
		f = newFetcher(c, p.Leader)
		c.fetchers[key] = f
		c.all.Go(func() { f.run(ctx) })
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if m.failures >= maxLeaseFailures {
		m.lease = gapLease{}
	}
	if m.unverified {
		m.verifying = true
		c.all.Go(func() { remote{c, m, f.broker}.runVerification(ctx) })
		return nil
	}
	m.fetcher = f
	m.assignedAt = f.responses
	m.copiedEnd = m.from
	f.joining = append(f.joining, m)
	return nil
}

// resetToLogEnd makes the next fetch start at the log end offset.
func (m *mirror) resetToLogEnd() error {
	ends, err := m.Ends()
	m.from, m.lastEpoch = ends.Next, ends.LastEpoch
	return err
}

// retryLater returns a mirror to the copier after an error. The copier assigns it again after a backoff.
func (c *copier) retryLater(m *mirror, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if copying.IsStopped(err) && !copying.IsStopped(m.err) {
		c.Logger.Warn("mirror stopped", "link", c.opened.Name, "partition", m.String(), "error", err)
	}
	if c.Retrying != nil && err != nil && !errors.Is(err, errTruncated) && !errors.Is(err, errVerifying) && !errors.Is(err, errComparing) &&
		!errors.Is(err, errOrphanSaving) && !errors.Is(err, errOrphanSaved) && !errors.Is(err, context.Canceled) {
		c.Retrying("link_fetch", err, "link", c.opened.Name, "partition", m.String())
	}
	m.completeAt = m.completeTime()
	m.fetcher, m.err, m.caughtUp = nil, err, false
	m.retryAt = c.now().Add(copying.Backoff(m.failures))
	m.failures++
	m.verified = false
	copying.Signal(c.wake)
}

// completeTime returns the time up to which the mirror has all records that the source committed. The caller holds
// copier.mu.
func (m *mirror) completeTime() time.Time {
	if m.caughtUp && m.fetcher.sentAt.After(m.completeAt) {
		return m.fetcher.sentAt
	}
	return m.completeAt
}

// recordTruncation logs a truncation, and keeps it as an event for `link describe`.
func (c *copier) recordTruncation(m *mirror, text string) {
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

// throttle accounts for the bytes of a fetch response, and returns how long the caller must wait.
func (c *copier) throttle(bytes int, sentAt time.Time) time.Duration {
	return c.traffic.Charge(bytes, c.Bandwidth, sentAt, c.now())
}
