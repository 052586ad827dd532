package streams

import (
	"maps"
	"slices"
	"strings"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/epochs"
	"github.com/streambus/streambus/groups/format"
	"github.com/streambus/streambus/internal/machine"
)

// Versions of the records' keys, which tell what a record is.
const (
	GroupKey        = 17 // the group's epoch; its tombstone deletes the group
	descriptionKey  = 19 // of a member
	targetKey       = 20 // the epoch of the target assignment
	targetMemberKey = 21 // what a member is to run
	currentKey      = 22 // what a member runs
	topologyKey     = 23
)

// Owns tells whether a key's version is that of a record of streams groups.
func Owns(version int16) bool {
	return version == GroupKey || version >= descriptionKey && version <= topologyKey
}

// groupEpoch is the group's own record.
type groupEpoch struct {
	epoch     int32  // rises with each change of members, topology, topics or configs
	hash      uint64 // of the topics that the topology needs
	validated int32  // epoch of the topology for which all topics are there; -1: they are not
	configs   []Pair // under which tasks were assigned, sorted
	// described and undescribed are epochs of topologies whose texts a plugin of Kafka's has, and did not take.
	described, undescribed int32
}

func newGroupEpoch(epoch int32) groupEpoch {
	return groupEpoch{epoch: epoch, validated: epochs.None, described: epochs.None, undescribed: epochs.None}
}

func (x *groupEpoch) fields(c *format.Coder) {
	hash := int64(x.hash)
	c.Int32(&x.epoch)
	c.Int64(&hash)
	x.hash = uint64(hash)
	epoch := func(number uint32, v *int32) format.Tag {
		return format.Tag{Number: number, Set: *v != epochs.None, Fields: func(c *format.Coder) { c.Int32(v) }}
	}
	c.Tags(epoch(0, &x.validated),
		format.Tag{Number: 1, Set: len(x.configs) > 0, Fields: func(c *format.Coder) { format.Array(c, &x.configs, pairFields) }},
		epoch(2, &x.described), epoch(3, &x.undescribed))
}

// description is a member as it describes itself.
type description struct {
	instance         *string
	rack             *string
	clientID         string
	clientHost       string
	rebalanceTimeout int32 // in milliseconds
	topologyEpoch    int32
	process          string
	endpoint         *Endpoint
	tags             []Pair // sorted
}

func (x *description) fields(c *format.Coder) {
	c.NullableString(&x.instance)
	c.NullableString(&x.rack)
	c.String(&x.clientID)
	c.String(&x.clientHost)
	c.Int32(&x.rebalanceTimeout)
	c.Int32(&x.topologyEpoch)
	c.String(&x.process)
	hasEndpoint := x.endpoint != nil
	if c.Present(&hasEndpoint); hasEndpoint {
		if x.endpoint == nil {
			x.endpoint = &Endpoint{}
		}
		port := int16(x.endpoint.Port)
		c.String(&x.endpoint.Host)
		c.Int16(&port)
		c.Tags()
		x.endpoint.Port = uint16(port)
	}
	format.Array(c, &x.tags, pairFields)
	c.Tags()
}

// equal tells whether two records would be the same.
func (x *description) equal(y *description) bool {
	return x.runsAs(y) && same(x.instance, y.instance) && x.clientID == y.clientID && x.clientHost == y.clientHost && x.rebalanceTimeout == y.rebalanceTimeout &&
		same(x.endpoint, y.endpoint)
}

// runsAs compares what the assignment of tasks may depend on.
func (x *description) runsAs(y *description) bool {
	return x.topologyEpoch == y.topologyEpoch && same(x.rack, y.rack) && slices.Equal(x.tags, y.tags) && x.process == y.process
}

func same[T comparable](a, b *T) bool { return a == b || a != nil && b != nil && *a == *b }

// current is what a member runs now, and which step towards its target it has taken.
type current struct {
	epoch    int32
	previous int32 // the epoch before
	state    memberState
	assigned Tasks
	revoking Tasks                 // it runs these, and was told to give them up
	since    map[assign.Task]int32 // in which epoch it got each of its active tasks
}

// memberState is the state of a member. Other numbers than these come from later versions of Kafka.
type memberState int8

const (
	stable     memberState = 0
	unrevoked  memberState = 1 // it has tasks to give up before it gets to the next epoch
	unreleased memberState = 2 // it waits for tasks that others still have
)

func (x *current) equal(y *current) bool {
	return x.epoch == y.epoch && x.previous == y.previous && x.state == y.state && x.assigned.equal(&y.assigned) && x.revoking.equal(&y.revoking) &&
		maps.Equal(x.since, y.since)
}

