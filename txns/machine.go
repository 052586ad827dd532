package txns

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/internal/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// Options are what the broker's configuration says. As an input they count from then on; they are not answered.
type Options struct {
	Version     int16         // the cluster's transaction.version: what the coordinator itself aborts under
	MaxTimeout  time.Duration // transaction.max.timeout.ms
	Expiration  time.Duration // transactional.id.expiration.ms: how long an id without a transaction is remembered
	ExpiryCheck time.Duration // transaction.remove.expired.transaction.cleanup.interval.ms
	// Patience is how long a request waits for the markers of the transaction before; 0: not at all.
	Patience time.Duration
}

// Machine is the coordinator of all transactional ids of one partition of __transaction_state.
type Machine struct {
	o     Options
	epoch int32 // of this coordinator: the leader epoch of its partition
	all   map[string]*transaction
	leads bool // Loaded was called

	now     time.Time
	spareID int64 // brought by an input that did not need it; NoProducerID if there is none
	res     machine.Result[machine.Record]
}

// New makes a machine that knows of no transactional id. epoch fences the coordinators before.
func New(o Options, epoch int32) *Machine {
	return &Machine{o: o, epoch: epoch, all: map[string]*transaction{}, spareID: NoProducerID}
}

// Step decides what an input leads to. If its Records can't be made durable, the machine is to be thrown away.
func (m *Machine) Step(now time.Time, t machine.Ticket, input any) machine.Result[machine.Record] {
	m.now = now
	m.take(waiter{ticket: t, input: input})
	return m.result()
}

// take handles an input, which may have waited.
func (m *Machine) take(w waiter) {
	switch in := w.input.(type) {
	case InitProducerID:
		m.initProducerID(w, &in)
	case Usage:
		m.answer(w.ticket, m.usage(), nil)
	case AddPartitions:
		m.addPartitions(w, &in)
	case VerifyPartitions:
		errs, err := m.verifyPartitions(&in)
		m.answerList(w.ticket, errs, err)
	case EndTxn:
		m.endTxn(w, &in)
	case machine.Outcome:
		m.markerReturned(in)
	case TimerFired:
		m.timerFired(in.Key)
	case Describe:
		d, err := m.describe(in.TransactionalID)
		m.answer(w.ticket, d, err)
	case List:
		m.answer(w.ticket, m.list(&in), nil)
	case TopicsDeleted:
		m.topicsDeleted(in.Names)
		m.answer(w.ticket, nil, nil)
	case Options:
		m.o = in
	default:
		m.answer(w.ticket, nil, fmt.Errorf("txns: unknown input %T", w.input))
	}
}

// Loaded tells that replay has reached the end of the log and that this node leads: it sends the markers of what was decided, and gives
// open transactions the rest of their time.
func (m *Machine) Loaded(now time.Time) machine.Result[machine.Record] {
	m.now, m.leads = now, true
	for _, t := range m.sorted() {
		if t.ending() && !planted.Is(planted.MarkersForgotten) {
			m.sendMarkers(t)
		} else {
			m.watchTimeout(t)
		}
	}
	m.armExpiry()
	return m.result()
}

func (m *Machine) result() machine.Result[machine.Record] {
	res := m.res
	res.Unawaited = res.Unawaited && len(res.Replies) == 0
	m.res = machine.Result[machine.Record]{}
	return res
}

func (m *Machine) add(id string) *transaction {
	t := &transaction{id: id, epochBefore: machine.NoProducer.Epoch}
	m.all[id] = t
	return t
}

// sorted is for what must not hang on the order of a map.
func (m *Machine) sorted() []*transaction {
	out := make([]*transaction, 0, len(m.all))
	for _, id := range slices.Sorted(maps.Keys(m.all)) {
		out = append(out, m.all[id])
	}
	return out
}

// write makes s what is so.
func (m *Machine) write(t *transaction, s status) {
	t.status = s
	m.res.Records = append(m.res.Records, record(t.id, &s, m.o.Version))
}

func (m *Machine) answer(t machine.Ticket, value any, err error) {
	if err != nil {
		value = nil
	}
	m.res.Replies = append(m.res.Replies, machine.Reply{Ticket: t, Value: value, Err: err})
}

func (m *Machine) answerList(t machine.Ticket, errs []error, err error) { m.answer(t, errs, err) }

func (m *Machine) timer(key string, at time.Time) {
	m.res.Timers = append(m.res.Timers, machine.Timer{Key: key, At: at})
}

func (m *Machine) time() kafkaproto.Timestamp { return kafkaproto.Timestamp(m.now.UnixMilli()) }

// newID takes the id that an input has brought, or else the spare one. The input has it no more: it may wait, and be taken up again.
func (m *Machine) newID(brought *int64) int64 {
	from := brought
	if *brought == NoProducerID {
		from = &m.spareID
	}
	id := *from
	*from = NoProducerID
	return id
}

// keepID keeps an id that was not needed for a timeout, which brings none.
func (m *Machine) keepID(brought *int64) {
	if m.spareID == NoProducerID {
		m.spareID, *brought = *brought, NoProducerID
	}
}
