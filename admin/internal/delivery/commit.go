package delivery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/system/env"
)

// Positions returns where the partitions with something to confirm stand. Confirming them covers all that was polled so far.
func (c *Consumer) Positions() []Position {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.positions()
}

func (c *Consumer) positions() (positions []Position) {
	for _, p := range c.partitions {
		if p.positioned() && p.next > p.confirmed.offset {
			positions = append(positions, p.position(p.next))
		}
	}
	sortPositions(positions)
	return positions
}

// maxEarly limits the confirmations that wait for the first assignment.
const maxEarly = 10_000

// Confirm reports that the records before the positions are processed, so that they will be committed. It never moves an offset
// backwards, and has no effect on a partition that the consumer does not own. Before the first assignment, it waits for that.
func (c *Consumer) Confirm(positions ...Position) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, at := range positions {
		p := c.partitions[at.TopicPartition]
		if early := c.isMember() && c.member.id == "" || p != nil && !p.positioned(); early && at.origin == nil && len(c.member.early) < maxEarly {
			c.member.early[at.TopicPartition] = max(c.member.early[at.TopicPartition], at.Offset)
		}
		if p == nil || !p.positioned() || at.Offset <= p.confirmed.offset {
			continue
		}
		confirmed := checkpoint{at.Offset, -1, at.Metadata}
		if at.origin != nil {
			if at.origin.topicID != p.topicID || at.Offset > p.next { // from before the topic was recreated or truncated
				continue
			}
			confirmed.epoch = at.origin.epoch
		}
		c.setConfirmed(p, confirmed)
	}
}

// ConfirmSkip confirms the offsets of a skip, unless unconfirmed records precede them.
func (c *Consumer) ConfirmSkip(skip *Skip) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p := c.partitions[skip.TopicPartition]; p != nil && p.positioned() && p.unconfirmed.size == 0 && p.next > p.confirmed.offset {
		c.setConfirmed(p, checkpoint{offset: p.next, epoch: p.epoch})
	}
}

// ConfirmAll confirms all that was polled so far, and the positions of seeks.
func (c *Consumer) ConfirmAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.partitions {
		if p.positioned() && (p.next > p.confirmed.offset || p.sought) {
			p.sought = false
			c.setConfirmed(p, checkpoint{offset: p.next, epoch: p.epoch})
		}
	}
}

func (c *Consumer) setConfirmed(p *partition, confirmed checkpoint) {
	if p.confirmed.offset < p.barrier {
		c.member.progress++
	}
	p.confirmed = confirmed
	p.unconfirmed.removeBefore(confirmed.offset)
	if !c.o.ReadOnly {
		p.dirty = true
		c.commit.fire()
	}
	c.changed.broadcast()
}

// Commit stores the given offsets, which may be lower than the committed ones. It fails with a
// NotAssignedError if the consumer does not own a partition, or loses it first.
func (c *Consumer) Commit(ctx context.Context, positions ...Position) error {
	c.mu.Lock()
	for _, at := range positions {
		if _, err := c.awaitPositioned(ctx, at.TopicPartition); err != nil {
			c.mu.Unlock()
			return err
		}
	}
	for _, at := range positions {
		if p := c.partitions[at.TopicPartition]; p == nil || !p.positioned() { // lost during the wait for another
			c.mu.Unlock()
			return &NotAssignedError{at.TopicPartition}
		}
	}
	dirty := map[*partition]bool{}
	for _, at := range positions {
		p := c.partitions[at.TopicPartition]
		c.setConfirmed(p, checkpoint{at.Offset, -1, at.Metadata})
		dirty[p] = true
	}
	c.mu.Unlock()
	return c.flush(ctx, slices.Collect(maps.Keys(dirty)))
}

// Flush returns when all confirmed records are committed. It fails with a NotAssignedError if one's partition is lost first.
func (c *Consumer) Flush(ctx context.Context) error {
	c.mu.Lock()
	dirty := c.dirtyPartitions()
	c.mu.Unlock()
	return c.flush(ctx, dirty)
}

func (c *Consumer) dirtyPartitions() (dirty []*partition) {
	for _, p := range c.partitions {
		if p.dirty {
			dirty = append(dirty, p)
		}
	}
	return dirty
}

