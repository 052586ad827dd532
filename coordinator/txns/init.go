package txns

import (
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// initProducerID gives the client the next producer ID and epoch of a transactional ID, which fences all earlier
// producers.
//
// If a transaction is open, it is aborted first. The request waits for the markers and is then handled again, in state
// CompleteAbort. For example, if 1000/4 has an open transaction when a second instance starts, the abort markers carry
// 1000/5 and the new instance gets 1000/6.
func (m *Machine) initProducerID(req request, in *InitProducerID) {
	if err := m.checkInit(in); err != nil {
		m.reply(req.id, nil, err)
		return
	}
	t := m.transactions[in.TransactionalID]
	if t == nil {
		t = m.add(in.TransactionalID)
		t.status = status{producer: machine.Producer{ID: m.takeProducerID(&in.NewID), Epoch: machine.NoProducer.Epoch}, previousID: NoProducerID, nextID: NoProducerID}
	}
	if t.preparing() {
		m.delay(t, req)
		return
	}
	if !t.acceptsProducerID(in.Producer) {
		m.reply(req.id, nil, kafkaproto.ErrProducerFenced)
		return
	}
	if !t.idle() {
		m.fenceAndAbort(t, &in.NewID)
		req.input = *in
		m.delay(t, req)
		return
	}
	p, previousEpoch, err := m.nextProducer(t, in)
	if err != nil {
		m.reply(req.id, nil, err)
		return
	}
	t.previousEpoch = previousEpoch
	m.write(t, t.initialized(p, in.Timeout, m.timestamp()))
	m.reply(req.id, p, nil)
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

// acceptsProducerID reports whether an InitProducerID request that specifies p may proceed, like Kafka's
// isValidProducerId. nextProducer checks the epoch later. The request is accepted if:
//
//   - it specifies no producer, as a new instance does, which is entitled to fence the current one;
//   - the transactional ID is new or has expired (its epoch is negative), so there is nothing to compare with;
//   - it has the current producer ID; or
//   - it has the previous ID with an exhausted epoch, so the client has missed the response that replaced its ID.
func (t *transaction) acceptsProducerID(p machine.Producer) bool {
	return p == machine.NoProducer || t.producer.Epoch < 0 || p.ID == t.producer.ID ||
		p.ID == t.previousID && p.Epoch >= maxClientEpoch
}

// nextProducer returns the producer ID and epoch for an InitProducerID request, and the new value of previousEpoch. It
// follows KIP-360:
//
//   - A request without a producer bumps the epoch. No earlier epoch stays valid, so the old instance cannot take the
//     ID back.
//   - A request with the current epoch bumps it, and that epoch stays valid for a retry.
//   - A request with previousEpoch has missed the last bump, and gets the current producer again.
//   - A request with any other epoch is fenced.
//
// If the epochs are exhausted, a bump yields a new producer ID with epoch 0.
func (m *Machine) nextProducer(t *transaction, in *InitProducerID) (p machine.Producer, previousEpoch int16, err error) {
	requestEpoch, hasProducer := in.Producer.Epoch, in.Producer != machine.NoProducer
	switch {
	case hasProducer && t.producer.Epoch >= 0 && requestEpoch != t.producer.Epoch:
		if requestEpoch != t.previousEpoch {
			return p, 0, kafkaproto.ErrProducerFenced
		}
		m.keepSpareID(&in.NewID)
		return t.producer, t.previousEpoch, nil // the client has missed the last bump
	case hasProducer:
		previousEpoch = t.producer.Epoch
	default:
		previousEpoch = machine.NoProducer.Epoch
	}
	if t.epochExhausted() {
		return machine.Producer{ID: m.takeProducerID(&in.NewID), Epoch: 0}, previousEpoch, nil
	}
	if planted.Is(planted.NoNewEpoch) {
		return machine.Producer{ID: t.producer.ID, Epoch: max(t.producer.Epoch, 0)}, previousEpoch, nil
	}
	m.keepSpareID(&in.NewID)
	return machine.Producer{ID: t.producer.ID, Epoch: t.producer.Epoch + 1}, previousEpoch, nil
}
