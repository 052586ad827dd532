package txns

import (
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/internal/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// initProducerID gives the id's next producer to a client. If a transaction is open, that is aborted first: the request waits for it,
// and then finds it complete.
func (m *Machine) initProducerID(w waiter, in *InitProducerID) {
	if err := m.checkInit(in); err != nil {
		m.answer(w.ticket, nil, err)
		return
	}
	t := m.all[in.TransactionalID]
	if t == nil {
		t = m.add(in.TransactionalID)
		t.status = status{producer: machine.Producer{ID: m.newID(&in.NewID), Epoch: machine.NoProducer.Epoch}, previousID: NoProducerID, nextID: NoProducerID}
	}
	if t.ending() {
		m.wait(t, w)
		return
	}
	if !t.mayBe(in.Producer) {
		m.answer(w.ticket, nil, kafkaproto.ErrProducerFenced)
		return
	}
	if !t.idle() {
		m.abort(t, &in.NewID)
		w.input = *in
		m.wait(t, w)
		return
	}
	p, before, err := m.nextProducer(t, in)
	if err != nil {
		m.answer(w.ticket, nil, err)
		return
	}
	t.epochBefore = before
	m.write(t, t.initialized(p, in.Timeout, m.time()))
	m.answer(w.ticket, p, nil)
}

func (m *Machine) checkInit(in *InitProducerID) error {
	switch {
	case in.TransactionalID == "":
		return kafkaproto.ErrInvalidRequest.With("the transactional id is empty")
	case (in.Producer.ID == machine.NoProducer.ID) != (in.Producer.Epoch == machine.NoProducer.Epoch):
		return kafkaproto.ErrInvalidRequest.With("producer id and epoch must be given together")
	case in.Timeout <= 0 || in.Timeout > m.o.MaxTimeout:
		return kafkaproto.ErrInvalidTransactionTimeout
	}
	return nil
}

// mayBe tells whether a client that says who it is can be the id's producer. Its epoch is looked at when the next one is given out.
func (t *transaction) mayBe(p machine.Producer) bool {
	return p == machine.NoProducer || t.producer.Epoch < 0 || p.ID == t.producer.ID ||
		p.ID == t.previousID && p.Epoch >= lastEpoch // it asks again after its ids have changed
}

// nextProducer is the id and epoch to give out, and the epoch with which the client may ask for the same again.
func (m *Machine) nextProducer(t *transaction, in *InitProducerID) (p machine.Producer, before int16, err error) {
	asked, says := in.Producer.Epoch, in.Producer != machine.NoProducer
	switch {
	case says && t.producer.Epoch >= 0 && asked != t.producer.Epoch:
		if asked != t.epochBefore {
			return p, 0, kafkaproto.ErrProducerFenced
		}
		m.keepID(&in.NewID)
		return t.producer, t.epochBefore, nil // the answer was lost
	case says:
		before = t.producer.Epoch
	default:
		before = machine.NoProducer.Epoch
	}
	if t.usedUp() {
		return machine.Producer{ID: m.newID(&in.NewID), Epoch: 0}, before, nil
	}
	if planted.Is(planted.NoNewEpoch) {
		return machine.Producer{ID: t.producer.ID, Epoch: max(t.producer.Epoch, 0)}, before, nil
	}
	m.keepID(&in.NewID)
	return machine.Producer{ID: t.producer.ID, Epoch: t.producer.Epoch + 1}, before, nil
}