// flush commits partitions, and retries until ctx ends.
func (c *Consumer) flush(ctx context.Context, partitions []*partition) error {
	ctx, cancel := context.WithTimeout(ctx, c.o.Timeout)
	defer cancel()
	defer context.AfterFunc(c.ctx, cancel)()
	var rejected error
	for {
		retry, failed, err := c.commitOnce(ctx, partitions)
		rejected = cmp.Or(rejected, failed)
		if partitions = retry; len(retry) == 0 || !env.Sleep(ctx, env.System().Clock, retryBackoff) {
			if err = cmp.Or(rejected, err); err != nil {
				return fmt.Errorf("commit offsets of group %s: %w", c.o.Group, err)
			}
			return nil
		}
	}
}

// commitLoop commits confirmed records in the background.
func (c *Consumer) commitLoop() {
	interval := cmp.Or(c.o.CommitInterval, option[time.Duration](c.client, kgo.AutoCommitInterval))
	var last time.Time
	timer := time.NewTimer(interval)
	defer timer.Stop()
	for {
		select {
		case <-c.commit:
		case <-timer.C:
		case <-c.ctx.Done():
			return
		}
		c.mu.Lock()
		dirty := c.dirtyPartitions()
		urgent := slices.ContainsFunc(dirty, func(p *partition) bool { return p.state == needsStore })
		c.mu.Unlock()
		if wait := interval - time.Since(last); len(dirty) == 0 || wait > 0 && !urgent {
			if len(dirty) > 0 {
				timer.Reset(wait)
			}
			continue
		}
		last = time.Now()
		retry, rejected, _ := c.commitOnce(c.ctx, dirty)
		if isPermanent(rejected) { // events report lost partitions and recreated topics
			c.mu.Lock()
			c.fail(fmt.Errorf("commit offsets: %w", rejected))
			c.mu.Unlock()
		}
		if len(retry) > 0 && env.Sleep(c.ctx, env.System().Clock, retryBackoff) {
			c.commit.fire()
		}
	}
}

// pendingCommit is a partition's part of an OffsetCommit request.
type pendingCommit struct {
	TopicPartition
	checkpoint
	topicID   topicID
	lineage   lineage
	partition *partition // nil before the group is joined
	err       error
}

// commitOnce sends one request. It returns the partitions to retry with the reason, and the first failure that a retry does not change.
func (c *Consumer) commitOnce(ctx context.Context, partitions []*partition) (retry []*partition, rejected, reason error) {
	if !c.committing.LockContext(ctx) {
		return partitions, nil, ctx.Err()
	}
	defer c.committing.Unlock()
	var commits []*pendingCommit
	c.mu.Lock()
	member := c.identity() // with the lock, so that the ownership below is that of this generation
	c.checkMemberID(member.id)
	for _, p := range partitions {
		switch {
		case !p.dirty:
			rejected = cmp.Or(rejected, p.commitErr)
		case p.lost:
			rejected = cmp.Or[error](rejected, &NotAssignedError{p.TopicPartition})
		case c.isDeleted(p):
			rejected = cmp.Or(rejected, partitionError(p.TopicPartition, kerr.UnknownTopicOrPartition)) // retried if the topic returns
		default:
			commits = append(commits, &pendingCommit{TopicPartition: p.TopicPartition, checkpoint: p.confirmed, topicID: p.topicID, lineage: p.lineage, partition: p})
		}
	}
	c.mu.Unlock()
	if len(commits) == 0 {
		return nil, rejected, nil
	}
	c.commitAs(ctx, member, commits)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, commit := range commits {
		switch {
		case commit.err == nil:
		case isPermanent(commit.err) && !(c.isMember() && isRebalance(commit.err)):
			rejected = cmp.Or(rejected, c.rejectCommit(commit))
		default:
			retry = append(retry, commit.partition)
			reason = commit.err
			commit.partition.setErr(commit.err)
			if errors.Is(reason, kerr.UnknownMemberID) && !commit.partition.lost {
				c.loseAll()
			}
			c.lookUp.fire() // the topic may be gone
		}
	}
	c.applyCommitted(commits)
	return retry, rejected, reason
}

