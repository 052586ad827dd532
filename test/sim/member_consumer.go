package sim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/consumer"
	"github.com/streambus/streambus/kafkaproto"
)

// Consumer group members (KIP-848). Like Kafka's clients, they commit and release revoked partitions before acknowledging the revocation,
// and drop their assignment when fenced.

const (
	consumerSession = 6 * time.Second
	// consumerRebalance is so long that a member that the coordinator removes for it has not been heard of for a session.
	consumerRebalance = 3 * consumerSession
)

func (p *plan) consumerOptions() consumer.Options {
	return consumer.Options{
		Times:   consumer.Times{SessionTimeout: consumerSession, HeartbeatInterval: memberBeat, AssignmentInterval: p.assignmentInterval},
		MaxSize: 100, Assignors: []string{"uniform", "range"}, RegexRefresh: time.Hour,
	}
}

// publishTopics shows the coordinators the topics.
func (l *process) publishTopics(c committed) {
	if now := l.topics.After(c.image, c.changes); now != l.topics {
		l.topics = now
		l.host.Publish(groups.Metadata{Options: l.s.plan.groupOptions(), Topics: now})
	}
}

// enter joins the group under the member's id.
func (m *member) enter() {
	if m.id == "" {
		m.id = fmt.Sprintf("%s-%d", m.name, m.joins)
	}
	m.generation = 0
	m.attend(true)
}

// attend sends a heartbeat. If full is set, it includes all fields that the coordinator may not know.
func (m *member) attend(full bool) {
	in := consumer.Heartbeat{Group: m.g.name, MemberID: m.id, Epoch: m.generation, ClientID: m.name, ClientHost: "/1.1.1.1", RebalanceTimeout: -time.Millisecond}
	if full {
		in.RebalanceTimeout, in.TellsOwned = consumerRebalance, true
		for _, t := range m.s.topics {
			in.Topics = append(in.Topics, t.name)
		}
		for _, id := range m.owned { // in the order of the assignment
			if n := len(in.Owned); n == 0 || in.Owned[n-1].Topic != id.Topic {
				in.Owned = append(in.Owned, assign.TopicPartitions{Topic: id.Topic})
			}
			last := &in.Owned[len(in.Owned)-1]
			last.Partitions = append(last.Partitions, int32(id.Partition))
		}
	}
	sent := m.s.now()
	m.coordinator(in, requestTimeout, func(v any, err error) {
		a, ok := v.(*consumer.HeartbeatResponse)
		switch {
		case errors.Is(err, kafkaproto.ErrFencedMemberEpoch), errors.Is(err, kafkaproto.ErrUnknownMemberID):
			m.s.note(m.name, "epoch %d: %v", m.generation, err)
			m.forget()
			m.joinLater()
		case err != nil || !ok:
			m.attendLater(true)
		default:
			m.generation, m.heard = a.Epoch, sent
			if a.IsAssigned {
				m.reconcile(a)
			} else {
				m.attendLater(false)
			}
		}
	})
}

func (m *member) attendLater(full bool) {
	m.again(m.joins, "member beats", memberBeat/2, memberBeat, func() { m.attend(full) })
}

// reconcile gives up what the member is not to have any more, and begins with what is new.
func (m *member) reconcile(a *consumer.HeartbeatResponse) {
	var next []kafkaproto.TopicPartition
	for _, t := range a.Assigned {
		for _, p := range t.Partitions {
			next = append(next, kafkaproto.TopicPartition{Topic: t.Topic, Partition: kafkaproto.PartitionID(p)})
		}
	}
	loses := slices.ContainsFunc(m.owned, func(id kafkaproto.TopicPartition) bool { return !slices.Contains(next, id) })
	if loses && !m.busy {
		m.commit(func() { m.have(next) })
		return
	}
	m.have(next)
}

// have is called when the member has other partitions than before, or the same.
func (m *member) have(next []kafkaproto.TopicPartition) {
	changed := !slices.Equal(m.owned, next)
	for _, id := range m.owned {
		if !slices.Contains(next, id) {
			delete(m.positions, id)
			delete(m.read, id)
		}
	}
	m.s.note(m.name, "epoch %d: %d partitions", m.generation, len(next))
	m.owned, m.busy = next, false
	m.s.check.given(m)
	m.joins++ // what was under way belongs to what it had
	if changed {
		m.attend(true)
	} else {
		m.attendLater(false)
	}
	m.commitLater(m.joins)
	var unknown []kafkaproto.TopicPartition
	for _, id := range next {
		if _, ok := m.positions[id]; ok {
			m.poll(m.joins, id)
		} else {
			unknown = append(unknown, id)
		}
	}
	if len(unknown) > 0 {
		m.fetchPositions(m.joins, unknown)
	}
}

// fetchPositions begins to read partitions where the group has committed.
func (m *member) fetchPositions(joins int, of []kafkaproto.TopicPartition) {
	m.fetchOffsets(of, func(err error) {
		if err != nil {
			m.again(joins, "member fetches offsets", 50*time.Millisecond, 400*time.Millisecond, func() { m.fetchPositions(joins, of) })
			return
		}
		for _, id := range of {
			m.poll(joins, id)
		}
	})
}
