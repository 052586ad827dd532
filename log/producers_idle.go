package log

import "time"

// Kafka keeps every producer for producer.id.expiration.ms, whatever memory that takes. Here that memory is limited, so above
// Options.ProducerMemoryBytes idle producers expire early, before new ones have to be rejected.
//
// An expired producer can continue, but a retry of its last batches would be appended again. So idleness is measured by offsets on the
// broker's clock, and not by timestamps, which the client chooses. Transactional producers stay, because their epochs fence zombies.

// minProducerIdleTime is far above the delivery timeouts that clients have by default: two minutes in Java, and five in librdkafka.
const minProducerIdleTime = time.Hour

// idleMarks date the offsets of a log. They are not stored, so after a restart all producers count as active.
type idleMarks struct {
	below  offset // the batches below it are at least minProducerIdleTime old
	next   offset // the log's end at nextAt
	nextAt time.Time
}

func (m *idleMarks) advance(now time.Time, end offset) {
	if m.nextAt.IsZero() || now.Sub(m.nextAt) >= minProducerIdleTime {
		*m = idleMarks{below: m.next, next: end, nextAt: now}
	}
}

func (m *idleMarks) isIdle(d producerData) bool {
	return d.coordinatorEpoch < 0 && d.n > 0 && d.batches[d.n-1].last < m.below
}

// expireIdleProducers advances the log's marks, and removes its idle producers if memory is short.
func (l *Log) expireIdleProducers(now time.Time, short bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.dead != nil || l.deleting || l.state == nil || l.state.producers().size() == 0 {
		return
	}
	t := l.state.table
	t.idle.advance(now, l.written)
	if !short {
		return
	}
	before := t.size()
	t.expireIf(t.idle.isIdle)
	l.changes.state = l.changes.state || t.size() < before
}
