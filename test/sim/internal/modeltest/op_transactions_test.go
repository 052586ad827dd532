package modeltest

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	longTransactionMillis  = 900_000
	shortTransactionMillis = 300
)

// fencedErrors are the responses to a producer whose transaction the coordinator has aborted.
var fencedErrors = []error{kerr.ProducerFenced, kerr.InvalidProducerEpoch, kerr.InvalidTxnState, kerr.TransactionAbortable}

// transactionalProducer is one instance of a transactional ID. Even-numbered producers use transaction version 2 (KIP-890), odd ones version 1.
type transactionalProducer struct {
	*producer
	name      string // the transactional ID, and the group that it commits offsets for
	v2        bool
	txn       *transaction // nil between transactions
	abandoned bool         // txn is left to time out
}

// version picks a request version: the broker infers the transaction version from it.
func (tp *transactionalProducer) version(firstOfV2 int16) int16 {
	if tp.v2 {
		return firstOfV2
	}
	return firstOfV2 - 1
}

func (tp *transactionalProducer) begin() *transaction {
	if tp.txn == nil {
		tp.txn = &transaction{outcome: open, offsets: map[*partition]int64{}}
	}
	return tp.txn
}

func (tp *transactionalProducer) produceRequest(p *partition, records []byte) *kmsg.ProduceRequest {
	req := produceRequest(p, records)
	req.Version = tp.version(12)
	req.TransactionID = &tp.name
	return req
}

// newInstance initializes a transactional ID, which aborts the transaction of its previous instance.
func (r *run) newInstance(n int, timeoutMillis int32) *transactionalProducer {
	if old := r.transactional[n]; old != nil && old.txn != nil {
		old.txn.outcome = aborted
	}
	tp := &transactionalProducer{name: fmt.Sprint("txn-", n), v2: n%2 == 0}
	tp.producer = r.initProducer(transactionCoordinator(tp.name), &tp.name, timeoutMillis)
	r.transactional[n] = tp
	return tp
}

// instance returns a usable instance of a transactional ID.
func (r *run) instance(n int) *transactionalProducer {
	tp := r.transactional[n]
	if tp != nil && tp.abandoned {
		r.awaitTransactionComplete(tp)
		r.mustBeFenced(r.sendEndTxn(tp, committed))
	}
	if tp == nil || tp.abandoned {
		return r.newInstance(n, longTransactionMillis)
	}
	return tp
}

func (r *run) mustBeFenced(err error) {
	if !isAny(err, fencedErrors...) {
		r.failf("fenced producer is rejected", "got error %v", err)
	}
}

func (r *run) writeTransactional(tp *transactionalProducer, p *partition, keys string) error {
	txn := tp.begin()
	if !slices.Contains(txn.partitions, p) {
		if err := r.addPartitionToTxn(tp, p); err != nil {
			return err
		}
		txn.partitions = append(txn.partitions, p)
	}
	return r.writeSequenced(tp.producer, p, r.newBatch(p, keys, txn), tp.produceRequest)
}

func (r *run) addPartitionToTxn(tp *transactionalProducer, p *partition) error {
	if tp.v2 {
		return nil // the produce request adds it
	}
	return retry(func() error {
		return call(r.client, transactionCoordinator(tp.name), &kmsg.AddPartitionsToTxnRequest{
			Version: 3, TransactionalID: tp.name, ProducerID: tp.id, ProducerEpoch: tp.epoch,
			Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: p.name, Partitions: []int32{p.index}}},
		}, func(resp *kmsg.AddPartitionsToTxnResponse) int16 { return resp.Topics[0].Partitions[0].ErrorCode })
	})
}

