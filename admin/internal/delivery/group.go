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

// memberState is a Consumer's part in its group. Consumer.mu guards it.
type memberState struct {
	id       string                   // under which it got its partitions
	assigned map[TopicPartition]bool  // as the client sees it, which may have missed an expulsion
	expelled bool                     // it has lost partitions that the client may still list
	early    map[TopicPartition]int64 // confirmed before the partitions were positioned
	joined   bool                     // it has its assignment, and no rebalance is running
	closing  bool
	polled   bool // since the running revocation began
	away     bool // it has left until the next poll
	released bool // the running revocation need not wait
	progress int  // counts the confirmations of records that were delivered before the running revocation
	// rebalance makes the member join once more. A static member's return causes no rebalance by itself.
	rebalance bool
	forcing   bool // that join is running, and no records are delivered, so that the caller does not suspend it
	// revokedIn is the generation in which it has given up partitions, until the next one, which assigns them. Otherwise it is 0.
	revokedIn int32
	resumed   map[TopicPartition]Position // the previous Consumer's partitions, until they are positioned or lost
}

// rebalanceTimeout is the default of Kafka's max.poll.interval.ms.
const rebalanceTimeout = 5 * time.Minute

// groupOptions make the client a member that neither fetches nor commits by itself.
func (c *Consumer) groupOptions() []kgo.Opt {
	opts := []kgo.Opt{
		kgo.ConsumerGroup(c.o.Group),
		kgo.DisableAutoCommit(),
		kgo.RebalanceTimeout(rebalanceTimeout),
		kgo.AdjustFetchOffsetsFn(func(context.Context, map[string]map[int32]kgo.Offset) (map[string]map[int32]kgo.Offset, error) {
			return nil, nil
		}),
		kgo.OnPartitionsAssigned(c.onAssigned),
		kgo.OnPartitionsRevoked(c.onRevoked),
		kgo.OnPartitionsLost(c.onLost),
		kgo.WithHooks(groupErrorHook{c}),
	}
	if c.o.Regex {
		opts = append(opts, kgo.ConsumeRegex(), kgo.ConsumeTopics(c.o.Topics...))
	}
	return opts
}

// subscribe joins the group, after the steps that must precede that.
func (c *Consumer) subscribe(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.o.Timeout)
	defer cancel()
	if c.o.Regex {
		return c.noteMatchingTopics(ctx)
	}
	var err error
	if c.o.UntilEnd || c.instance != "" || c.o.Resume != nil { // a cursor describes the topics
		err = c.refreshTopics(ctx)
	}
	if err == nil && c.o.UntilEnd {
		err = c.findEnds(ctx)
	}
	if err == nil && c.o.Resume != nil {
		err = c.resume(ctx)
	}
	if err == nil {
		c.client.AddConsumeTopics(c.o.Topics...)
	}
	return err
}

type groupErrorHook struct{ c *Consumer }

// OnGroupManageError implements kgo.HookGroupManageError. kgo joins again after every error.
func (h groupErrorHook) OnGroupManageError(err error) {
	if isPermanent(err) && !isRebalance(err) {
		h.c.mu.Lock()
		defer h.c.mu.Unlock()
		if errors.Is(err, kerr.InconsistentGroupProtocol) {
			err = fmt.Errorf("choose an assignor that the group's other members support, such as range: %w", err)
		}
		h.c.fail(err)
		if errors.Is(err, kerr.FencedInstanceID) { // joining again could fence its successor
			h.c.stop()
		}
	}
}

