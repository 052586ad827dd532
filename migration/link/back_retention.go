package link

// What this cluster's cleanup means for records that the former source has not received yet.

import (
	"context"
	"math"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// runTombstoneReleases calls releaseTombstones as often as the cleaner looks for work. It runs on every broker, because followers compact
// independently of their leader.
func (c *backCopier) runTombstoneReleases(ctx context.Context) {
	for env.Sleep(ctx, c.Env.Clock, max(time.Second, c.Config.Duration("log.cleaner.backoff.ms"))) {
		err := c.releaseTombstones(ctx)
		if err != nil && ctx.Err() == nil && c.Retrying != nil {
			c.Retrying("link_back", err, "link", c.opened.Name)
		}
	}
}

// releaseTombstones lets this broker's replicas expire the tombstones that the source has.
func (c *backCopier) releaseTombstones(ctx context.Context) error {
	c.followImage()
	c.mu.Lock()
	stored := c.progress
	c.mu.Unlock()
	if stored.Switch == nil {
		return nil
	}
	image := c.Quorum.Image()
	var replicas []*partition.Partition
	var keys []string
	for _, t := range returningTopics(image) {
		if !strings.Contains(c.localConfig(image, t.Name, "cleanup.policy"), "compact") {
			continue
		}
		var target copyTarget
		if stored.Back != nil {
			target = stored.targetOf(image, t)
		}
		for _, part := range t.Partitions {
			p, err := c.Partitions.Partition(kafkaproto.TopicPartition{Topic: t.ID, Partition: part.ID})
			switch {
			case err != nil: // no local replica
			case target == copyTarget{}:
				p.ReleaseTombstones(kafkaproto.Offset(stored.Switch.sharedBoundary(t.ID, int32(part.ID)).first()))
			default:
				replicas = append(replicas, p)
				keys = append(keys, markKey(target.producer, target.there, int32(part.ID)))
			}
		}
	}
	marks, err := c.readMarks(ctx, keys)
	if err != nil {
		return err
	}
	for i, p := range replicas {
		copied := stored.Switch.sharedBoundary(p.ID().Topic, int32(p.ID().Partition)).first()
		if marks[i] != nil {
			copied = marks[i].forTopic(p.ID().Topic).Next
		}
		p.ReleaseTombstones(kafkaproto.Offset(copied))
	}
	return nil
}

// watchRetention finds the partitions whose uncopied records have used up half of their retention, by time or by size.
func (c *backCopier) watchRetention(ctx context.Context) {
	for env.Sleep(ctx, c.Env.Clock, metadataInterval) {
		partitions, _ := c.followImage()
		image := c.Quorum.Image()
		var byTime []*outgoing
		for _, p := range partitions {
			if c.checkRetention(image, p) {
				byTime = append(byTime, p)
			}
		}
		c.checkAges(ctx, image, byTime)
	}
}

// checkRetention updates p.expiring, or reports that the age of the records must be looked up for that.
func (c *backCopier) checkRetention(image *controller.Image, p *outgoing) (needsAge bool) {
	now, size := c.now(), p.P.Size()
	p.mu.Lock()
	defer p.mu.Unlock()
	behind := int64(p.ends.High) - p.next(p.ends.High)
	lags := p.knowsLag() && behind > 0 && now.Sub(p.lag.goalAt) >= caughtUpLag
	if !lags || !strings.Contains(c.localConfig(image, p.Topic, "cleanup.policy"), "delete") {
		p.expiring, p.ageCheckAt = false, time.Time{}
		return false
	}
	bytes := float64(size) / float64(max(1, p.ends.Next-p.ends.Local)) * float64(behind)
	if bytes > float64(limit(c.localConfig(image, p.Topic, "retention.bytes")))/2 {
		p.expiring = true
		return false
	}
	retention := limit(c.localConfig(image, p.Topic, "retention.ms"))
	if retention == math.MaxInt64 {
		p.expiring = false
		return false
	}
	// A lookup may read from disk, so it is repeated ten times before the warning is due.
	return p.expiring || p.ageCheckAt.IsZero() || now.Sub(p.ageCheckAt).Milliseconds() > retention/20
}

// checkAges looks up the first record of each partition that is younger than half of its retention. After an error the last result stays.
func (c *backCopier) checkAges(ctx context.Context, image *controller.Image, list []*outgoing) {
	if len(list) == 0 {
		return
	}
	req := kmsg.NewPtrListOffsetsRequest()
	requested := map[topicPartition]*outgoing{}
	for _, topic := range byTopic(list) {
		t := kmsg.ListOffsetsRequestTopic{Topic: topic[0].Topic}
		timestamp := max(0, c.now().UnixMilli()-limit(c.localConfig(image, t.Topic, "retention.ms"))/2)
		for _, p := range topic {
			requested[p.topicPartition] = p
			t.Partitions = append(t.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: p.Partition, CurrentLeaderEpoch: int32(p.Epoch), Timestamp: timestamp, UnknownTags: undelayed()})
		}
		req.Topics = append(req.Topics, t)
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	resp, err := req.RequestWith(ctx, localBroker{c.Service})
	if err != nil {
		return
	}
	for _, t := range resp.Topics {
		for _, got := range t.Partitions {
			if p := requested[topicPartition{t.Topic, got.Partition}]; p != nil && got.ErrorCode == 0 {
				p.mu.Lock()
				p.expiring = got.Offset < 0 || got.Offset > p.next(p.ends.High)
				p.ageCheckAt = c.now()
				p.mu.Unlock()
			}
		}
	}
}
