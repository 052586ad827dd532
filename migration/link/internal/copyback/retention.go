package copyback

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
	"github.com/streambus/streambus/migration/link/internal/copying"
	"github.com/streambus/streambus/partition"
)

// runTombstoneReleases calls releaseTombstones as often as the cleaner looks for work. It runs on every broker, because followers compact
// independently of their leader.
func (c *Copier) runTombstoneReleases(ctx context.Context) {
	for env.Sleep(ctx, c.Node.Clock, max(time.Second, c.Node.Config.Duration("log.cleaner.backoff.ms"))) {
		err := c.releaseTombstones(ctx)
		if err != nil && ctx.Err() == nil {
			c.Retrying(err)
		}
	}
}

// releaseTombstones lets this broker's replicas expire the tombstones that the source has.
func (c *Copier) releaseTombstones(ctx context.Context) error {
	_, plan := c.followImage()
	if plan == nil {
		return nil
	}
	image := c.Node.Quorum.Image()
	var replicas []*partition.Partition
	var keys []string
	for _, t := range Topics(image) {
		if !strings.Contains(c.Node.TopicConfig(image, t.Name, "cleanup.policy"), "compact") {
			continue
		}
		target := plan.Target(image, t)
		for _, part := range t.Partitions {
			p, err := c.Node.Partitions.Partition(kafkaproto.TopicPartition{Topic: t.ID, Partition: part.ID})
			switch {
			case err != nil: // no local replica
			case target.State == Unknown:
				p.Holds.ReleaseTombstones(kafkaproto.Offset(plan.Boundary(t.ID, int32(part.ID)).First()))
			default:
				replicas = append(replicas, p)
				keys = append(keys, MarkKey(target.Producer, target.There, int32(part.ID)))
			}
		}
	}
	marks, err := ReadMarks(ctx, c.Marks, keys)
	if err != nil {
		return err
	}
	for i, p := range replicas {
		copied := plan.Boundary(p.ID().Topic, int32(p.ID().Partition)).First()
		if marks[i] != nil {
			copied = marks[i].ForTopic(p.ID().Topic).Next
		}
		p.Holds.ReleaseTombstones(kafkaproto.Offset(copied))
	}
	return nil
}

// The interval of watchRetention, and the timeout of its lookups.
const (
	retentionInterval = 5 * time.Second
	ageTimeout        = time.Minute
)

// watchRetention finds the partitions whose uncopied records have used up half of their retention, by time or by size.
func (c *Copier) watchRetention(ctx context.Context) {
	for env.Sleep(ctx, c.Node.Clock, retentionInterval) {
		partitions, _ := c.followImage()
		image := c.Node.Quorum.Image()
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
func (c *Copier) checkRetention(image *controller.Image, p *outgoing) (needsAge bool) {
	now, size := c.now(), p.P.Size()
	p.mu.Lock()
	defer p.mu.Unlock()
	behind := int64(p.ends.High) - p.next(p.ends.High)
	lags := p.knowsLag() && behind > 0 && now.Sub(p.lag.goalAt) >= CaughtUpLag
	if !lags || !strings.Contains(c.Node.TopicConfig(image, p.Topic, "cleanup.policy"), "delete") {
		p.expiring, p.ageCheckAt = false, time.Time{}
		return false
	}
	bytes := float64(size) / float64(max(1, p.ends.Next-p.ends.Local)) * float64(behind)
	if bytes > float64(copying.Limit(c.Node.TopicConfig(image, p.Topic, "retention.bytes")))/2 {
		p.expiring = true
		return false
	}
	retention := copying.Limit(c.Node.TopicConfig(image, p.Topic, "retention.ms"))
	if retention == math.MaxInt64 {
		p.expiring = false
		return false
	}
	// A lookup may read from disk, so it is repeated ten times before the warning is due.
	return p.expiring || p.ageCheckAt.IsZero() || now.Sub(p.ageCheckAt).Milliseconds() > retention/20
}

// checkAges looks up the first record of each partition that is younger than half of its retention. After an error the last result stays.
func (c *Copier) checkAges(ctx context.Context, image *controller.Image, list []*outgoing) {
	if len(list) == 0 {
		return
	}
	req := kmsg.NewPtrListOffsetsRequest()
	requested := map[topicPartition]*outgoing{}
	for _, topic := range byTopic(list) {
		t := kmsg.ListOffsetsRequestTopic{Topic: topic[0].Topic}
		timestamp := max(0, c.now().UnixMilli()-copying.Limit(c.Node.TopicConfig(image, t.Topic, "retention.ms"))/2)
		for _, p := range topic {
			requested[p.topicPartition] = p
			t.Partitions = append(t.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: p.Partition, CurrentLeaderEpoch: int32(p.Epoch), Timestamp: timestamp, UnknownTags: copying.Undelayed()})
		}
		req.Topics = append(req.Topics, t)
	}
	ctx, cancel := context.WithTimeout(ctx, ageTimeout)
	defer cancel()
	local := &Local{Dial: c.DialLocal}
	defer local.Close()
	resp, err := req.RequestWith(ctx, local)
	if err != nil {
		return
	}
	for _, t := range resp.Topics {
		for _, got := range t.Partitions {
			if p := requested[topicPartition{Topic: t.Topic, Partition: got.Partition}]; p != nil && got.ErrorCode == 0 {
				p.mu.Lock()
				p.expiring = got.Offset < 0 || got.Offset > p.next(p.ends.High)
				p.ageCheckAt = c.now()
				p.mu.Unlock()
			}
		}
	}
}
