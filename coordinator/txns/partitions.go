package txns

import "github.com/streambus/streambus/kafkaproto"

// addPartitions adds partitions to the open transaction, or begins a transaction with them. It writes a record if the
// ID is idle, because the transaction and its timeout begin now, or if a partition is new. Otherwise the request is a
// retry and writes nothing. Its reply still waits for the earlier record, because shard parks every reply until the
// preceding records are committed.
func (m *Machine) addPartitions(req request, in *AddPartitions) {
	t := m.transactions[in.TransactionalID]
	switch {
	case in.TransactionalID == "":
		m.reply(req.id, nil, kafkaproto.ErrInvalidRequest)
		return
	case t == nil:
		m.reply(req.id, nil, kafkaproto.ErrInvalidProducerIDMapping)
		return
	case t.preparing() && in.AtOnce:
		m.reply(req.id, nil, kafkaproto.ErrConcurrentTransactions)
		return
	case t.preparing(): // checked before the producer, because the client may already be using nextID
		m.delay(t, req)
		return
	}
	if err := t.checkProducer(in.Producer); err != nil {
		m.reply(req.id, nil, err)
		return
	}
	if t.idle() || !t.hasPartitions(in.Partitions) {
		m.write(t, t.withPartitions(in.Partitions, in.Version, m.timestamp()))
		m.armTimeout(t)
	}
	m.reply(req.id, nil, nil)
}

// verifyPartitions checks, for a partition leader, that a version 1 client has added the partitions to its open
// transaction (KIP-890). Without the check, a batch that arrives after the marker would open a transaction in the
// partition that the coordinator knows nothing about and never ends.
//
// It returns one error for each partition, or one for the whole request. It writes no record and never delays the
// request, because the partition leader retries. A delayed request may replace a token with that of an earlier transaction,
// which only makes the leader reject the marker once.
func (m *Machine) verifyPartitions(in *VerifyPartitions) ([]error, error) {
	t := m.transactions[in.TransactionalID]
	if in.TransactionalID == "" {
		return nil, kafkaproto.ErrInvalidRequest
	}
	if t == nil {
		return nil, kafkaproto.ErrInvalidProducerIDMapping
	}
	if err := t.checkProducer(in.Producer); err != nil {
		return nil, err
	}
	if t.preparing() {
		return nil, kafkaproto.ErrConcurrentTransactions
	}
	errs := make([]error, len(in.Partitions))
	for i := range in.Partitions {
		if !t.hasPartitions(in.Partitions[i : i+1]) {
			errs[i] = kafkaproto.ErrTransactionAbortable
		} else if i < len(in.Tokens) {
			t.setToken(in.Partitions[i], in.Tokens[i])
		}
	}
	return errs, nil
}
