package consumer

import (
	"bytes"
	"slices"
	"strings"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/epochs"
	"github.com/streambus/streambus/groups/format"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Versions of the records' keys, which tell what a record is.
const (
	GroupKey             = 3 // the group's epoch; its tombstone deletes the group
	partitionMetadataKey = 4 // what Kafka wrote before 4.1; only deleted here
	subscriptionKey      = 5 // of a member
	targetKey            = 6 // the epoch of the target assignment
	targetMemberKey      = 7 // what a member is to have
	currentKey           = 8 // what a member has
	patternKey           = 16
)

// subscription is a member as it describes itself.
type subscription struct {
	instance         *string
	rack             *string
	clientID         string
	clientHost       string
	topics           []string // sorted
	pattern          string   // a regular expression for more topics; empty: none
	rebalanceTimeout int32    // in milliseconds
	assignor         *string
	classic          *classicMember // nil: it speaks the consumer protocol
}

// classicMember is what only members have that speak the classic protocol.
type classicMember struct {
	sessionTimeout int32 // in milliseconds
	protocols      []classicProtocol
}

type classicProtocol struct {
	name     string
	metadata []byte
}

func (x *subscription) fields(c *format.Coder) {
	c.NullableString(&x.instance)
	c.NullableString(&x.rack)
	c.String(&x.clientID)
	c.String(&x.clientHost)
	format.Array(c, &x.topics, (*format.Coder).String)
	pattern := &x.pattern // null is the same as empty
	if c.NullableString(&pattern); pattern != nil {
		x.pattern = *pattern
	}
	c.Int32(&x.rebalanceTimeout)
	c.NullableString(&x.assignor)
	c.Tags(format.Tag{Number: 0, Set: true, Fields: x.classicFields})
}

// classicFields are those of a classic member. For others the field says that there are none: its default is a classic member without anything.
func (x *subscription) classicFields(c *format.Coder) {
	exists := x.classic != nil
	if c.Exists(&exists); !exists {
		x.classic = nil
		return
	}
	if x.classic == nil {
		x.classic = &classicMember{}
	}
	c.Int32(&x.classic.sessionTimeout)
	format.Array(c, &x.classic.protocols, func(c *format.Coder, p *classicProtocol) {
		c.String(&p.name)
		c.Bytes(&p.metadata)
		c.Tags()
	})
	c.Tags()
}

// equal tells whether two records would be the same.
func (x *subscription) equal(y *subscription) bool {
	return same(x.instance, y.instance) && same(x.rack, y.rack) && x.clientID == y.clientID && x.clientHost == y.clientHost &&
		slices.Equal(x.topics, y.topics) && x.pattern == y.pattern && x.rebalanceTimeout == y.rebalanceTimeout && same(x.assignor, y.assignor) &&
		x.classic.equal(y.classic)
}

func (x *classicMember) equal(y *classicMember) bool {
	if x == nil || y == nil {
		return x == y
	}
	return x.sessionTimeout == y.sessionTimeout && slices.EqualFunc(x.protocols, y.protocols, func(p, q classicProtocol) bool {
		return p.name == q.name && bytes.Equal(p.metadata, q.metadata)
	})
}

func same(a, b *string) bool { return a == b || a != nil && b != nil && *a == *b }

func cloneString(s *string) *string {
	c := strings.Clone(*s)
	return &c
}

// current is what a member has now, and which step towards its target it has taken.
type current struct {
	epoch    int32
	previous int32 // the epoch before
	state    memberState
	assigned holding
	revoking holding // it has these, and was told to give them up
}

// memberState is the state of a member. Other numbers than these come from later versions of Kafka.
type memberState int8

const (
	stable     memberState = 0
	unrevoked  memberState = 1 // it has partitions to give up before it gets to the next epoch
	unreleased memberState = 2 // it waits for partitions that others still have
)

func (x *current) fields(c *format.Coder) {
	c.Int32(&x.epoch)
	c.Int32(&x.previous)
	c.Int8((*int8)(&x.state))
	x.assigned.fields(c, x.epoch)
	x.revoking.fields(c, x.epoch)
	c.Tags()
}

// holding are partitions that a member has, sorted like assign.Partitions, each with the epoch in which the member got it.
type holding []held

type held struct {
	topic      kafkaproto.TopicID
	partitions []int32
	epochs     []int32
}

// fields names the fields of a holding. Older records have no epochs: that of the member stands for them.
func (h *holding) fields(c *format.Coder, memberEpoch int32) {
	format.Array(c, (*[]held)(h), func(c *format.Coder, t *held) {
		c.ID((*[16]byte)(&t.topic))
		format.Array(c, &t.partitions, (*format.Coder).Int32)
		c.Tags(format.Tag{Number: 0, Set: true, Fields: func(c *format.Coder) { format.Array(c, &t.epochs, (*format.Coder).Int32) }})
		if len(t.epochs) != len(t.partitions) {
			t.epochs = make([]int32, len(t.partitions))
			for i := range t.epochs {
				t.epochs[i] = max(memberEpoch, 0)
			}
		}
	})
}

// matches are the topics that a regular expression stands for.
type matches struct {
	topics  []string // sorted
	version int64    // of the topics among which they were found
	at      int64    // when, in milliseconds
}

func (x *matches) fields(c *format.Coder) {
	format.Array(c, &x.topics, (*format.Coder).String)
	c.Int64(&x.version)
	c.Int64(&x.at)
	c.Tags()
}

// Owns tells whether a key's version is that of a record of consumer groups.
func Owns(version int16) bool {
	return version >= GroupKey && version <= currentKey || version == patternKey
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
		if x := (epochs.Epoch{Epoch: 1}); e.Read(x.Fields) {
			g.epoch, g.hash = x.Epoch, uint64(x.Number)
		}
	case partitionMetadataKey:
		g.hasPartitionMetadata = r.Value != nil
	case subscriptionKey:
		x := subscription{classic: &classicMember{}}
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
			x.assigned.sort()
			x.revoking.sort()
			g.setCurrent(strings.Clone(e.Name), &x, r.Value != nil)
		}
	case patternKey:
		var x matches
		if e.Read(x.fields) {
			g.setMatches(strings.Clone(e.Name), &x, r.Value != nil)
		}
	}
	return e.Err
}
