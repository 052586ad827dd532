package share

import (
	"maps"
	"slices"
	"time"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/topics"
	"github.com/streambus/streambus/internal/concurrency/backoff"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// A partition can be assigned once its share coordinator has stored the group's start offset. initialize sends requests
// for the uninitialized partitions of subscribed topics, and initialized handles the responses. In-flight requests are
// not persisted: the next coordinator resends them, which is harmless for an unused partition.

const (
	// initialBackoff is the delay before the first retry. It is short, because the share coordinator may be about to
	// finish loading.
	initialBackoff = 20 * time.Millisecond
	// maxJoinDelay limits how long a joining member waits for its first partitions to be initialized.
	maxJoinDelay = 3 * time.Second
)

// initializing is the in-memory state of a group's requests to share coordinators.
type initializing struct {
	inFlight topicList // partitions with an initialization request in flight
	retries  int       // consecutive failed attempts
	retryAt  time.Time // zero if no retry is scheduled
	waiting  []delayedHeartbeat
	wakeAt   time.Time // earliest deadline in waiting; zero if it is empty
	// deletions counts the deletions in flight.
	deletions int
}

// delayedHeartbeat is a heartbeat whose response has not been sent yet.
type delayedHeartbeat struct {
	requestID       machine.Ticket
	id              string
	previous        assign.Partitions
	wantsAssignment bool // include the assignment even if it is unchanged
	deadline        time.Time
}

// change tracks the messages that one operation has sent to share coordinators.
type change struct {
	pending  int // messages without an outcome
	outcomes []changeResult
	finish   func(*machine.Step, []changeResult)
}

// changeResult is a message with its outcome.
type changeResult struct {
	StateChange
	err error
}

// sendChanges sends messages to their share coordinators, and calls finish when all outcomes have arrived.
func (g *Group) sendChanges(s *machine.Step, messages []StateChange, finish func(*machine.Step, []changeResult)) {
	if len(messages) == 0 {
		finish(s, nil)
		return
	}
	if messages[0].Delete {
		g.deletions++
	}
	c := &change{pending: len(messages), finish: finish}
	numPartitions := int32(0)
	if t, ok := g.cluster.Topics.Topic(kafkaproto.ShareGroupsTopic); ok {
		numPartitions = t.Partitions
	}
	for _, m := range messages {
		m.from, m.change = g, c
		key := kafkaproto.ShareKey(m.Group, m.Topic, m.Partition)
		s.Send(machine.Place{Topic: kafkaproto.ShareGroupsTopic, Partition: kafkaproto.CoordinatorPartition(key, numPartitions)}, m)
	}
}

// Returned handles the outcome of the message. If the group has been deleted in the meantime, no records are written,
// but a waiting request is still completed.
func (m StateChange) Returned(s *machine.Step, err error) {
	c := m.change
	c.outcomes = append(c.outcomes, changeResult{m, err})
	if c.pending--; c.pending > 0 {
		return
	}
	if m.Delete {
		m.from.deletions--
	}
	c.finish(s, c.outcomes)
}

// toInitialize returns the subscribed topics with partitions that are neither initialized nor in flight.
func (g *Group) toInitialize() (out []topics.Topic) {
	for _, name := range slices.Sorted(maps.Keys(g.subscribers)) {
		t, ok := g.cluster.Topics.Topic(name)
		if ok && len(g.states.ready.of(t.ID))+len(g.inFlight.of(t.ID)) < int(t.Partitions) {
			out = append(out, t)
		}
	}
	return out
}

// initialize requests the initialization of all subscribed partitions that need it. Kafka:
// GroupMetadataManager.subscribedTopicsChangeMap.
func (g *Group) initialize(s *machine.Step) {
	if !g.retryAt.IsZero() || g.deletions > 0 || g.deleted {
		return // the retry timer or the end of the deletion calls it again
	}
	next := g.states
	var messages []StateChange
	for _, t := range g.toInitialize() {
		ready, inFlight := g.states.ready.of(t.ID), g.inFlight.of(t.ID)
		start := kafkaproto.NoOffset
		if len(ready) > 0 {
			start = 0 // partitions were added: start at 0, so that their first records are not skipped
		}
		var missing []int32
		for p := range t.Partitions {
			if !slices.Contains(ready, p) && !slices.Contains(inFlight, p) {
				missing = append(missing, p)
				messages = append(messages, StateChange{Group: g.id, Topic: t.ID, Partition: p, StateEpoch: g.epoch, Start: start})
			}
		}
		next.initializing, next.deleting = next.initializing.with(t.ID, t.Name, missing...), next.deleting.without(t.ID)
		g.inFlight = g.inFlight.with(t.ID, t.Name, missing...)
	}
	if len(messages) == 0 {
		return
	}
	g.updateStates(s, next)
	g.sendChanges(s, messages, g.initialized)
}

// updateStates writes next if it differs from the current states.
func (g *Group) updateStates(s *machine.Step, next states) {
	if !next.equal(&g.states) && !g.deleted {
		g.writeStates(s, next)
		g.settled = false
	}
}

// initialized handles the outcomes of initialize. A topic's partitions become ready all together or not at all, so that
// any partition that is initialized later is known to have been added to the topic.
func (g *Group) initialized(s *machine.Step, outcomes []changeResult) {
	failed := map[kafkaproto.TopicID]error{}
	for _, o := range outcomes {
		if o.err != nil {
			failed[o.Topic] = o.err
		}
	}
	g.finishInitialization(s, outcomes, func(o *changeResult) bool { return failed[o.Topic] == nil })
	if len(failed) > 0 {
		g.retryLater(s, outcomes)
	} else {
		g.retries = 0
	}
	if len(failed) < len(outcomes) && !slices.ContainsFunc(g.waiting, func(w delayedHeartbeat) bool {
		mb := g.members[w.id]
		return mb != nil && g.awaitsFirstPartition(mb)
	}) {
		g.wakeWaiting(s, true)
	}
}

// finishInitialization removes the partitions from inFlight, and marks those for which isReady returns true as ready.
// There may be many, so it updates each topic only once.
func (g *Group) finishInitialization(s *machine.Step, outcomes []changeResult, isReady func(*changeResult) bool) {
	requested, ready := map[kafkaproto.TopicID][]int32{}, map[kafkaproto.TopicID][]int32{}
	for i := range outcomes {
		o := &outcomes[i]
		requested[o.Topic] = append(requested[o.Topic], o.Partition)
		if isReady(o) {
			ready[o.Topic] = append(ready[o.Topic], o.Partition)
		}
	}
	for id, partitions := range requested {
		g.inFlight = g.inFlight.without(id, partitions...)
	}
	next := g.states
	for id, partitions := range ready {
		next = next.withReady(id, partitions)
	}
	g.updateStates(s, next)
}

// withReady moves partitions from initializing to ready. It skips those that are no longer initializing, because they
// were deleted in the meantime.
func (x states) withReady(id kafkaproto.TopicID, partitions []int32) states {
	i, ok := x.initializing.find(id)
	if !ok {
		return x
	}
	remaining := x.initializing.without(id, partitions...)
	if ready := without(x.initializing[i].partitions, remaining.of(id)); len(ready) > 0 {
		x.ready, x.initializing = x.ready.with(id, x.initializing[i].name, ready...), remaining
	}
	return x
}

// retryLater schedules a retry of the failed initializations, with exponential backoff.
func (g *Group) retryLater(s *machine.Step, outcomes []changeResult) {
	g.settled = false
	delay := max(backoff.Delay(initialBackoff, g.cluster.InitializeRetry, g.retries), initialBackoff)
	if g.retries++; delay >= time.Second {
		i := slices.IndexFunc(outcomes, func(o changeResult) bool { return o.err != nil })
		s.Note("cannot initialize share group partitions, retrying", "group", g.id, "reason", outcomes[i].err.Error(), "backoff", delay)
	}
	g.retryAt = s.Now.Add(delay)
	s.Timer(retryTimer+g.id, g.retryAt)
}

// joinDelay returns how long to delay the response to a joining member whose assignment would be empty now, but is
// expected soon. Without the delay, the member would be idle until its next heartbeat.
func (g *Group) joinDelay(s *machine.Step, mb *member) time.Duration {
	if g.awaitsFirstPartition(mb) {
		return maxJoinDelay
	}
	if g.targetEpoch < g.epoch {
		return g.assignmentPause(s.Now)
	}
	return 0
}

// awaitsFirstPartition reports whether the member's subscribed topics have partitions, but none of them is initialized
// yet.
func (g *Group) awaitsFirstPartition(mb *member) bool {
	soon := false
	for _, name := range mb.topics {
		t, ok := g.cluster.Topics.Topic(name)
		if !ok {
			continue
		}
		if len(g.states.ready.of(t.ID)) > 0 {
			return false
		}
		soon = soon || t.Partitions > 0
	}
	return soon
}

// setWakeTimer schedules wakeWaiting for the earliest deadline of a delayed heartbeat.
func (g *Group) setWakeTimer(s *machine.Step) {
	at := time.Time{}
	for _, w := range g.waiting {
		if at.IsZero() || w.deadline.Before(at) {
			at = w.deadline
		}
	}
	if !at.Equal(g.wakeAt) {
		g.wakeAt = at
		s.Timer(waitTimer+g.id, at)
	}
}

// wakeWaiting completes delayed heartbeats: all of them if all is set, and otherwise those whose deadline has passed or
// whose member was removed.
func (g *Group) wakeWaiting(s *machine.Step, all bool) {
	var due, remaining []delayedHeartbeat
	for _, w := range g.waiting {
		if all || !s.Now.Before(w.deadline) || g.members[w.id] == nil {
			due = append(due, w)
		} else {
			remaining = append(remaining, w)
		}
	}
	g.waiting = remaining
	g.setWakeTimer(s)
	if len(due) > 0 {
		g.maybeBumpEpoch(s, g.targetEpoch >= g.epoch && g.hasUnassigned())
	}
	for _, w := range due {
		if mb := g.members[w.id]; mb != nil {
			g.completeHeartbeat(s, mb, w)
		} else {
			s.Reply(w.requestID, nil, g.unknownMemberError(w.id))
		}
	}
}

// hasUnassigned reports whether an initialized partition of a subscribed topic is missing from the target assignment.
// It ignores deleted topics, which remain in ready if the coordinator was not loaded when they were deleted. Kafka:
// GroupMetadataManager.initializedAssignmentPending.
func (g *Group) hasUnassigned() bool {
	for _, t := range g.states.ready {
		if _, exists := g.cluster.Topics.TopicByID(t.id); !exists || g.subscribers[t.name] == 0 {
			continue
		}
		assigned := make(map[int32]struct{}, len(t.partitions))
		for _, mb := range g.order {
			for _, p := range mb.target.Of(t.id) {
				assigned[p] = struct{}{}
			}
		}
		if slices.ContainsFunc(t.partitions, func(p int32) bool { _, ok := assigned[p]; return !ok }) {
			return true
		}
	}
	return false
}

// TopicsDeleted removes deleted topics from the group's states. Share coordinators delete their state for those topics
// independently.
func (g *Group) TopicsDeleted(s *machine.Step, ids []kafkaproto.TopicID) {
	next := g.states
	for _, id := range ids {
		next.initializing = next.initializing.without(id, next.initializing.of(id)...)
		next.ready = next.ready.without(id, next.ready.of(id)...)
		next.deleting = next.deleting.without(id)
	}
	g.updateStates(s, next)
}

func (x *states) equal(y *states) bool {
	same := func(a, b topicList) bool {
		return slices.EqualFunc(a, b, func(a, b topicState) bool { return a.id == b.id && slices.Equal(a.partitions, b.partitions) })
	}
	return same(x.initializing, y.initializing) && same(x.ready, y.ready) && same(x.deleting, y.deleting)
}
