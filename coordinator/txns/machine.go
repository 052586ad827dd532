package txns

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// Options holds the coordinator's configuration. It is also an input, which replaces the configuration and has no
// reply.
type Options struct {
	Version     int16         // the cluster's transaction.version, used when the coordinator itself aborts
	MaxTimeout  time.Duration // transaction.max.timeout.ms
	Expiration  time.Duration // transactional.id.expiration.ms: how long an idle ID is kept
	ExpiryCheck time.Duration // transaction.remove.expired.transaction.cleanup.interval.ms
	// Patience is the timeout for a request that waits for the markers of the previous transaction. If it is 0, the
	// request fails immediately with CONCURRENT_TRANSACTIONS, as in Kafka.
	Patience time.Duration
}

// Machine coordinates the transactional IDs of one partition of __transaction_state. It implements coordinator.Machine.
type Machine struct {
	o            Options
	epoch        int32 // the coordinator epoch, which is the leader epoch of its partition
	transactions map[string]*transaction
	loaded       bool   // Loaded has been called
	decisions    uint64 // counts the transactions whose markers this machine has sent

	now     time.Time
	paused  time.Duration // the sum of the machine.Paused inputs
	spareID int64         // an unused producer ID left over from an input, or NoProducerID
	res     machine.Result[machine.Record]
}

// New returns an empty machine. epoch is the coordinator epoch, which markers carry so that partitions can fence
// earlier coordinators.
func New(o Options, epoch int32) *Machine {
	return &Machine{o: o, epoch: epoch, transactions: map[string]*transaction{}, spareID: NoProducerID}
}

// Step processes one input and updates the state immediately. If the Result's records cannot be made durable, the
// caller must discard the machine.
func (m *Machine) Step(now time.Time, t machine.Ticket, input any) machine.Result[machine.Record] {
	m.now = now
	m.dispatch(request{id: t, input: input})
	return m.result()
}

// dispatch handles an input, which is either new or a delayed request that is being resumed.
func (m *Machine) dispatch(req request) {
	switch in := req.input.(type) {
	case InitProducerID:
		m.initProducerID(req, &in)
	case Usage:
		m.reply(req.id, m.usage(), nil)
	case AddPartitions:
		m.addPartitions(req, &in)
	case VerifyPartitions:
		errs, err := m.verifyPartitions(&in)
		m.replyList(req.id, errs, err)
	case EndTxn:
		m.endTxn(req, &in)
	case machine.Outcome:
		m.handleMarkerOutcome(in)
	case machine.Paused:
		m.paused += in.For
	case TimerFired:
		m.timerFired(in.Key)
	case Describe:
		d, err := m.describe(in.TransactionalID)
		m.reply(req.id, d, err)
	case List:
		m.reply(req.id, m.list(&in), nil)
	case TopicsDeleted:
		m.topicsDeleted(in.Names)
		m.reply(req.id, nil, nil)
	case Options:
		m.o = in
	default:
		m.reply(req.id, nil, fmt.Errorf("txns: unknown input %T", req.input))
	}
}

// Loaded is called when the whole log has been replayed and this node is the coordinator. It resends all markers of the
// transactions in a Prepare state, because the log does not record which were written. It also sets the timeout timers
// of Ongoing transactions, which keep their original deadlines, unless they seem to have started in the future.
func (m *Machine) Loaded(now time.Time) machine.Result[machine.Record] {
	m.now, m.loaded = now, true
	for _, t := range m.sorted() {
		if t.preparing() && !planted.Is(planted.MarkersForgotten) {
			m.sendMarkers(t)
		} else {
			t.began = monotime.Past(now, time.UnixMilli(int64(t.startedAt)))
			m.armTimeout(t)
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
	t := &transaction{id: id, previousEpoch: machine.NoProducer.Epoch}
	m.transactions[id] = t
	return t
}

// sorted returns all transactions ordered by ID, so that results do not depend on map iteration order.
func (m *Machine) sorted() []*transaction {
	out := make([]*transaction, 0, len(m.transactions))
	for _, id := range slices.Sorted(maps.Keys(m.transactions)) {
		out = append(out, m.transactions[id])
	}
	return out
}

// write makes s the state of t, and adds the record for it to the result.
func (m *Machine) write(t *transaction, s status) {
	if t.state != kmsg.TransactionStateOngoing {
		t.began = m.now
		t.pausedBefore = m.paused
	}
	t.status = s
	m.res.Records = append(m.res.Records, record(t.id, &s, m.o.Version))
}

func (m *Machine) reply(t machine.Ticket, value any, err error) {
	if err != nil {
		value = nil
	}
	m.res.Replies = append(m.res.Replies, machine.Reply{Ticket: t, Value: value, Err: err})
}

func (m *Machine) replyList(t machine.Ticket, errs []error, err error) { m.reply(t, errs, err) }

func (m *Machine) setTimer(key string, at time.Time) {
	m.res.Timers = append(m.res.Timers, machine.Timer{Key: key, At: at})
}

func (m *Machine) timestamp() kafkaproto.Timestamp { return kafkaproto.Timestamp(m.now.UnixMilli()) }

// takeProducerID consumes and returns the unused producer ID that an input has supplied, or else the spare one. It
// returns NoProducerID if there is neither. The ID is cleared at its source, so that a delayed request cannot use it a
// second time when it is resumed.
func (m *Machine) takeProducerID(supplied *int64) int64 {
	from := supplied
	if *supplied == NoProducerID {
		from = &m.spareID
	}
	id := *from
	*from = NoProducerID
	return id
}

// keepSpareID saves a supplied producer ID that was not needed. A later abort after a timeout may need one, and a timer
// supplies none.
func (m *Machine) keepSpareID(supplied *int64) {
	if m.spareID == NoProducerID {
		m.spareID, *supplied = *supplied, NoProducerID
	}
}
