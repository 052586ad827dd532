package log

import "time"

// Kafka keeps every producer for producer.id.expiration.ms, whatever memory that takes. Here that memory is limited, so while
// Options.ProducerMemoryShort holds, idle producers expire early, before new ones have to be rejected.
//
// A retry of an expired producer's last batches would be appended again, and some clients, such as franz-go, retry without a limit. So
// only the time counts in which the partition commits records, when a retry would succeed too. It is measured by offsets on the broker's
// clock, and not by timestamps, which the client chooses. Transactional producers stay, because their epochs fence zombies.

const (
	minProducerIdleTime = time.Hour
	// maxIdleStep limits how much of the time between two checks counts, because the partition may have been unavailable for most of it.
	maxIdleStep = 10 * time.Minute
)

// idleMarks date the offsets of a log. They are not stored, so after a restart all producers count as active.
type idleMarks struct {
	below offset        // the batches below it have been committed for minProducerIdleTime
	next  offset        // an earlier high watermark, which replaces below
	age   time.Duration // of next

	checkedAt time.Time
	high      offset // at checkedAt
}

func (m *idleMarks) advance(now time.Time, high offset) {
	if m.checkedAt.IsZero() {
		m.next = high
	} else if high > m.high {
		m.age += min(now.Sub(m.checkedAt), maxIdleStep)
	}
	if m.age >= minProducerIdleTime {
		*m = idleMarks{below: m.next, next: high}
	}
	m.checkedAt = now
	m.high = high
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
	t.idle.advance(now, min(l.high, l.written))
	if !short {
		return
	}
	before := t.size()
	t.expireIf(t.idle.isIdle)
	l.changes.state = l.changes.state || t.size() < before
}
