package txns

import (
	"time"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// maxWaiting bounds the requests that wait for one transaction; a client has one at a time.
const maxWaiting = 16

// waiter is a request that may have to wait until a transaction is complete.
type waiter struct {
	ticket machine.Ticket
	input  any
	until  time.Time // zero: it has not waited yet
}

// wait keeps a request for when the transaction is complete. Its patience counts from when it came.
func (m *Machine) wait(t *transaction, w waiter) {
	if !t.ending() { // it had no partitions, and is complete already
		m.take(w)
		return
	}
	if w.until.IsZero() {
		w.until = m.now.Add(m.o.Patience)
	}
	if !m.now.Before(w.until) || len(t.waiting) >= maxWaiting {
		m.answer(w.ticket, nil, kafkaproto.ErrConcurrentTransactions)
		return
	}
	t.waiting = append(t.waiting, w)
	if len(t.waiting) == 1 {
		m.timer(waitKind+t.id, w.until)
	}
}

// goOn takes up the requests that have waited for the transaction, in the order in which they came.
func (m *Machine) goOn(t *transaction) {
	if len(t.waiting) == 0 {
		return
	}
	list := t.waiting
	t.waiting = nil
	m.timer(waitKind+t.id, time.Time{})
	for _, w := range list {
		m.take(w)
	}
}

// waitEnds sends away who has waited for long enough.
func (m *Machine) waitEnds(t *transaction) {
	var rest []waiter
	for _, w := range t.waiting {
		if m.now.Before(w.until) {
			rest = append(rest, w)
			continue
		}
		m.answer(w.ticket, nil, kafkaproto.ErrConcurrentTransactions)
	}
	t.waiting = rest
	if len(rest) > 0 {
		m.timer(waitKind+t.id, rest[0].until)
	}
}
