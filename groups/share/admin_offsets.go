package share

import (
	"slices"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// AlterOffsets has the group go on somewhere else. It may be a group that no record tells of yet. Kafka: GroupMetadataManager.alterShareGroupOffsets.
func (g *Group) AlterOffsets(s *machine.Step, t machine.Ticket, in *AlterOffsets) {
	if err := g.MayDelete(); err != nil {
		s.Answer(t, nil, err)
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
			g.underWay = g.underWay.with(topic.ID, topic.Name, known...)
		}
	}
	g.updateStates(s, next)
	g.tell(s, messages, func(s *machine.Step, outcomes []changed) {
		failed := map[StateChange]error{} // by topic and partition: a request may name a topic more than once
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
		g.begun(s, outcomes, func(o *changed) bool { return o.err == nil })
		s.Answer(t, out, nil)
		g.goOn(s)
	})
}

// Begins tells whether there is anything that a record has to tell of.
func (g *membership) Begins() bool { return len(g.members) > 0 || !g.states.equal(&states{}) }

// DeleteOffsets forgets where the group stands in topics. Kafka: GroupCoordinatorShard.initiateDeleteShareGroupOffsets.
func (g *Group) DeleteOffsets(s *machine.Step, t machine.Ticket, in *DeleteOffsets) {
	if err := g.MayDelete(); err != nil {
		s.Answer(t, nil, err)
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
		case len(partitions) == 0: // an earlier request has not come to its end
			partitions = allPartitions(topic.Partitions)
		}
		out[i].ID = topic.ID
		next.ready, next.deleting = next.ready.without(topic.ID, partitions...), next.deleting.with(topic.ID, topic.Name)
		messages = append(messages, g.deletionOf(topic.ID, partitions)...)
	}
	g.updateStates(s, next)
	g.tell(s, messages, func(s *machine.Step, outcomes []changed) {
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
		s.Answer(t, out, nil)
		g.goOn(s)
	})
}

// goOn is called when an admin's change is done: members may have joined meanwhile.
func (g *Group) goOn(s *machine.Step) {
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

// DeleteStates has all share coordinators forget the group, which has no members. then is called when they have, or with the reason of one that has not.
// Kafka: GroupMetadataManager.shareGroupBuildPartitionDeleteRequest.
func (g *Group) DeleteStates(s *machine.Step, then func(*machine.Step, error)) {
	var next states
	var messages []StateChange
	for _, t := range slices.Concat(g.states.ready, g.states.initializing) {
		next.deleting = next.deleting.with(t.id, t.name)
		messages = append(messages, g.deletionOf(t.id, t.partitions)...)
	}
	for _, t := range g.states.deleting { // by an earlier request that has not come to its end
		if topic, ok := g.cluster.Topics.TopicByID(t.id); ok {
			next.deleting = next.deleting.with(t.id, t.name)
			messages = append(messages, g.deletionOf(t.id, allPartitions(topic.Partitions))...)
		}
	}
	g.updateStates(s, next)
	g.tell(s, messages, func(s *machine.Step, outcomes []changed) {
		var err error
		for _, o := range outcomes {
			if o.err != nil {
				err = o.err
			}
		}
		then(s, err)
		g.goOn(s)
	})
}