func (c *Consumer) onAssigned(_ context.Context, client *kgo.Client, added map[string][]int32) {
	client.PollFetches(nil) //lint:ignore SA1012 a nil context polls without waiting; this drops the errors that the hook has reported
	id, generation := client.GroupMetadata()
	c.mu.Lock()
	c.checkMemberID(id)
	c.member.id = id
	gained := topicPartitions(added)
	for _, tp := range gained {
		c.member.assigned[tp] = true
	}
	if c.member.expelled {
		c.member.expelled = false
		gained = slices.Collect(maps.Keys(c.member.assigned))
	}
	for _, tp := range gained {
		if c.partitions[tp] == nil {
			c.add(tp)
		}
	}
	maps.DeleteFunc(c.member.early, func(tp TopicPartition, _ int64) bool { return c.partitions[tp] == nil })
	var lost []Position
	for tp, at := range c.member.resumed {
		if c.partitions[tp] == nil {
			delete(c.member.resumed, tp)
			lost = append(lost, Position{TopicPartition: tp, Offset: at.origin.committed})
		}
	}
	c.notify(Revoked, lost)
	if generation != c.member.revokedIn {
		c.member.revokedIn = 0
	}
	rebalance := c.member.rebalance || len(lost) > 0 // the group may wait for this member to confirm that it has given them up
	c.member.forcing = rebalance
	c.member.rebalance = false
	c.member.joined = !rebalance
	c.mu.Unlock()
	if rebalance {
		client.ForceRebalance()
	}
}

// onRevoked hands partitions over: it stops their delivery, waits for their confirmations, and commits. The group waits meanwhile.
func (c *Consumer) onRevoked(ctx context.Context, client *kgo.Client, revoked map[string][]int32) {
	id, generation := client.GroupMetadata()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.checkMemberID(id)
	c.member.joined = false
	c.member.released = false
	c.member.polled = false
	var partitions []*partition
	for _, tp := range topicPartitions(revoked) {
		delete(c.member.assigned, tp)
		if p := c.partitions[tp]; p != nil {
			partitions = append(partitions, p)
		}
	}
	if len(partitions) == 0 {
		return
	}
	c.member.revokedIn = generation
	var positions []Position
	for _, p := range c.partitions {
		p.barrier = p.next
	}
	for _, p := range partitions {
		p.revoking = true
		if p.positioned() {
			positions = append(positions, p.position(p.next))
		}
	}
	c.notify(Revoking, positions)
	timedOut := c.awaitConfirmations(ctx, partitions, option[time.Duration](client, kgo.RebalanceTimeout))
	c.mu.Unlock()
	c.commitBeforeHandover(ctx, partitions)
	c.mu.Lock()
	c.remove(partitions)
	if timedOut && c.o.LeaveIfStalled && !c.member.polled {
		c.stayAway(ctx)
	}
}

// stayAway leaves the group, and keeps the client from joining again until the next poll.
func (c *Consumer) stayAway(ctx context.Context) {
	c.loseAll()
	c.member.away = true
	c.mu.Unlock()
	_ = c.removeMember(ctx, c.client, c.identity()) // otherwise the rebalance timeout removes it
	c.mu.Lock()
	for c.member.away && c.changed.wait(ctx, &c.mu) == nil {
	}
}

// awaitConfirmations ends early when the application has stopped confirming, or confirms only records that it got later: it has then
// passed the remaining ones.
func (c *Consumer) awaitConfirmations(ctx context.Context, partitions []*partition, timeout time.Duration) (timedOut bool) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	stalled := time.AfterFunc(cmp.Or(c.o.ConfirmTimeout, timeout), cancel)
	defer stalled.Stop()
	unconfirmed := func(p *partition) bool { return (p.unconfirmed.size > 0 || p.sought) && !p.lost }
	for progress := c.member.progress; slices.ContainsFunc(partitions, unconfirmed) && !c.member.released && !c.member.closing; {
		if c.changed.wait(ctx, &c.mu) != nil {
			return true
		}
		if progress != c.member.progress {
			progress = c.member.progress
			stalled.Reset(cmp.Or(c.o.ConfirmTimeout, timeout))
		}
	}
	return false
}

// commitBeforeHandover gives up if the generation has ended, because only this callback's return lets the member join again. The next
// owner then reads some records a second time, as after a crash, and the Revoked event says from where.
func (c *Consumer) commitBeforeHandover(ctx context.Context, partitions []*partition) {
	ctx, cancel := context.WithTimeout(ctx, c.o.Timeout)
	defer cancel()
	for {
		retry, _, reason := c.commitOnce(ctx, partitions)
		if len(retry) == 0 || isRebalance(reason) || !env.Sleep(ctx, env.System().Clock, retryBackoff) {
			return
		}
	}
}

