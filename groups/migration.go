package groups

import (
	"errors"

	"github.com/streambus/streambus/groups/classic"
	"github.com/streambus/streambus/groups/consumer"
	"github.com/streambus/streambus/kafkaproto"
)

// Groups change their protocol while they have members, if group.consumer.migration.policy says so. Offsets stay as they are.

// upgrade makes a consumer group of a classic one with members, because one comes that speaks the consumer protocol. The others stay, with their partitions.
// Kafka: GroupMetadataManager.convertToConsumerGroup.
func (m *Machine) upgrade(g *group, in *consumer.Heartbeat) (*consumer.Group, error) {
	old := g.kind.(*classic.Group)
	refuse := func(why string) (*consumer.Group, error) {
		return nil, kafkaproto.ErrGroupIDNotFound.With("Cannot upgrade classic group %s to consumer group because %s.", g.id, why)
	}
	generation, members := old.Members()
	switch {
	case !m.consumer.Migration.Upgrade:
		return refuse("online upgrade is disabled")
	case old.ProtocolType() != "consumer":
		return refuse("the group does not use the consumer embedded protocol")
	case len(members) > m.consumer.MaxSize:
		return refuse("the group size exceeds the consumer group maximum size")
	}
	c := consumer.New(g.id, &m.consumer)
	if err := c.TakeOver(generation, members); errors.Is(err, consumer.ErrCustomAssignor) {
		return refuse(err.Error() + ". Please refer to the documentation or switch to a default assignor before re-attempting the upgrade")
	} else if err != nil {
		return refuse(err.Error())
	}
	if err := c.MayJoin(in); err != nil {
		return nil, err
	}
	if c.Size() > m.step.BatchBytes {
		return nil, kafkaproto.ErrUnknownServerError.With("the members of group %s do not fit into one batch of records", g.id)
	}
	old.HandOver(&m.step)
	c.WriteAll(&m.step)
	g.kind = c
	m.step.Note("classic group upgraded to a consumer group", "group", g.id, "members", len(members))
	return c, nil
}

// downgrade makes a classic group of a consumer group whose members all speak the classic protocol. It is called where one of the others may have left.
// Kafka: GroupMetadataManager.convertToClassicGroup.
func (m *Machine) downgrade(g *group) {
	if g == nil {
		return
	}
	c, ok := g.kind.(*consumer.Group)
	if !ok || !c.BecomesClassic() {
		return
	}
	generation, members, stale := c.HandOver(&m.step)
	k := classic.New(g.id, &m.o.Classic)
	g.kind = k
	k.TakeOver(&m.step, generation, members, stale)
	m.step.Note("consumer group downgraded to a classic group", "group", g.id, "members", len(members))
}
