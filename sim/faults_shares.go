package sim

import "github.com/streambus/streambus/kafkaproto"

// replaceAtAnswers waits until a member's answers reach the leader of a shared partition. That node is paused until another one leads the partition and has
// given the same records to another member. Then it goes on with the answers, before it hears that it was replaced: what it does with them must not count.
func (s *Sim) replaceAtAnswers() {
	s.armed.atAnswers = func(l *process, m *sharer, id kafkaproto.TopicPartition) {
		if m.timeout < 2*sessionTime || s.membersOf(id) < 2 || s.known(s.shareState(id)).Leader == l.n.id {
			return // nobody would see the harm
		}
		s.armed.atAnswers = nil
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