func (c *Consumer) onLost(context.Context, *kgo.Client, map[string][]int32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.member.assigned)
	c.loseAll()
}

// checkMemberID notices an expulsion. If only JoinGroup reports that, kgo joins under a new id as if it still had its partitions.
func (c *Consumer) checkMemberID(current string) {
	if current != c.member.id && len(c.partitions) > 0 {
		c.loseAll()
	}
}

// loseAll ends the ownership of all partitions without a commit, because other members may have had them since.
func (c *Consumer) loseAll() {
	c.member.joined = false
	c.member.expelled = true
	c.remove(slices.Collect(maps.Values(c.partitions)))
}

func topicPartitions(byTopic map[string][]int32) (list []TopicPartition) {
	for topic, numbers := range byTopic {
		for _, number := range numbers {
			list = append(list, TopicPartition{topic, number})
		}
	}
	return list
}

// remove ends the ownership of partitions.
func (c *Consumer) remove(partitions []*partition) {
	var positions []Position
	for _, p := range partitions {
		if p.positioned() && !p.lost {
			positions = append(positions, p.position(p.committed))
		}
		c.drop(p)
	}
	c.notify(Revoked, positions)
}

// Release lets the partitions of the last Revoking event move, although some of their records are not confirmed.
func (c *Consumer) Release() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.member.released = true
	c.changed.broadcast()
}

// resubscribe lets the client see changed topics now, so that the group assigns their partitions.
func (c *Consumer) resubscribe(recreated []string, extended bool) {
	if len(recreated) > 0 {
		c.client.PurgeTopicsFromClient(recreated...)
		if !c.o.Regex {
			c.client.AddConsumeTopics(recreated...)
		}
	}
	if len(recreated) > 0 || extended {
		c.client.ForceMetadataRefresh()
	}
}

// memberIdentity is what the coordinator checks in a member's requests.
type memberIdentity struct {
	id         string
	instance   string // empty unless it is static
	generation int32
}

func (c *Consumer) identity() (m memberIdentity) {
	if !c.isMember() {
		return memberIdentity{generation: -1}
	}
	m.id, m.generation = c.client.GroupMetadata()
	m.instance = c.instance
	return m
}

// leaveGrace is how long a member that leaves waits for its client to do so.
const leaveGrace = time.Second

// leave removes the member from its group. kgo first waits for a running JoinGroup request, which lasts as long as the slowest member's
// revocation. If the client closed meanwhile, the group would assign partitions to it until its session ended. Another client then
// sends the request, because this one would react by joining again.
func (c *Consumer) leave(ctx context.Context, removeStatic bool) error {
	m := c.identity()
	left := make(chan error, 1)
	go func() { left <- c.client.LeaveGroupContext(ctx) }()
	var err error
	select {
	case err = <-left:
	case <-time.After(leaveGrace):
		if other, failed := c.o.Connect(ctx); failed == nil {
			defer other.Close()
			m = c.identity()
			c.stop()
			<-left
			if m.instance != "" && !removeStatic {
				return nil
			}
			return c.removeMember(ctx, other, m)
		}
		err = <-left
	}
	if err == nil && removeStatic && m.instance != "" {
		return c.removeMember(ctx, c.client, m)
	}
	return unlessUnknownMember(err)
}

func unlessUnknownMember(err error) error {
	if errors.Is(err, kerr.UnknownMemberID) {
		return nil
	}
	return err
}

func (c *Consumer) removeMember(ctx context.Context, client *kgo.Client, m memberIdentity) error {
	if m.id == "" {
		return nil
	}
	req := kmsg.NewPtrLeaveGroupRequest()
	req.Group = c.o.Group
	req.MemberID = m.id
	req.Members = []kmsg.LeaveGroupRequestMember{{MemberID: m.id}}
	if m.instance != "" {
		req.Members[0].InstanceID = &m.instance
	}
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	return unlessUnknownMember(kerr.ErrorForCode(resp.ErrorCode))
}
