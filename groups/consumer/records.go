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

// Key versions, which identify the record types. The comments name Kafka's records.
const (
	GroupKey             = 3 // ConsumerGroupMetadata; its tombstone deletes the group
	partitionMetadataKey = 4 // ConsumerGroupPartitionMetadata, written before Kafka 4.1; only ever deleted
	subscriptionKey      = 5 // ConsumerGroupMemberMetadata
	targetKey            = 6 // ConsumerGroupTargetAssignmentMetadata
	targetMemberKey      = 7 // ConsumerGroupTargetAssignmentMember
	currentKey           = 8 // ConsumerGroupCurrentMemberAssignment
	patternKey           = 16
)

// subscription is the metadata that a member reports about itself.
type subscription struct {
	instance         *string
	rack             *string
	clientID         string
	clientHost       string
	topics           []string // sorted
	pattern          string   // regular expression for additional topics; empty if none
	rebalanceTimeout int32    // in milliseconds
	assignor         *string
	classic          *classicMember // nil if it uses the consumer protocol
}

// classicMember is the additional metadata of a member that uses the classic protocol.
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
	pattern := &x.pattern // null is equivalent to empty
	if c.NullableString(&pattern); pattern != nil {
		x.pattern = *pattern
	}
	c.Int32(&x.rebalanceTimeout)
	c.NullableString(&x.assignor)
	c.Tags(format.Tag{Number: 0, Set: true, Fields: x.classicFields})
}

// classicFields codes the tagged field ClassicMemberMetadata. Its default is an empty struct, not null, so members with
// the consumer protocol must write an explicit null.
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

// equal reports whether two subscriptions would produce the same record.
func (x *subscription) equal(y *subscription) bool {
	return equalPtr(x.instance, y.instance) && equalPtr(x.rack, y.rack) && x.clientID == y.clientID && x.clientHost == y.clientHost &&
		slices.Equal(x.topics, y.topics) && x.pattern == y.pattern && x.rebalanceTimeout == y.rebalanceTimeout && equalPtr(x.assignor, y.assignor) &&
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

func equalPtr(a, b *string) bool { return a == b || a != nil && b != nil && *a == *b }

func cloneString(s *string) *string {
	c := strings.Clone(*s)
	return &c
}

// current is a member's current assignment and reconciliation state.
type current struct {
	epoch    int32
	previous int32 // the previous member epoch
	state    memberState
	assigned assignment
	revoking assignment // pending revocation: still owned by the member
}

// memberState is a member's reconciliation state (see reconcile.go). Other values come from later Kafka versions.
type memberState int8

const (
	stable     memberState = 0
	unrevoked  memberState = 1 // it must revoke partitions before its epoch advances
	unreleased memberState = 2 // it waits for other members to release partitions
)

func (x *current) fields(c *format.Coder) {
	c.Int32(&x.epoch)
	c.Int32(&x.previous)
	c.Int8((*int8)(&x.state))
	x.assigned.fields(c, x.epoch)
	x.revoking.fields(c, x.epoch)
	c.Tags()
}

// assignment is a set of partitions, sorted like assign.Partitions, each with the epoch in which it was assigned to the
// member.
type assignment []topicAssignment

type topicAssignment struct {
	topic      kafkaproto.TopicID
	partitions []int32
	epochs     []int32
}

// fields codes an assignment. Older records have no assignment epochs, so the member epoch is used instead.
func (h *assignment) fields(c *format.Coder, memberEpoch int32) {
	format.Array(c, (*[]topicAssignment)(h), func(c *format.Coder, t *topicAssignment) {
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

// matches is the set of topics to which a regular expression resolved. Kafka: ConsumerGroupRegularExpression.
type matches struct {
	topics  []string // sorted
	version int64    // version of the topic metadata that was searched
	at      int64    // time of the search, in Unix milliseconds
}

func (x *matches) fields(c *format.Coder) {
	format.Array(c, &x.topics, (*format.Coder).String)
	c.Int64(&x.version)
	c.Int64(&x.at)
	c.Tags()
}

// Owns reports whether a key version belongs to a consumer group record.
func Owns(version int16) bool {
	return version >= GroupKey && version <= currentKey || version == patternKey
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
