package share

import (
	"slices"
	"strings"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/epochs"
	"github.com/streambus/streambus/groups/format"
	"github.com/streambus/streambus/internal/machine"
)

// Versions of the records' keys, which tell what a record is.
const (
	subscriptionKey = 10 // of a member
	GroupKey        = 11 // the group's epoch; its tombstone deletes the group
	targetKey       = 12 // the epoch of the target assignment
	targetMemberKey = 13 // what a member is to have
	currentKey      = 14 // what a member has
	statesKey       = 15 // which partitions have their state with a share coordinator

)

// Owns tells whether a key's version is that of a record of share groups.
func Owns(version int16) bool { return version >= subscriptionKey && version <= statesKey }

// subscription is a member as it describes itself.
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

// equal tells whether two records would be the same.
func (x *subscription) equal(y *subscription) bool {
	sameRack := x.rack == y.rack || x.rack != nil && y.rack != nil && *x.rack == *y.rack
	return sameRack && x.clientID == y.clientID && x.clientHost == y.clientHost && slices.Equal(x.topics, y.topics)
}

// current is what a member has now.
type current struct {
	epoch    int32
	previous int32 // the epoch before
	state    int8  // always 0: a member of a share group has no steps to take
	assigned assign.Partitions
}

func (x *current) fields(c *format.Coder) {
	c.Int32(&x.epoch)
	c.Int32(&x.previous)
	c.Int8(&x.state)
	epochs.PartitionFields(&x.assigned)(c)
}

// groupEpoch is the group's epoch with the hash of its topics.
type groupEpoch struct {
	epoch int32
	hash  int64
}

func (x *groupEpoch) fields(c *format.Coder) {
	c.Int32(&x.epoch)
	c.Int64(&x.hash)
	c.Tags()
}

// states says which partitions have their state with a share coordinator.
type states struct {
	initializing topicList // whose coordinators have been told where the group begins, and have not answered
	ready        topicList // which members may be given
	deleting     topicList // of which the state is being deleted; without partitions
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

// replay reads a record and applies it. In whatever order they come, and whichever of them are missing, it is no error: the log may be in the
// middle of a compaction.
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
