package streams

import (
	"slices"

	"github.com/streambus/streambus/groups/assign"
)

// endpoints returns the Interactive Queries endpoint of each member, with the input partitions of its tasks. Kafka:
// EndpointToPartitionsManager.
func (g *Group) endpoints() []EndpointPartitions {
	out := []EndpointPartitions{}
	for _, mb := range g.order {
		if mb.endpoint != nil {
			copies := assign.NewTasks(slices.Concat(mb.assigned.Standby, mb.assigned.Warmup))
			out = append(out, EndpointPartitions{Endpoint: *mb.endpoint, Active: g.inputsOf(mb.assigned.Active), Standby: g.inputsOf(copies)})
		}
	}
	return out
}

// inputsOf returns the partitions that the tasks read.
func (g *Group) inputsOf(tasks assign.Tasks) []TopicPartitions {
	out := []TopicPartitions{}
	for _, of := range bySubtopology(tasks) {
		for _, name := range g.topology.inputsOf(of.subtopology) {
			t, _ := g.cluster.Topics.Topic(name)
			partitions := slices.DeleteFunc(slices.Clone(of.partitions), func(p int32) bool { return p >= t.Partitions })
			if len(partitions) > 0 {
				out = append(out, TopicPartitions{name, partitions})
			}
		}
	}
	return out
}

// inputsOf returns the topics that a subtopology reads, sorted and without duplicates.
func (t *Topology) inputsOf(subtopology string) (names []string) {
	for i := range t.Subtopologies {
		if t.Subtopologies[i].ID == subtopology {
			names = t.Subtopologies[i].inputs()
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