func (x *current) fields(c *format.Coder) {
	c.Int32(&x.epoch)
	c.Int32(&x.previous)
	c.Int8((*int8)(&x.state))
	if c.Reads() {
		x.since = map[assign.Task]int32{}
	}
	for _, ts := range []*Tasks{&x.assigned, &x.revoking} {
		x.activeFields(c, &ts.Active)
		taskFields(c, &ts.Standby)
		taskFields(c, &ts.Warmup)
	}
	c.Tags()
}

// subtopologyTasks are the tasks of one subtopology, as records have them.
type subtopologyTasks struct {
	subtopology string
	partitions  []int32
	epochs      []int32
}

func bySubtopology(ts assign.Tasks) (out []subtopologyTasks) {
	for _, t := range ts {
		if n := len(out); n == 0 || out[n-1].subtopology != t.Subtopology {
			out = append(out, subtopologyTasks{subtopology: t.Subtopology})
		}
		last := &out[len(out)-1]
		last.partitions = append(last.partitions, t.Partition)
	}
	return out
}

func taskFields(c *format.Coder, ts *assign.Tasks) {
	list := bySubtopology(*ts)
	format.Array(c, &list, func(c *format.Coder, x *subtopologyTasks) {
		c.String(&x.subtopology)
		format.Array(c, &x.partitions, (*format.Coder).Int32)
		c.Tags()
	})
	if c.Reads() {
		*ts = joined(list)
	}
}

func joined(list []subtopologyTasks) assign.Tasks {
	var ts []assign.Task
	for _, x := range list {
		for _, p := range x.partitions {
			ts = append(ts, assign.Task{Subtopology: x.subtopology, Partition: p})
		}
	}
	return assign.NewTasks(ts)
}

// activeFields is taskFields with the epochs in which the member got the tasks. Older records have none: that of the member stands for them.
func (x *current) activeFields(c *format.Coder, ts *assign.Tasks) {
	list := bySubtopology(*ts)
	for i := range list {
		for _, p := range list[i].partitions {
			list[i].epochs = append(list[i].epochs, x.since[assign.Task{Subtopology: list[i].subtopology, Partition: p}])
		}
	}
	format.Array(c, &list, func(c *format.Coder, t *subtopologyTasks) {
		c.String(&t.subtopology)
		format.Array(c, &t.partitions, (*format.Coder).Int32)
		c.Tags(format.Tag{Number: 0, Set: len(t.epochs) > 0, Fields: func(c *format.Coder) { format.Array(c, &t.epochs, (*format.Coder).Int32) }})
	})
	if !c.Reads() {
		return
	}
	*ts = joined(list)
	for _, t := range list {
		for i, p := range t.partitions {
			epoch := max(x.epoch, 0)
			if len(t.epochs) == len(t.partitions) {
				epoch = t.epochs[i]
			}
			x.since[assign.Task{Subtopology: t.subtopology, Partition: p}] = epoch
		}
	}
}

func (t *Tasks) fields(c *format.Coder) {
	taskFields(c, &t.Active)
	taskFields(c, &t.Standby)
	taskFields(c, &t.Warmup)
	c.Tags()
}

// replay reads a record and applies it. In whatever order they come, and whichever of them are missing, it is no error: the log may be in the
// middle of a compaction.
func (g *membership) replay(r machine.Record) error {
	e, err := epochs.Open(r)
	if err != nil {
		return err
	}
	switch e.Version {
	case GroupKey:
		if x := newGroupEpoch(0); e.Read(x.fields) {
			g.groupEpoch = x
		}
	case topologyKey:
		var x Topology
		switch {
		case r.Value == nil:
			g.setTopology(nil)
		case e.Read(x.fields):
			g.setTopology(&x)
		}
	case descriptionKey:
		var x description
		switch {
		case r.Value == nil:
			g.removeMember(e.Name)
		case e.Read(x.fields):
			g.setDescription(strings.Clone(e.Name), &x)
		}
	case targetKey:
		if x := (epochs.Epoch{Epoch: epochs.None}); e.Read(x.Fields) {
			g.targetEpoch, g.targetAt = x.Epoch, x.Number
		}
	case targetMemberKey:
		var x Tasks
		if e.Read(x.fields) {
			g.setTarget(strings.Clone(e.Name), x, r.Value != nil)
		}
	case currentKey:
		x := current{epoch: epochs.Left, previous: epochs.Left}
		if e.Read(x.fields) {
			g.setCurrent(strings.Clone(e.Name), &x, r.Value != nil)
		}
	}
	return e.Err
}
