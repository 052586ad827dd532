package lag

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/kafkaproto"
)

// observed is a group while it is being sampled.
type observed struct {
	*Group
	before   *Group // in the last sample, or nil
	overview *groups.GroupOverview
	readers  map[topicPartition]*diagnosis.Member
	assigned bool               // the readers are current members
	history  *diagnosis.History // nil if the group gets no new diagnosis
}

type topicPartition struct {
	topic string
	id    kafkaproto.PartitionID
}

// observe prepares the diagnosis of a sample's groups, as far as their partitions fit into the memory limit. Groups with members come first,
// and skipped counts those of them that do not fit.
func (s *Sampler) observe(image *controller.Image, all []observed, now time.Time) (skipped int) {
	histories := make(map[string]*diagnosis.History, len(all))
	remaining := s.o.MemoryBytes / diagnosis.BytesPerPartition
	for _, withMembers := range []bool{true, false} {
		for i := range all {
			g := &all[i]
			if (g.Members > 0) != withMembers {
				continue
			}
			history := s.histories[g.Name]
			if g.overview == nil {
				g.keepDiagnosis()
				histories[g.Name] = history
				continue
			}
			g.addReaders(image)
			size := g.countPartitions() + 2 // for the group itself
			if s.o.MemoryBytes > 0 && size > remaining {
				skipped += min(g.Members, 1)
				g.others = nil
				g.readers = nil
				g.Diagnosis = diagnosis.Unavailable("its coordinator has too many partitions to examine: raise node.memory.bytes")
				continue
			}
			remaining -= size
			if history == nil {
				history = s.memos.resume(g.Name, now)
			}
			g.history = history
			histories[g.Name] = history
		}
	}
	s.histories = histories
	return skipped
}

// keepDiagnosis is for a group whose coordinator does not respond. It accepts no commits either, so a warning remains true.
func (g *observed) keepDiagnosis() {
	g.Rebalances = g.before.Rebalances
	g.Diagnosis = g.before.Diagnosis
	if g.Diagnosis == nil || !g.Diagnosis.Warning {
		g.Diagnosis = coordinatorUnavailable
	}
}

var coordinatorUnavailable = diagnosis.Unavailable("its coordinator is loading or does not respond")

// addReaders finds the member of each partition, and adds the partitions that have no committed offset.
func (g *observed) addReaders(image *controller.Image) {
	m := &g.overview.Membership
	g.Rebalances = m.Epoch
	var members []diagnosis.Member
	members, g.assigned = m.Readers()
	others := map[string][]Partition{}
	add := func(a diagnosis.Assignment, reader *diagnosis.Member) {
		topic, ok := image.Topic(a.Topic)
		if !ok {
			return
		}
		committed := g.topic(a.Topic)
		for _, id := range a.Partitions {
			key := topicPartition{a.Topic, kafkaproto.PartitionID(id)}
			if _, seen := g.readers[key]; seen || id < 0 || int(id) >= len(topic.Partitions) {
				continue
			}
			if g.readers == nil {
				g.readers = map[topicPartition]*diagnosis.Member{}
			}
			g.readers[key] = reader
			if committed.partition(key.id) == nil {
				others[a.Topic] = append(others[a.Topic], Partition{ID: key.id, End: kafkaproto.NoOffset, Since: kafkaproto.NoTimestamp, uncommitted: true})
			}
		}
	}
	for i := range members {
		for _, a := range members[i].Assigned {
			add(a, &members[i])
		}
	}
	for _, a := range m.Shared {
		add(a, nil)
	}
	var uncommitted []Topic
	for _, name := range slices.Sorted(maps.Keys(others)) {
		slices.SortFunc(others[name], func(a, b Partition) int { return cmp.Compare(a.ID, b.ID) })
		g.others = append(g.others, Topic{Name: name, Partitions: others[name]})
		if g.Type != shareType && g.assigned && g.topic(name) == nil {
			topic, _ := image.Topic(name)
			uncommitted = append(uncommitted, Topic{Name: name, Uncommitted: len(topic.Partitions)})
		}
	}
	g.Topics = append(g.Topics, uncommitted...)
	slices.SortFunc(g.Topics, func(a, b Topic) int { return cmp.Compare(a.Name, b.Name) })
}

func (g *Group) countPartitions() (n int64) {
	for _, topics := range [][]Topic{g.Topics, g.others} {
		for i := range topics {
			n += int64(len(topics[i].Partitions))
		}
	}
	return n
}

// diagnose sets the group's diagnosis, after the leaders have responded.
func (g *observed) diagnose(image *controller.Image, now time.Time) {
	if g.history == nil {
		return
	}
	o := diagnosis.Observation{Membership: g.overview.Membership, Partitions: make([]diagnosis.Partition, 0, g.countPartitions())}
	if g.Type == shareType {
		backoff, _ := config.RedeliveryBackoff(image.Config(controller.GroupConfig, g.Name))
		o.Backoff = backoff > 0
	}
	subscribed := map[string]bool{}
	for i := range g.overview.Topics {
		subscribed[g.overview.Topics[i].Topic] = g.overview.Topics[i].Subscribed
	}
	for _, topics := range [][]Topic{g.Topics, g.others} {
		for i := range topics {
			for j := range topics[i].Partitions {
				p := g.observePartition(topics[i].Name, &topics[i].Partitions[j])
				p.Subscribed = subscribed[p.Topic] || (p.Member != nil && g.assigned)
				o.Partitions = append(o.Partitions, p)
			}
		}
	}
	slices.SortFunc(o.Partitions, func(a, b diagnosis.Partition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.ID, b.ID))
	})
	g.Diagnosis = g.history.Observe(now, &o)
}

func (g *observed) observePartition(topic string, p *Partition) diagnosis.Partition {
	o := diagnosis.Partition{
		Topic: topic, ID: int32(p.ID), Member: g.readers[topicPartition{topic, p.ID}], Committed: int64(p.Committed), CommitTime: int64(p.commitTime),
		Completed: int64(p.completed), End: int64(p.End), Single: !p.uncommitted && p.Records == 1, Log: p.log,
	}
	if p.uncommitted {
		o.Committed = -1
	}
	return o
}
