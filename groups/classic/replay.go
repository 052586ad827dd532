package classic

import (
	"bytes"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Replay applies a group metadata record. live is true if a step of this machine has just produced the record, and
// false while the log is being loaded. Replay does not retain the record's memory.
func (g *Group) Replay(offset int64, r machine.Record, live bool) error {
	v := kmsg.NewGroupMetadataValue()
	if err := v.UnsafeReadFrom(r.Value); err != nil {
		return fmt.Errorf("groups: value of record %d: %w", offset, err)
	}
	if live && len(g.members) > 0 {
		g.confirm(&v)
	} else {
		g.load(&v)
	}
	return nil
}

// confirm replays a record that this group has just produced. Its assignments take effect, which completes the sync
// phase. A record without members is from newRecord, and changes nothing.
func (g *membership) confirm(v *kmsg.GroupMetadataValue) {
	if len(v.Members) == 0 {
		return
	}
	for i := range v.Members {
		w := &v.Members[i]
		if mb := g.members[w.MemberID]; mb != nil && !bytes.Equal(mb.assignment, w.Assignment) {
			mb.assignment = bytes.Clone(w.Assignment)
		}
	}
	if g.state == completingRebalance {
		g.previous, g.state = completingRebalance, stable
	}
}

// load replaces the membership with that of a record. It does not affect pending members.
func (g *membership) load(v *kmsg.GroupMetadataValue) {
	g.members, g.order, g.static, g.supported = nil, nil, nil, nil
	g.generation, g.stateTimestamp = v.Generation, kafkaproto.Timestamp(v.CurrentStateTimestamp)
	g.protocolType, g.protocol, g.leader = strings.Clone(v.ProtocolType), cloneString(v.Protocol), ""
	g.previous, g.state = empty, empty
	for i := range v.Members {
		if mb := loadMember(&v.Members[i], v); g.members[mb.id] == nil {
			g.add(mb)
			g.state = stable
		}
	}
	if v.Leader != nil && g.members[*v.Leader] != nil {
		g.leader = strings.Clone(*v.Leader)
	}
	g.readSubscriptions()
}

func loadMember(w *kmsg.GroupMetadataValueMember, v *kmsg.GroupMetadataValue) *member {
	mb := &member{
		id: strings.Clone(w.MemberID), instance: cloneString(w.InstanceID), clientID: strings.Clone(w.ClientID),
		clientHost: strings.Clone(w.ClientHost), sessionTimeout: time.Duration(w.SessionTimeoutMillis) * time.Millisecond,
		rebalanceTimeout: time.Duration(w.RebalanceTimeoutMillis) * time.Millisecond,
		protocolType:     strings.Clone(v.ProtocolType), assignment: bytes.Clone(w.Assignment),
	}
	if w.RebalanceTimeoutMillis == -1 {
		mb.rebalanceTimeout = mb.sessionTimeout
	}
	if v.Protocol != nil {
		mb.protocols = []Protocol{{Name: strings.Clone(*v.Protocol), Metadata: bytes.Clone(w.Subscription)}}
	}
	return mb
}
