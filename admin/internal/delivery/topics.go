package delivery

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/text/regex"
)

// topicState is what a Consumer remembers of a topic, also while it owns none of its partitions. Consumer.mu guards it.
type topicState struct {
	id topicID
	// formerID is its id before replacedAt. A lagging broker may report that for a moment. If it lasts, the other report was the outdated one.
	formerID   topicID
	replacedAt time.Time
	// watchedFrom is the first partition that was created while the consumer ran. Such a partition is read from its beginning, because
	// all of its records are new.
	watchedFrom  int32
	createdLater bool // it did not exist when the consumer started
	partitions   int32
	missingSince time.Time
	// interrupted has the positions in the former topic, until its replacement is reported. It is nil if there is nothing to report.
	interrupted map[int32]int64
}

// deletionGrace is how long a topic must be missing to count as deleted. A new one takes a moment to reach all brokers.
const deletionGrace = 2 * time.Second

// refreshTopics loads the leaders, and notices topics that were deleted, recreated or extended.
func (c *Consumer) refreshTopics(ctx context.Context) error {
	names := map[string]bool{}
	c.mu.Lock()
	for tp := range c.partitions {
		names[tp.Topic] = true
	}
	c.mu.Unlock()
	if !c.o.Regex {
		for _, name := range c.o.Topics {
			names[name] = true
		}
	}
	ctx, cancel := context.WithTimeout(ctx, c.o.Timeout)
	defer cancel()
	found, err := loadMetadata(ctx, c.client, slices.Collect(maps.Keys(names)), false)
	if err != nil {
		return err
	}
	var recreated []string
	extended := false
	c.mu.Lock()
	for name, m := range found {
		t := c.topics[name]
		if t == nil {
			t = &topicState{createdLater: c.o.Regex}
			c.topics[name] = t
		}
		before := *t
		if !c.applyTopic(name, t, m) {
			delete(found, name)
		}
		if t.formerID != before.formerID {
			recreated = append(recreated, name)
		}
		extended = extended || t.partitions > before.partitions && (before.partitions > 0 || !before.missingSince.IsZero())
	}
	for _, p := range c.partitions {
		if m, ok := found[p.Topic]; ok {
			c.applyLeader(p, m)
		}
	}
	c.mu.Unlock()
	if c.isMember() {
		c.resubscribe(recreated, extended)
	}
	return nil
}

// noteMatchingTopics records the topics that exist when a subscription by pattern begins. Start applies only to those.
func (c *Consumer) noteMatchingTopics(ctx context.Context) error {
	if c.o.Start == (Start{}) {
		return nil
	}
	pattern, err := regex.Names.Compile(strings.Join(c.o.Topics, "|"))
	if err != nil {
		return err
	}
	resp, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, c.client)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, t := range resp.Topics {
		if name := text(t.Topic); pattern.MatchString(name) {
			c.topics[name] = &topicState{}
		}
	}
	return nil
}

// applyTopic returns false if the metadata is outdated.
func (c *Consumer) applyTopic(name string, t *topicState, m topicMetadata) bool {
	if errors.Is(m.err, kerr.UnknownTopicOrPartition) {
		if t.missingSince.IsZero() {
			t.missingSince = time.Now()
		}
		t.createdLater = t.createdLater || t.partitions == 0
		// A member without an end waits for the topic, as Kafka's consumer does.
		if time.Since(t.missingSince) >= deletionGrace && (!c.isMember() || c.o.Ends != nil) {
			t.missingSince = time.Now()
			c.fail(fmt.Errorf("%s: the topic was deleted, or has never existed: %w", name, m.err))
		}
	} else if isPermanent(m.err) {
		c.fail(fmt.Errorf("%s: %w", name, m.err))
	}
	if m.err != nil {
		return true
	}
	count := int32(len(m.leaders))
	switch {
	case t.partitions == 0:
		if !t.createdLater {
			t.watchedFrom = count
		}
	case m.id == t.id:
		count = max(count, t.partitions)
	case m.id == t.formerID && time.Since(t.replacedAt) < deletionGrace:
		return false
	default:
		c.replaceTopic(name, t, count)
	}
	known := t.partitions
	t.id = m.id
	t.partitions = count
	if !t.missingSince.IsZero() {
		t.missingSince = time.Time{}
		c.commit.fire()
	}
	if !c.isMember() && c.o.Ends == nil && slices.Contains(c.o.Topics, name) {
		for tp := (TopicPartition{name, known}); tp.Partition < count; tp.Partition++ {
			if c.partitions[tp] == nil {
				c.add(tp)
			}
		}
	}
	return true
}

// replaceTopic ends the ownership of a deleted topic's partitions, and begins that of the new topic's.
func (c *Consumer) replaceTopic(name string, t *topicState, count int32) {
	*t = topicState{formerID: t.id, replacedAt: time.Now(), interrupted: map[int32]int64{}}
	for _, tp := range slices.Collect(maps.Keys(c.partitions)) {
		if tp.Topic != name {
			continue
		}
		old := c.partitions[tp]
		t.interrupted[tp.Partition] = old.next
		c.drop(old)
		if tp.Partition < count && !old.revoking {
			c.add(tp)
		}
	}
	if c.o.Ends != nil { // they were those of the deleted topic
		c.fail(fmt.Errorf("%s: the topic was deleted and recreated: %w", name, kerr.UnknownTopicID))
	}
}

func (c *Consumer) applyLeader(p *partition, m topicMetadata) {
	if m.err == nil && int(p.Partition) >= len(m.leaders) {
		m.err = kerr.UnknownTopicOrPartition
	}
	if m.err != nil {
		p.leader.id = -1
		p.setErr(m.err)
		return
	}
	current := m.leaders[p.Partition]
	if p.state == needsCommitted {
		p.topicID = m.id
	}
	if current.epoch != p.leader.epoch {
		p.replicaUntil = time.Time{}
		if p.state == fetchable && p.fetchEpoch >= 0 {
			p.state = needsValidation
		}
	}
	if p.leader = current; current.id < 0 {
		p.setErr(kerr.LeaderNotAvailable)
	}
}

// isDeleted reports whether a partition's topic no longer exists, so that its offsets cannot be committed.
func (c *Consumer) isDeleted(p *partition) bool {
	t := c.topics[p.Topic]
	return t != nil && !t.missingSince.IsZero() && time.Since(t.missingSince) >= deletionGrace
}
