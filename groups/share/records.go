package share

import (
	"slices"
	"strings"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/epochs"
	"github.com/streambus/streambus/groups/format"
	"github.com/streambus/streambus/internal/machine"
)

// Key versions, which identify the record types. The comments name Kafka's records.
const (
	subscriptionKey = 10 // ShareGroupMemberMetadata
	GroupKey        = 11 // ShareGroupMetadata; its tombstone deletes the group
	targetKey       = 12 // ShareGroupTargetAssignmentMetadata
	targetMemberKey = 13 // ShareGroupTargetAssignmentMember
	currentKey      = 14 // ShareGroupCurrentMemberAssignment
	statesKey       = 15 // ShareGroupStatePartitionMetadata

)

// Owns reports whether a key version belongs to a share group record.
func Owns(version int16) bool { return version >= subscriptionKey && version <= statesKey }

// subscription is the metadata that a member reports about itself.
type subscription struct {
	rack       *string
	clientID   string
	clientHost string
	topics     []string // sorted
}

func (x *subscription) fields(c *format.Coder) {
	c.NullableString(&x.rack)
	c.String(&x.clientID)
	c.String(&x.clientHost)
	format.Array(c, &x.topics, (*format.Coder).String)
	c.Tags()
}

// equal reports whether two subscriptions would produce the same record.
func (x *subscription) equal(y *subscription) bool {
	sameRack := x.rack == y.rack || x.rack != nil && y.rack != nil && *x.rack == *y.rack
	return sameRack && x.clientID == y.clientID && x.clientHost == y.clientHost && slices.Equal(x.topics, y.topics)
}

// current is a member's current assignment.
type current struct {
	epoch    int32
	previous int32 // the previous member epoch
	state    int8  // always 0 (stable), because share groups have no revocation
	assigned assign.Partitions
}

func (x *current) fields(c *format.Coder) {
	c.Int32(&x.epoch)
	c.Int32(&x.previous)
	c.Int8(&x.state)
	epochs.PartitionFields(&x.assigned)(c)
}

// groupEpoch is the value of the group metadata record: the group epoch and the metadata hash.
type groupEpoch struct {
	epoch int32
	hash  int64
}

func (x *groupEpoch) fields(c *format.Coder) {
	c.Int32(&x.epoch)
	c.Int64(&x.hash)
	c.Tags()
}

// states tracks which partitions have state in a share coordinator.
type states struct {
	initializing topicList // initialization was requested, but has not succeeded yet
	ready        topicList // initialized, and therefore assignable
	deleting     topicList // topics whose state is being deleted, without partitions
}

func (x *states) fields(c *format.Coder) {
	for _, list := range []*topicList{&x.initializing, &x.ready} {
		format.Array(c, (*[]topicState)(list), func(c *format.Coder, t *topicState) {
			c.ID((*[16]byte)(&t.id))
			c.String(&t.name)
			format.Array(c, &t.partitions, (*format.Coder).Int32)
			c.Tags()
		})
	}
	format.Array(c, (*[]topicState)(&x.deleting), func(c *format.Coder, t *topicState) {
		c.ID((*[16]byte)(&t.id))
		c.String(&t.name)
		c.Tags()
	})
	c.Tags()
}

// replay decodes and applies a record. It tolerates any order of records, and missing ones, because the log may be
// partly compacted.
func (g *membership) replay(r machine.Record) error {
	e, err := epochs.Open(r)
	if err != nil {
		return err
	}
	switch e.Version {
	case GroupKey:
		if x := (groupEpoch{epoch: 1}); e.Read(x.fields) {
			g.epoch, g.hash = x.epoch, uint64(x.hash)
		}
	case subscriptionKey:
		var x subscription
		switch {
		case r.Value == nil:
			g.removeMember(e.Name)
		case e.Read(x.fields):
			slices.Sort(x.topics)
			g.setSubscription(strings.Clone(e.Name), &x)
		}
	case targetKey:
		if x := (epochs.Epoch{Epoch: epochs.None}); e.Read(x.Fields) {
			g.targetEpoch, g.targetAt = x.Epoch, x.Number
		}
	case targetMemberKey:
		var x assign.Partitions
		if e.Read(epochs.PartitionFields(&x)) {
			x.Sort()
			g.setTarget(strings.Clone(e.Name), x, r.Value != nil)
		}
	case currentKey:
		x := current{epoch: epochs.Left, previous: epochs.Left}
		if e.Read(x.fields) {
			x.assigned.Sort()
			g.setCurrent(strings.Clone(e.Name), &x, r.Value != nil)
		}
	case statesKey:
		var x states
		if e.Read(x.fields) {
			for _, list := range []topicList{x.initializing, x.ready, x.deleting} {
				list.sort()
			}
			g.states = x
		}
	}
	return e.Err
}
