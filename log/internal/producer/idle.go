package producer

import (
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// Kafka keeps every producer for producer.id.expiration.ms, whatever memory that takes. Here that memory is limited, so while
// log.Options.ProducerMemoryShort holds, idle producers expire early, before new ones have to be rejected.
//
// A retry of an expired producer's last batches would be appended again, and some clients, such as franz-go, retry without a limit. So
// only the time counts in which the partition commits records, when a retry would succeed too. It is measured by offsets on the broker's
// clock, and not by timestamps, which the client chooses. Transactional producers stay, because their epochs fence zombies.

const (
	MinIdleTime = time.Hour
	// MaxIdleStep limits how much of the time between two checks counts, because the partition may have been unavailable for most of it.
	MaxIdleStep = 10 * time.Minute
)

// idleMarks date the offsets of a log. They are not stored, so after a restart all producers count as active.
type idleMarks struct {
	below kafkaproto.Offset // the batches below it have been committed for MinIdleTime
	next  kafkaproto.Offset // an earlier high watermark, which replaces below
	age   time.Duration     // of next

	checkedAt time.Time
	high      kafkaproto.Offset // at checkedAt
}

func (m *idleMarks) advance(now time.Time, high kafkaproto.Offset) {
	if m.checkedAt.IsZero() {
		m.next = high
	} else if high > m.high {
		m.age += min(now.Sub(m.checkedAt), MaxIdleStep)
	}
	if m.age >= MinIdleTime {
		*m = idleMarks{below: m.next, next: high}
	}
	m.checkedAt = now
	m.high = high
}

func (m *idleMarks) isIdle(d Entry) bool {
	return d.coordinatorEpoch < 0 && d.n > 0 && d.batches[d.n-1].Last < m.below
}

// ExpireIdle advances the marks to the high watermark, and removes the idle producers if memory is short. It reports whether it removed any.
func (t *Table) ExpireIdle(now time.Time, high kafkaproto.Offset, short bool) bool {
	t.idle.advance(now, high)
	if !short {
		return false
	}
	before := t.Size()
	t.expireIf(t.idle.isIdle)
	return t.Size() < before
}
