package txns

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/backoff"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Keys of timers: a kind and a transactional id, or the check for expired ids.
const (
	timeoutKind = "timeout "
	repeatKind  = "markers "
	waitKind    = "patience "
	expiryKey   = "expire"
)

func (m *Machine) timerFired(key string) {
	if key == expiryKey {
		m.expire()
		return
	}
	kind, id, _ := strings.Cut(key, " ")
	t := m.all[id]
	if t == nil {
		return
	}
	switch kind + " " {
	case timeoutKind:
		m.timeoutFired(t)
	case repeatKind:
		m.repeatFired(t)
	case waitKind:
		m.waitEnds(t)
	}
}

// deadline is when an open transaction is aborted.
func (t *transaction) deadline() time.Time { return time.UnixMilli(int64(t.startedAt)).Add(t.timeout) }

// watchTimeout sees to it that an open transaction has a timer. Most transactions end long before: so the timer stays where it is, and
// is set again if it fires too early.
func (m *Machine) watchTimeout(t *transaction) {
	if t.state != kmsg.TransactionStateOngoing || t.timeout == math.MaxInt32*time.Millisecond {
		return // for ever: a transaction of another system's two-phase commit
	}
	if at := t.deadline(); t.timeoutAt.IsZero() || at.Before(t.timeoutAt) {
		t.timeoutAt = at
		m.timer(timeoutKind+t.id, at)
	}
}

func (m *Machine) timeoutFired(t *transaction) {
	t.timeoutAt = time.Time{}
	if t.state != kmsg.TransactionStateOngoing {
		return
	}
	if m.now.Before(t.deadline()) {
		m.watchTimeout(t)
		return
	}
	none := int64(NoProducerID)
	m.abort(t, &none)
}

// armRepeat waits before markers are sent again.
func (m *Machine) armRepeat(t *transaction) {
	if t.repeating {
		return
	}
	t.repeating = true
	m.timer(repeatKind+t.id, m.now.Add(backoff.Delay(minBackoff, maxBackoff, t.repeats)))
	t.repeats++
}

func (m *Machine) repeatFired(t *transaction) {
	t.repeating = false
	if t.ending() {
		m.repeatMarkers(t)
	}
}

func (m *Machine) armExpiry() {
	if m.o.ExpiryCheck > 0 {
		m.timer(expiryKey, m.now.Add(m.o.ExpiryCheck))
	}
}

// expire forgets ids that were not used for long. A crash may lose some of the tombstones: the next check finds those again.
func (m *Machine) expire() {
	last := kafkaproto.Timestamp(m.now.Add(-m.o.Expiration).UnixMilli())
	var expired []string
	for id, t := range m.all {
		if t.idle() && t.updatedAt <= last {
			expired = append(expired, id)
		}
	}
	slices.Sort(expired)
	for _, id := range expired {
		delete(m.all, id)
		m.res.Records = append(m.res.Records, machine.Record{Key: key(id)})
	}
	m.res.Loose = len(m.res.Records) > 0
	m.armExpiry()
}
