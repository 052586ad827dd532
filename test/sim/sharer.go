package sim

import (
	"errors"
	"fmt"
	"time"

	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/coordinator/shares/delivery"
	"github.com/streambus/streambus/groups/share"
	"github.com/streambus/streambus/kafkaproto"
)

// sharer is a member of the share group: it acquires records of the first topic, and acknowledges each. There is at
// most one such group.
type sharer struct {
	client
	id    string
	epoch int32
	lives int // counts memberships; responses to an earlier one are ignored
	dead  bool
	has   []kafkaproto.TopicPartition
	// unsure is set if the last heartbeat got no response. Like the Java client, the member then sends all fields, and
	// so receives its assignment again.
	unsure bool
	conns  map[int32]int // by node: the number of the connection
	// timeout is how long the member waits for a response before it closes the connection. Some members wait until a
	// paused leader resumes, while others turn to its successor.
	timeout time.Duration
}

const shareGroup = "queue"

func (s *Sim) addSharers() {
	for i := range s.plan.sharers {
		m := &sharer{client: client{s: s, name: fmt.Sprintf("sharer%d", i)}, conns: map[int32]int{}, timeout: []time.Duration{3 * requestTimeout, requestTimeout / 4}[i%2]}
		s.sharers = append(s.sharers, m)
		s.later(m.dice().between(0, time.Second), "sharer joins", m.join)
	}
}

func (m *sharer) join() {
	m.lives++
	m.id, m.epoch, m.has = fmt.Sprintf("%s-%d", m.name, m.lives), 0, nil
	m.beat()
}

// die ends the member without a word. Its connections are closed.
func (m *sharer) die(again time.Duration) {
	if m.dead {
		return
	}
	m.s.note(m.name, "dies")
	m.dead = true
	for _, n := range m.s.nodes[1:] {
		m.hangUp(n.id)
	}
	m.s.later(again, "sharer comes back", func() {
		m.dead = false
		m.join()
	})
}

func (m *sharer) again(what string, lo, hi time.Duration, do func()) {
	lives := m.lives
	m.s.later(m.dice().between(lo, hi), what, func() {
		if m.lives == lives && !m.dead {
			do()
		}
	})
}

func (m *sharer) beat() {
	next := func() { m.again("sharer beats", memberBeat/2, memberBeat, m.beat) }
	shard := m.s.groupPartition(shareGroup)
	to, _ := m.leader(shard)
	if to == 0 {
		m.refresh(next)
		return
	}
	in := share.Heartbeat{Group: shareGroup, MemberID: m.id, Epoch: m.epoch, ClientID: m.name, ClientHost: "/1.1.1.1"}
	if m.epoch == 0 || m.unsure {
		in.Topics = []string{m.s.topics[0].name}
	}
	lives := m.lives
	m.call(to, "/group", requestTimeout, func(l *process, reply func(any)) { l.coordinate(int32(shard.Partition), in, reply) }, func(v any, err error) {
		if m.lives != lives || m.dead {
			return
		}
		if a, ok := v.(callResult); err == nil && ok {
			v, err = a.value, a.err
		}
		a, ok := v.(*share.HeartbeatResponse)
		m.unsure = err != nil || !ok
		switch {
		case errors.Is(err, kafkaproto.ErrUnknownMemberID), errors.Is(err, kafkaproto.ErrFencedMemberEpoch):
			m.s.note(m.name, "epoch %d: %v", m.epoch, err)
			m.join()
			return
		case err != nil || !ok:
			m.refresh(func() {})
		default:
			if m.epoch = a.Epoch; a.IsAssigned {
				m.assigned(a)
			}
		}
		next()
	})
}

// assigned starts to consume newly assigned partitions. The member still acknowledges the records that it has acquired
// from others.
func (m *sharer) assigned(a *share.HeartbeatResponse) {
	had := m.has
	m.has = nil
	for _, t := range a.Assigned {
		for _, p := range t.Partitions {
			m.has = append(m.has, kafkaproto.TopicPartition{Topic: t.Topic, Partition: kafkaproto.PartitionID(p)})
		}
	}
	m.s.note(m.name, "epoch %d: %d partitions", m.epoch, len(m.has))
	for _, id := range m.has {
		if !contains(had, id) {
			m.poll(id)
		}
	}
}

