package classic

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/machine"
)

// Versions of the group metadata record. The key version identifies the record type.
const (
	KeyVersion   = 2
	valueVersion = 3 // the version that Kafka 4.4.0 writes
)

// Record returns the group metadata record for the current state.
func (g *membership) Record() machine.Record {
	return g.recordWith(func(mb *member) []byte { return mb.assignment })
}

// recordWith is like Record, but takes each member's assignment from a function.
func (g *membership) recordWith(assignment func(*member) []byte) machine.Record {
	v := kmsg.NewGroupMetadataValue()
	v.Version, v.ProtocolType, v.Generation, v.Protocol = valueVersion, g.protocolType, g.generation, g.protocol
	v.CurrentStateTimestamp = int64(g.stateTimestamp)
	if g.leader != "" {
		v.Leader = &g.leader
	}
	v.Members = make([]kmsg.GroupMetadataValueMember, len(g.order))
	for i, mb := range g.order {
		w := &v.Members[i]
		w.MemberID, w.InstanceID, w.ClientID, w.ClientHost = mb.id, mb.instance, mb.clientID, mb.clientHost
		w.RebalanceTimeoutMillis, w.SessionTimeoutMillis = millis(mb.rebalanceTimeout), millis(mb.sessionTimeout)
		w.Subscription, w.Assignment = mb.metadata(g.protocol), assignment(mb)
	}
	return machine.Record{Key: g.key(), Value: v.AppendTo(nil)}
}

// newRecord returns the record of a newly created group, which has no members.
func (g *membership) newRecord() machine.Record {
	v := kmsg.NewGroupMetadataValue()
	v.Version, v.CurrentStateTimestamp = valueVersion, int64(g.stateTimestamp)
	return machine.Record{Key: g.key(), Value: v.AppendTo(nil)}
}

func (g *membership) key() []byte {
	k := kmsg.GroupMetadataKey{Version: KeyVersion, Group: g.id}
	return k.AppendTo(make([]byte, 0, 4+len(g.id)))
}

func millis(d time.Duration) int32 { return int32(d.Milliseconds()) }
