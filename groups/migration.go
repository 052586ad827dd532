package groups

import (
	"errors"

	"github.com/streambus/streambus/groups/classic"
	"github.com/streambus/streambus/groups/consumer"
	"github.com/streambus/streambus/kafkaproto"
)

// This file implements online migration (KIP-848): a group changes between the classic and consumer protocols while it
// has members, if group.consumer.migration.policy allows it. Committed offsets are not affected.

// upgrade converts a non-empty classic group to a consumer group when a member joins with the consumer protocol. The
// classic members stay in the group and keep their partitions. The conversion must fit into one batch, so that it is
// written atomically. Kafka: GroupMetadataManager.convertToConsumerGroup.
func (m *Machine) upgrade(g *group, in *consumer.Heartbeat) (*consumer.Group, error) {
	old := g.kind.(*classic.Group)
	reject := func(reason string) (*consumer.Group, error) {
		return nil, kafkaproto.ErrGroupIDNotFound.With("Cannot upgrade classic group %s to consumer group because %s.", g.id, reason)
	}
	generation, members := old.Members()
	switch {
	case !m.consumer.Migration.Upgrade:
		return reject("online upgrade is disabled")
	case old.ProtocolType() != "consumer":
		return reject("the group does not use the consumer embedded protocol")
	case len(members) > m.consumer.MaxSize:
		return reject("the group size exceeds the consumer group maximum size")
	}
	c := consumer.New(g.id, &m.consumer)
	if err := c.TakeOver(generation, members); errors.Is(err, consumer.ErrCustomAssignor) {
		return reject(err.Error() + ". Please refer to the documentation or switch to a default assignor before re-attempting the upgrade")
	} else if err != nil {
		return reject(err.Error())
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

// downgrade converts a consumer group to a classic group if all its members use the classic protocol. It is called
// after every event that may have removed the last member with the consumer protocol. Kafka:
// GroupMetadataManager.convertToClassicGroup.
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