func (r *run) sendEndTxn(tp *transactionalProducer, end outcome) error {
	return retry(func() error {
		resp, err := send[*kmsg.EndTxnResponse](r.client, transactionCoordinator(tp.name), &kmsg.EndTxnRequest{
			Version: tp.version(5), TransactionalID: tp.name, ProducerID: tp.id, ProducerEpoch: tp.epoch, Commit: end == committed,
		})
		err = cmp.Or(err, kerr.ErrorForCode(resp.ErrorCode))
		if err == nil && tp.v2 {
			tp.producer = newProducer(resp.ProducerID, resp.ProducerEpoch)
		}
		return err
	})
}

func (r *run) endTransaction(tp *transactionalProducer, end outcome) {
	if tp.txn == nil || end == open {
		return
	}
	r.must("transaction ends", r.sendEndTxn(tp, end))
	tp.txn.outcome = end
	tp.txn.ended = time.Now()
	if end == committed {
		for p, offset := range tp.txn.offsets {
			p.offsets[tp.name] = offset
		}
	}
	tp.txn = nil
}

func (r *run) awaitTransactionComplete(tp *transactionalProducer) {
	r.await("coordinator completes the transaction", func() error {
		req := &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{tp.name}}
		resp, err := send[*kmsg.DescribeTransactionsResponse](r.client, transactionCoordinator(tp.name), req)
		if err != nil {
			return err
		}
		result := resp.TransactionStates[0]
		if result.ErrorCode == 0 && !slices.Contains([]string{"Empty", "CompleteCommit", "CompleteAbort"}, result.State) {
			return fmt.Errorf("%s is in state %s", tp.name, result.State)
		}
		return kerr.ErrorForCode(result.ErrorCode)
	})
}

// transact writes in the producer's transaction, and then commits it, aborts it or leaves it open. With Verify it reads the partition
// at once, before background work can repair it.
type transact struct {
	target
	Producer int
	Batches  []string
	End      outcome
	Verify   bool `json:",omitempty"`
}

func (op *transact) generate(g *generator) {
	*op = transact{g.target(), g.producer(), g.batches(), pick(g, open, committed, committed, aborted, aborted), g.oneIn(2)}
}

func (op *transact) apply(r *run) {
	p := r.partition(op.target)
	tp := r.instance(op.Producer)
	for _, keys := range op.Batches {
		err := r.writeTransactional(tp, p, keys)
		if errors.Is(err, errSequenceLost) {
			r.newInstance(op.Producer, longTransactionMillis)
			return
		}
		r.must("transactional write is acknowledged", err)
	}
	r.endTransaction(tp, op.End)
	if op.Verify {
		r.verify(p, readOptions{})
	}
}

type endTransaction struct {
	Producer int
	End      outcome
}

func (op *endTransaction) generate(g *generator) {
	*op = endTransaction{g.producer(), pick(g, committed, aborted)}
}

func (op *endTransaction) apply(r *run) { r.endTransaction(r.instance(op.Producer), op.End) }

// fence starts a new instance of a transactional ID. The old one then tries to write and to commit.
type fence struct {
	target
	Producer int
}

func (op *fence) generate(g *generator) { *op = fence{g.target(), g.producer()} }

func (op *fence) apply(r *run) {
	p := r.partition(op.target)
	zombie := r.instance(op.Producer)
	zombie.begin()
	r.newInstance(op.Producer, longTransactionMillis)
	r.mustBeFenced(r.writeTransactional(zombie, p, "a"))
	r.mustBeFenced(r.sendEndTxn(zombie, committed))
}

// abandonTransaction leaves a transaction to time out during the following operations.
type abandonTransaction struct {
	target
	Producer int
	Batch    string
}

func (op *abandonTransaction) generate(g *generator) {
	*op = abandonTransaction{g.target(), g.producer(), g.batches()[0]}
}

func (op *abandonTransaction) apply(r *run) {
	p := r.partition(op.target)
	tp := r.newInstance(op.Producer, shortTransactionMillis)
	tp.abandoned = true
	tp.begin().outcome = aborted
	err := r.writeTransactional(tp, p, op.Batch)
	r.must("transactional write is acknowledged", ignore(err, fencedErrors...)) // the timeout may come first
}