// isRebalance reports whether a member's request failed because it must join again.
func isRebalance(err error) bool {
	return errors.Is(err, kerr.RebalanceInProgress) || errors.Is(err, kerr.IllegalGeneration) || errors.Is(err, kerr.UnknownMemberID) ||
		errors.Is(err, kerr.StaleMemberEpoch) || errors.Is(err, kerr.FencedMemberEpoch)
}

// rejectCommit gives up a commit, and returns the error for the caller.
func (c *Consumer) rejectCommit(commit *pendingCommit) error {
	p := commit.partition
	p.dirty = p.confirmed != commit.checkpoint
	if p.state == needsStore && errors.Is(commit.err, kerr.UnknownMemberID) {
		// The group has members, so its offsets are theirs. A consumer outside the group may still read.
		p.state = fetchable
		c.announce([]*partition{p})
		c.fetch()
		return nil
	}
	if p.state == needsStore {
		p.state = needsCommitted
	}
	if !p.dirty {
		p.confirmed = checkpoint{offset: p.committed, epoch: -1} // so that the next confirmation tries again
		p.commitErr = partitionError(p.TopicPartition, commit.err)
	}
	return partitionError(p.TopicPartition, commit.err)
}

func (c *Consumer) applyCommitted(commits []*pendingCommit) {
	var stored []Position
	var positioned []*partition
	for _, commit := range commits {
		p := commit.partition
		if commit.err != nil {
			continue
		}
		p.committed = commit.offset
		p.newLineage = false
		p.commitErr = nil
		p.dirty = p.confirmed != commit.checkpoint
		if p.state == needsStore && c.isCurrent(p, p.version) {
			p.setErr(nil)
			c.begin(p, p.next, p.epoch)
			if p.state == needsValidation {
				c.lookUp.fire()
			}
			if p.positioned() { // unless a confirmation has arrived during this commit
				positioned = append(positioned, p)
			}
		} else if p.positioned() && !p.lost {
			stored = append(stored, p.position(commit.offset))
		}
	}
	c.notify(Committed, stored)
	if len(positioned) > 0 {
		c.announce(positioned)
		c.fetch()
	}
}

// commitAs sends commits and sets their results. kgo's own commit would wait for a running rebalance, and then use the new generation
// even if the member had been expelled in between.
func (c *Consumer) commitAs(ctx context.Context, member memberIdentity, commits []*pendingCommit) {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group = c.o.Group
	req.MemberID = member.id
	req.Generation = member.generation
	if member.instance != "" {
		req.InstanceID = &member.instance
	}
	req.Topics = commitTopics(commits)
	resp, err := req.RequestWith(ctx, c.client)
	setCommitResults(commits, resp, err)
}

func commitTopics(commits []*pendingCommit) (topics []kmsg.OffsetCommitRequestTopic) {
	index := map[string]int{}
	for _, commit := range commits {
		at, listed := index[commit.Topic]
		if !listed {
			at = len(topics)
			index[commit.Topic] = at
			topics = append(topics, kmsg.OffsetCommitRequestTopic{Topic: commit.Topic, TopicID: commit.topicID})
		}
		topics[at].Partitions = append(topics[at].Partitions, kmsg.OffsetCommitRequestTopicPartition{
			Partition: commit.Partition, Offset: commit.offset, LeaderEpoch: commit.epoch,
			Metadata: new(cmp.Or(commit.metadata, commit.lineage.metadata(commit.offset))),
		})
	}
	return topics
}

// commitByIDVersion is the first version of OffsetCommit with topic ids, which keep a deleted topic's offsets from its replacement.
const commitByIDVersion = 10

func setCommitResults(commits []*pendingCommit, resp *kmsg.OffsetCommitResponse, err error) {
	byID := err == nil && resp.Version >= commitByIDVersion
	index := make(map[responseKey]*pendingCommit, len(commits))
	for _, commit := range commits {
		commit.err = cmp.Or(err, errNoResult)
		index[keyOf(commit.Topic, commit.topicID, commit.Partition, byID)] = commit
	}
	if err != nil {
		return
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if commit := index[keyOf(t.Topic, t.TopicID, p.Partition, byID)]; commit != nil {
				commit.err = kerr.ErrorForCode(p.ErrorCode)
			}
		}
	}
}
