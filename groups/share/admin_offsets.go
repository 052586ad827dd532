package share

import (
	"slices"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// AlterOffsets resets the start offsets of an empty group by initializing its share partitions again. The group may be
// new, and have no records yet. Kafka: GroupMetadataManager.alterShareGroupOffsets.
func (g *Group) AlterOffsets(s *machine.Step, t machine.Ticket, in *AlterOffsets) {
	if err := g.MayDelete(); err != nil {
		s.Reply(t, nil, err)
		return
	}
	out := make([]AlteredTopic, len(in.Topics))
	next := g.states
	var messages []StateChange
	for i, from := range in.Topics {
		topic, exists := g.cluster.Topics.Topic(from.Name)
		out[i] = AlteredTopic{Name: from.Name, ID: topic.ID, Partitions: make([]AlteredPartition, len(from.Partitions))}
		var known []int32
		for j, p := range from.Partitions {
			out[i].Partitions[j].Partition = p.Partition
			if !exists || p.Partition < 0 || p.Partition >= topic.Partitions {
				out[i].Partitions[j].Err = kafkaproto.ErrUnknownTopicOrPartition
				continue
			}
			known = append(known, p.Partition)
			messages = append(messages, StateChange{Group: g.id, Topic: topic.ID, Partition: p.Partition, StateEpoch: g.epoch, Start: p.Start})
		}
		if len(known) > 0 {
			next.initializing, next.deleting = next.initializing.with(topic.ID, topic.Name, known...), next.deleting.without(topic.ID)
			g.inFlight = g.inFlight.with(topic.ID, topic.Name, known...)
		}
	}
	g.updateStates(s, next)
	g.sendChanges(s, messages, func(s *machine.Step, outcomes []changeResult) {
		failed := map[StateChange]error{} // keyed by topic and partition, as a request may repeat a topic
		for _, o := range outcomes {
			if o.err != nil {
				failed[StateChange{Topic: o.Topic, Partition: o.Partition}] = o.err
			}
		}
		for _, topic := range out {
			for i, p := range topic.Partitions {
				if err := failed[StateChange{Topic: topic.ID, Partition: p.Partition}]; err != nil {
					topic.Partitions[i].Err = err
				}
			}
		}
		g.finishInitialization(s, outcomes, func(o *changeResult) bool { return o.err == nil })
		s.Reply(t, out, nil)
		g.resumeInitialization(s)
	})
}

// HasHadMembers reports whether a member has ever joined. Nothing else raises the first group epoch.
func (g *Group) HasHadMembers() bool { return g.epoch > 1 }

// Begins reports whether a new group has any state to persist, so that the machine must keep it.
func (g *membership) Begins() bool { return len(g.members) > 0 || !g.states.equal(&states{}) }

// DeleteOffsets deletes an empty group's share partition state for the given topics. Kafka:
// GroupCoordinatorShard.initiateDeleteShareGroupOffsets.
func (g *Group) DeleteOffsets(s *machine.Step, t machine.Ticket, in *DeleteOffsets) {
	if err := g.MayDelete(); err != nil {
		s.Reply(t, nil, err)
		return
	}
	out := make([]DeletedTopic, len(in.Topics))
	next := g.states
	var messages []StateChange
	for i, name := range in.Topics {
		topic, exists := g.cluster.Topics.Topic(name)
		out[i].Name = name
		_, deleting := g.states.deleting.find(topic.ID)
		partitions := g.states.ready.of(topic.ID)
		switch {
		case !exists:
			out[i].Err = kafkaproto.ErrUnknownTopicOrPartition
			continue
		case len(partitions) == 0 && !deleting:
			out[i].Err = kafkaproto.ErrUnknownTopicOrPartition.With("There is no offset information to delete.")
			continue
		case len(partitions) == 0: // an earlier deletion did not complete
			partitions = allPartitions(topic.Partitions)
		}
		out[i].ID = topic.ID
		next.ready, next.deleting = next.ready.without(topic.ID, partitions...), next.deleting.with(topic.ID, topic.Name)
		messages = append(messages, g.deletionOf(topic.ID, partitions)...)
	}
	g.updateStates(s, next)
	g.sendChanges(s, messages, func(s *machine.Step, outcomes []changeResult) {
		for _, o := range outcomes {
			if i := slices.IndexFunc(out, func(t DeletedTopic) bool { return t.ID == o.Topic }); o.err != nil {
				out[i].Err = o.err
			}
		}
		next := g.states
		for _, topic := range out {
			if topic.Err == nil {
				next.deleting = next.deleting.without(topic.ID)
			}
		}
		g.updateStates(s, next)
		s.Reply(t, out, nil)
		g.resumeInitialization(s)
	})
}

// resumeInitialization is called when an administrative change completes, because members may have joined in the
// meantime.
func (g *Group) resumeInitialization(s *machine.Step) {
	if len(g.members) > 0 {
		g.initialize(s)
	}
}

func (g *Group) deletionOf(topic kafkaproto.TopicID, partitions []int32) []StateChange {
	out := make([]StateChange, len(partitions))
	for i, p := range partitions {
		out[i] = StateChange{Group: g.id, Topic: topic, Partition: p, Delete: true}
	}
	return out
}

func allPartitions(n int32) []int32 {
	out := make([]int32, n)
	for i := range out {
		out[i] = int32(i)
	}
	return out
}

// DeleteStates deletes the state of all share partitions of an empty group. It calls then when all share coordinators
// have responded, with one of their errors if any failed. Kafka:
// GroupMetadataManager.shareGroupBuildPartitionDeleteRequest.
func (g *Group) DeleteStates(s *machine.Step, then func(*machine.Step, error)) {
	var next states
	var messages []StateChange
	for _, t := range slices.Concat(g.states.ready, g.states.initializing) {
		next.deleting = next.deleting.with(t.id, t.name)
		messages = append(messages, g.deletionOf(t.id, t.partitions)...)
	}
	for _, t := range g.states.deleting { // left by an earlier deletion that did not complete
		if topic, ok := g.cluster.Topics.TopicByID(t.id); ok {
			next.deleting = next.deleting.with(t.id, t.name)
			messages = append(messages, g.deletionOf(t.id, allPartitions(topic.Partitions))...)
		}
	}
	g.updateStates(s, next)
	g.sendChanges(s, messages, func(s *machine.Step, outcomes []changeResult) {
		var err error
		for _, o := range outcomes {
			if o.err != nil {
				err = o.err
			}
		}
		then(s, err)
		g.resumeInitialization(s)
	})
}
