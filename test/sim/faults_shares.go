package sim

import "github.com/streambus/streambus/kafkaproto"

// replaceAtAcks waits until a member's acknowledgements reach the leader of a share partition. That node is paused
// until another one leads the partition and has delivered the same records to another member. It then processes the
// acknowledgements before it learns that it was replaced, which must have no effect.
func (s *Sim) replaceAtAcks() {
	s.armed.atAcks = func(l *process, m *sharer, id kafkaproto.TopicPartition) {
		if m.timeout < 2*sessionTime || s.membersOf(id) < 2 || s.known(s.shareState(id)).Leader == l.n.id {
			return // the checks could not detect a violation
		}
		s.armed.atAcks = nil
		s.pauseFor(l.n, 2*sessionTime)
		s.armed.atShared = func(next *process, of kafkaproto.TopicPartition) {
			if of != id || next == l {
				return
			}
			s.armed.atShared = nil
			if l.alive && l.n.paused {
				s.note("fault", "node %d goes on, and %s has given records of %s", l.n.id, next.n.name(), s.name(id))
				l.n.resume()
			}
		}
	}
}

// membersOf counts the members of the share group that have a partition.
func (s *Sim) membersOf(id kafkaproto.TopicPartition) (n int) {
	for _, m := range s.sharers {
		if !m.dead && contains(m.has, id) {
			n++
		}
	}
	return n
}
