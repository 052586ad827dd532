package txns

import (
	"time"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// maxDelayed limits the delayed requests of one transactional ID. A well-behaved client has only one at a time.
const maxDelayed = 16

// request is an input with its request ID. It may be delayed until a transaction is complete.
type request struct {
	id       machine.Ticket
	input    any
	deadline time.Time // zero until the request is first delayed
}

// delay parks a request until the transaction is complete. A client gets its EndTxn response before the markers are
// written, so the first request of its next transaction often finds a Prepare state. Waiting here saves it the backoff
// after CONCURRENT_TRANSACTIONS.
//
// The request still gets that error after Options.Patience, or if too many are waiting. A request that is resumed and
// delayed again keeps its first deadline.
func (m *Machine) delay(t *transaction, req request) {
	if !t.preparing() { // the transaction had no partitions, so it is already complete
		m.dispatch(req)
		return
	}
	if req.deadline.IsZero() {
		req.deadline = m.now.Add(m.o.Patience)
	}
	if !m.now.Before(req.deadline) || len(t.delayed) >= maxDelayed {
		m.reply(req.id, nil, kafkaproto.ErrConcurrentTransactions)
		return
	}
	t.delayed = append(t.delayed, req)
	if len(t.delayed) == 1 {
		m.setTimer(delayKind+t.id, req.deadline)
	}
}

// resumeDelayed handles the requests that were waiting for the transaction to complete, in arrival order.
func (m *Machine) resumeDelayed(t *transaction) {
	if len(t.delayed) == 0 {
		return
	}
	list := t.delayed
	t.delayed = nil
	m.setTimer(delayKind+t.id, time.Time{})
	for _, req := range list {
		m.dispatch(req)
	}
}

// expireDelayed fails the delayed requests whose deadline has passed, and sets the timer for the next one.
func (m *Machine) expireDelayed(t *transaction) {
	var remaining []request
	for _, req := range t.delayed {
		if m.now.Before(req.deadline) {
			remaining = append(remaining, req)
			continue
		}
		m.reply(req.id, nil, kafkaproto.ErrConcurrentTransactions)
	}
	t.delayed = remaining
	if len(remaining) > 0 {
		m.setTimer(delayKind+t.id, remaining[0].deadline)
	}
}
