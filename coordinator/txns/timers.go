package txns

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/concurrency/backoff"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Timer keys. A key is either one of the three kinds followed by a transactional ID, or expiryKey for the periodic
// check for expired IDs.
const (
	timeoutKind = "timeout "
	retryKind   = "markers "
	delayKind   = "delay "
	expiryKey   = "expire"
)

func (m *Machine) timerFired(key string) {
	if key == expiryKey {
		m.expire()
		return
	}
	kind, id, _ := strings.Cut(key, " ")
	t := m.transactions[id]
	if t == nil {
		return
	}
	switch kind + " " {
	case timeoutKind:
		m.timeoutFired(t)
	case retryKind:
		m.retryFired(t)
	case delayKind:
		m.expireDelayed(t)
	}
}

// deadline returns the time at which an Ongoing transaction is aborted. It counts from the start of the transaction, so
// neither adding partitions nor a coordinator failover extends it. A pause of this coordinator does.
func (m *Machine) deadline(t *transaction) time.Time {
	return t.began.Add(t.timeout + m.paused - t.pausedBefore)
}

// armTimeout ensures that a timer fires no later than the deadline of an Ongoing transaction. Kafka instead scans all
// transactions periodically.
//
// Most transactions end long before their deadline, so the timer is not canceled or moved for each one. For example,
// with a timeout of 60 s, a transaction at 0 s sets the timer to 60 s. If another one that began at 59 s is open when
// it fires, timeoutFired sets it again, to 119 s.
func (m *Machine) armTimeout(t *transaction) {
	if t.state != kmsg.TransactionStateOngoing || t.timeout == math.MaxInt32*time.Millisecond {
		return // the maximum timeout marks an external two-phase commit, which never times out
	}
	if at := m.deadline(t); t.timeoutAt.IsZero() || at.Before(t.timeoutAt) {
		t.timeoutAt = at
		m.setTimer(timeoutKind+t.id, at)
	}
}

func (m *Machine) timeoutFired(t *transaction) {
	t.timeoutAt = time.Time{}
	if t.state != kmsg.TransactionStateOngoing {
		return
	}
	if m.now.Before(m.deadline(t)) {
		m.armTimeout(t)
		return
	}
	noID := int64(NoProducerID)
	m.fenceAndAbort(t, &noID)
}

// armRetry schedules the resending of failed markers with exponential backoff. All partitions of a transaction share
// one timer.
func (m *Machine) armRetry(t *transaction) {
	if t.retryArmed {
		return
	}
	t.retryArmed = true
	m.setTimer(retryKind+t.id, m.now.Add(backoff.Delay(minBackoff, maxBackoff, t.retries)))
	t.retries++
}

func (m *Machine) retryFired(t *transaction) {
	t.retryArmed = false
	if t.preparing() {
		m.resendMarkers(t)
	}
}

func (m *Machine) armExpiry() {
	if m.o.ExpiryCheck > 0 {
		m.setTimer(expiryKey, m.now.Add(m.o.ExpiryCheck))
	}
}

// expire deletes the IDs that have been idle for Options.Expiration. The tombstones need not be written atomically: if
// a crash loses some, the next check finds those IDs again.
func (m *Machine) expire() {
	cutoff := kafkaproto.Timestamp(m.now.Add(-m.o.Expiration).UnixMilli())
	var expired []string
	for id, t := range m.transactions {
		if t.idle() && t.updatedAt <= cutoff {
			expired = append(expired, id)
		}
	}
	slices.Sort(expired)
	for _, id := range expired {
		delete(m.transactions, id)
		m.res.Records = append(m.res.Records, machine.Record{Key: key(id)})
		m.res.Notes = append(m.res.Notes, machine.Note{Text: "transactional id deleted", Attrs: []any{"resource", id, "reason", "expired"}})
	}
	m.res.Loose = len(m.res.Records) > 0
	m.armExpiry()
}
