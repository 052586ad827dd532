package share

import (
	"maps"
	"slices"
	"time"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/topics"
	"github.com/streambus/streambus/internal/backoff"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// A partition can be assigned once its share coordinator has stored the group's start offset. initialize sends requests for the
// uninitialized partitions of subscribed topics, and initialized records the responses. In-flight requests are not persisted: the next
// coordinator resends them, which is harmless for an unused partition.

const (
	// firstRetry is the pause after a first refusal. A share coordinator may just be about to load.
	firstRetry = 20 * time.Millisecond
	// longestWait is how long a member that joins waits for its first partitions.
	longestWait = 3 * time.Second
)

// initializing is what a group does until its partitions are ready.
type initializing struct {
	underWay topicList // share coordinators have been asked to begin with these
	retries  int       // how often some have refused in a row
	retryAt  time.Time // zero: none has refused
	waiting  []waitingMember
	wakeAt   time.Time // when the first of them waits no longer; zero: nobody waits
	// deletions counts the changes that delete something and are under way.
	deletions int
}

// waitingMember is a heartbeat that is not answered yet.
type waitingMember struct {
	ticket   machine.Ticket
	id       string
	had      assign.Partitions
	wantsAll bool // the answer has all of the member's partitions
	until    time.Time
}

// change is what some messages to share coordinators are for.
type change struct {
	missing  int // messages without an outcome
	outcomes []changed
	finish   func(*machine.Step, []changed)
}

// changed is a message with its outcome.
type changed struct {
	StateChange
	err error
}

// tell sends messages to share coordinators. finish is called when all have their outcome.
func (g *Group) tell(s *machine.Step, messages []StateChange, finish func(*machine.Step, []changed)) {
	if len(messages) == 0 {
		finish(s, nil)
		return
	}
	if messages[0].Delete {
		g.deletions++
	}
	c := &change{missing: len(messages), finish: finish}
	places := int32(0)
	if t, ok := g.cluster.Topics.Topic(kafkaproto.ShareGroupsTopic); ok {
		places = t.Partitions
	}
	for _, m := range messages {
		m.from, m.change = g, c
		key := kafkaproto.ShareKey(m.Group, m.Topic, m.Partition)
		s.Send(machine.Place{Topic: kafkaproto.ShareGroupsTopic, Partition: kafkaproto.CoordinatorPartition(key, places)}, m)
	}
}

// Returned is called with the outcome of the message. The group may have been deleted meanwhile: then it writes nothing, but whoever waits is answered.
func (m StateChange) Returned(s *machine.Step, err error) {
	c := m.change
	c.outcomes = append(c.outcomes, changed{m, err})
	if c.missing--; c.missing > 0 {
		return
	}
	if m.Delete {
		m.from.deletions--
	}
	c.finish(s, c.outcomes)
}

// toInitialize finds the topics with partitions that are neither ready nor under way.
func (g *Group) toInitialize() (out []topics.Topic) {
	for _, name := range slices.Sorted(maps.Keys(g.subscribers)) {
		t, ok := g.cluster.Topics.Topic(name)
		if ok && len(g.states.ready.of(t.ID))+len(g.underWay.of(t.ID)) < int(t.Partitions) {
			out = append(out, t)
		}
	}
	return out
}

// initialize has share coordinators told of partitions that no member can be given yet. Kafka: GroupMetadataManager.subscribedTopicsChangeMap.
func (g *Group) initialize(s *machine.Step) {
	if !g.retryAt.IsZero() || g.deletions > 0 || g.deleted {
		return // it is called again then
	}
	next := g.states
	var messages []StateChange
	for _, t := range g.toInitialize() {
		ready, underWay := g.states.ready.of(t.ID), g.underWay.of(t.ID)
		start := kafkaproto.NoOffset
		if len(ready) > 0 {
			start = 0 // the topic has grown: nobody has missed the first records of the new partition
		}
		var missing []int32
		for p := range t.Partitions {
			if !slices.Contains(ready, p) && !slices.Contains(underWay, p) {
				missing = append(missing, p)
				messages = append(messages, StateChange{Group: g.id, Topic: t.ID, Partition: p, StateEpoch: g.epoch, Start: start})
			}
		}
		next.initializing, next.deleting = next.initializing.with(t.ID, t.Name, missing...), next.deleting.without(t.ID)
		g.underWay = g.underWay.with(t.ID, t.Name, missing...)
	}
	if len(messages) == 0 {
		return
	}
	g.updateStates(s, next)
	g.tell(s, messages, g.initialized)
}

// updateStates writes the states if they have changed.
func (g *Group) updateStates(s *machine.Step, next states) {
	if !next.equal(&g.states) && !g.deleted {
		g.writeStates(s, next)
		g.settled = false
	}
}

// initialized takes note of partitions that are ready. Those of a topic become ready together, so that later ones are known to be new.
func (g *Group) initialized(s *machine.Step, outcomes []changed) {
	refused := map[kafkaproto.TopicID]error{}
	for _, o := range outcomes {
		if o.err != nil {
			refused[o.Topic] = o.err
		}
	}
	g.begun(s, outcomes, func(o *changed) bool { return refused[o.Topic] == nil })
	if len(refused) > 0 {
		g.retryLater(s, outcomes)
	} else {
		g.retries = 0
	}
	if len(refused) < len(outcomes) && !slices.ContainsFunc(g.waiting, func(w waitingMember) bool {
		mb := g.members[w.id]
		return mb != nil && g.awaitsFirstPartition(mb)
	}) {
		g.wakeWaiting(s, true)
	}
}

// begun ends what was under way. Some of the partitions are ready now. There may be many, so each topic is changed once.
func (g *Group) begun(s *machine.Step, outcomes []changed, isReady func(*changed) bool) {
	told, ready := map[kafkaproto.TopicID][]int32{}, map[kafkaproto.TopicID][]int32{}
	for i := range outcomes {
		o := &outcomes[i]
		told[o.Topic] = append(told[o.Topic], o.Partition)
		if isReady(o) {
			ready[o.Topic] = append(ready[o.Topic], o.Partition)
		}
	}
	for id, partitions := range told {
		g.underWay = g.underWay.without(id, partitions...)
	}
	next := g.states
	for id, partitions := range ready {
		next = next.withReady(id, partitions)
	}
	g.updateStates(s, next)
}

// withReady has partitions that were being initialized among those that are ready. Those that are not known any more were deleted meanwhile.
func (x states) withReady(id kafkaproto.TopicID, partitions []int32) states {
	i, ok := x.initializing.find(id)
	if !ok {
		return x
	}
	rest := x.initializing.without(id, partitions...)
	if ready := without(x.initializing[i].partitions, rest.of(id)); len(ready) > 0 {
		x.ready, x.initializing = x.ready.with(id, x.initializing[i].name, ready...), rest
	}
	return x
}

// retryLater asks again those who have refused.
func (g *Group) retryLater(s *machine.Step, outcomes []changed) {
	g.settled = false
	pause := max(backoff.Delay(firstRetry, g.cluster.InitializeRetry, g.retries), firstRetry)
	if g.retries++; pause >= time.Second {
		i := slices.IndexFunc(outcomes, func(o changed) bool { return o.err != nil })
		s.Note("cannot initialize share group partitions, retrying", "group", g.id, "reason", outcomes[i].err.Error(), "backoff", pause)
	}
	g.retryAt = s.Now.Add(pause)
	s.Timer(retryTimer+g.id, g.retryAt)
}

// timeout is how long a member that joins is to wait for its answer, because it could be given nothing yet, but soon. Else it would have nothing until its
// next heartbeat.
func (g *Group) timeout(s *machine.Step, mb *member) time.Duration {
	if g.awaitsFirstPartition(mb) {
		return longestWait
	}
	if g.targetEpoch < g.epoch {
		return g.assignmentPause(s.Now)
	}
	return 0
}

// awaitsFirstPartition tells whether all partitions that a member is subscribed to are being initialized.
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

// setWakeTimer has wakeWaiting called when the first waiting member has waited long enough.
func (g *Group) setWakeTimer(s *machine.Step) {
	at := time.Time{}
	for _, w := range g.waiting {
		if at.IsZero() || w.until.Before(at) {
			at = w.until
		}
	}
	if !at.Equal(g.wakeAt) {
		g.wakeAt = at
		s.Timer(waitTimer+g.id, at)
	}
}

// wakeWaiting answers the members that have waited for partitions: all, or those whose patience is at its end, and those that are members no more.
func (g *Group) wakeWaiting(s *machine.Step, all bool) {
	var due, rest []waitingMember
	for _, w := range g.waiting {
		if all || !s.Now.Before(w.until) || g.members[w.id] == nil {
			due = append(due, w)
		} else {
			rest = append(rest, w)
		}
	}
	g.waiting = rest
	g.setWakeTimer(s)
	if len(due) > 0 {
		g.raiseEpoch(s, g.targetEpoch >= g.epoch && g.hasUnassigned())
	}
	for _, w := range due {
		if mb := g.members[w.id]; mb != nil {
			g.answer(s, mb, w)
		} else {
			s.Answer(w.ticket, nil, g.unknown(w.id))
		}
	}
}

// hasUnassigned tells whether a partition that is ready has no member. Topics that were deleted don't count: a coordinator that was not there then still has
// them among those that are ready. Kafka: GroupMetadataManager.initializedAssignmentPending.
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

// TopicsDeleted forgets topics. Their share coordinators do so by themselves.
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