func (m *sharer) poll(id kafkaproto.TopicPartition) {
	m.again("sharer polls", 50*time.Millisecond, 400*time.Millisecond, func() {
		if contains(m.has, id) {
			m.take(id)
		}
	})
}

// request sends a request to a partition's leader, and closes the connection if there is no response.
func (m *sharer) request(to int32, handle func(l *process, reply func(any)), done func(any, error)) {
	lives, conn, member := m.lives, m.conns[to], m.id
	m.call(to, "/share", m.timeout, func(l *process, reply func(any)) {
		if !l.session(shareGroup, member, conn) {
			reply(callResult{err: kafkaproto.ErrShareSessionNotFound})
			return
		}
		handle(l, reply)
	}, func(v any, err error) {
		if err != nil && m.conns[to] == conn && m.lives == lives {
			m.hangUp(to)
		}
		done(v, err)
	})
}

// hangUp closes the connection to a node. The node hears of it if the network lets it.
func (m *sharer) hangUp(to int32) {
	conn, member := m.conns[to], m.id
	m.conns[to]++
	l := m.s.node(to).process
	m.s.net.send(connTo(m, to), func() {
		if l != nil && l.alive && l.serving {
			m.s.after(0, &event{owner: l.n, process: l, what: "hung up", do: func() { l.hungUp(shareGroup, member, conn) }})
		}
	}, func() {})
}

func connTo(m *sharer, to int32) conn { return conn{clientHost, to, m.name + "/share"} }

func (m *sharer) key(id kafkaproto.TopicPartition) shares.Key {
	return shares.Key{Group: shareGroup, Topic: id.Topic, Partition: int32(id.Partition)}
}

// take acquires records, processes them for a while, and acknowledges them.
func (m *sharer) take(id kafkaproto.TopicPartition) {
	to, _ := m.leader(id)
	if to == 0 {
		m.refresh(func() { m.poll(id) })
		return
	}
	lives, member := m.lives, m.id
	m.request(to, func(l *process, reply func(any)) { l.takeShared(m.key(id), member, reply) }, func(v any, err error) {
		if m.lives != lives || m.dead {
			return
		}
		got, _ := v.(delivered)
		switch {
		case err != nil || got.err != nil:
			m.refresh(func() { m.poll(id) })
		case len(got.taken) == 0:
			m.poll(id)
		default:
			m.s.check.queue.shown(id, got, m.name)
			maxDelay := 200 * time.Millisecond
			if m.dice().percent(5) && !m.s.stopping {
				maxDelay = 2 * shareLock // too long
			}
			m.again("sharer acknowledges", 0, maxDelay, func() { m.acknowledge(to, id, got.taken) })
		}
	})
}

// acknowledge accepts most of the records. While there are faults, it releases some and rejects a few.
func (m *sharer) acknowledge(to int32, id kafkaproto.TopicPartition, taken []delivery.Taken) {
	var acks []delivery.Ack
	for _, t := range taken {
		a := delivery.Ack{First: t.First, Last: t.Last}
		for range t.Last - t.First + 1 {
			what := delivery.Accept
			if d := m.dice().below(100); !m.s.stopping && d < 10 {
				if what = delivery.Release; d == 0 {
					what = delivery.Reject
				}
			}
			a.Types = append(a.Types, what)
		}
		acks = append(acks, a)
	}
	member := m.id
	m.request(to, func(l *process, reply func(any)) {
		if fault := m.s.armed.atAcks; fault != nil {
			fault(l, m, id)
		}
		l.acknowledgeShared(m.key(id), member, acks, reply)
	}, func(v any, err error) {
		out := ackResult{who: m.name, taken: taken, acks: acks, err: err}
		if a, ok := v.(callResult); err == nil && ok {
			out.err = a.err
			out.epoch, _ = a.value.(kafkaproto.LeaderEpoch)
		}
		m.s.check.queue.acknowledged(id, &out)
	})
	m.poll(id)
}

func contains(all []kafkaproto.TopicPartition, id kafkaproto.TopicPartition) bool {
	for _, other := range all {
		if other == id {
			return true
		}
	}
	return false
}
