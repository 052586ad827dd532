package modeltest

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// produce writes without a producer ID. With LeaderAck it uses acks=1, so a failover may truncate the records.
type produce struct {
	target
	Batches   []string
	LeaderAck bool `json:",omitempty"`
}

func (op *produce) generate(g *generator) { *op = produce{g.target(), g.batches(), g.oneIn(4)} }

func (op *produce) apply(r *run) {
	p := r.partition(op.target)
	for _, keys := range op.Batches {
		if !op.LeaderAck {
			r.writePlain(p, keys, nil)
			continue
		}
		r.await("write is acknowledged", func() error {
			req := produceRequest(p, r.newBatch(p, keys, nil).encode(noProducer, -1))
			req.Acks = 1
			_, err := r.sendProduce(p, req)
			return err
		})
	}
}

func (r *run) newBatch(p *partition, keys string, txn *transaction) *batch {
	r.batches++
	return p.newBatch(r.batches, keys, txn)
}

// writePlain writes until a batch is acknowledged. A failed attempt may be in the log, so each attempt is a new batch of the model.
// A value that is not nil replaces that of the first record.
func (r *run) writePlain(p *partition, keys string, value []byte) *batch {
	return r.writeAs("write is acknowledged", p, keys, value)
}

// writeAs is writePlain under the name of another check.
func (r *run) writeAs(check string, p *partition, keys string, value []byte) (b *batch) {
	r.await(check, func() error {
		leader, err := p.resolve(r.client)
		if err != nil {
			return err
		}
		b = r.newBatch(p, keys, nil)
		if value != nil {
			b.records[0].value = value
		}
		base, err := r.sendProduce(broker(leader), produceRequest(p, b.encode(noProducer, -1)))
		if err == nil {
			r.must("offsets are assigned once", p.acknowledge(b, base))
		}
		return err
	})
	return b
}

func produceRequest(p *partition, records []byte) *kmsg.ProduceRequest {
	return &kmsg.ProduceRequest{
		Version: 13, Acks: -1, TimeoutMillis: requestTimeoutMillis,
		Topics: []kmsg.ProduceRequestTopic{{
			Topic: p.name, TopicID: p.topic.id,
			Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: p.index, Records: records}},
		}},
	}
}

func (c *client) sendProduce(leader destination, req *kmsg.ProduceRequest) (base int64, err error) {
	resp, err := send[*kmsg.ProduceResponse](c, leader, req)
	if err != nil {
		return 0, err
	}
	return produceResult(resp)
}

func produceResult(resp *kmsg.ProduceResponse) (base int64, err error) {
	result := resp.Topics[0].Partitions[0]
	err = kerr.ErrorForCode(result.ErrorCode)
	if err != nil && result.ErrorMessage != nil {
		err = fmt.Errorf("%w (%s)", err, *result.ErrorMessage)
	}
	return result.BaseOffset, err
}

type identity struct {
	id    int64
	epoch int16
}

var noProducer = identity{-1, -1}

// producer is an idempotent producer in one epoch.
type producer struct {
	identity
	last map[*partition]*lastWrite
}

type lastWrite struct {
	batch        *batch
	request      *kmsg.ProduceRequest
	nextSequence int32
	expired      bool
}

func newProducer(id int64, epoch int16) *producer {
	return &producer{identity{id, epoch}, map[*partition]*lastWrite{}}
}

// remembered reports whether every replica must know the producer's last batch.
func (pr *producer) remembered(p *partition) bool {
	last := pr.last[p]
	return last != nil && !last.expired && last.batch.base >= p.deletedTo && last.batch.expiresAt == never
}

func (r *run) initProducer(to destination, transactionalID *string, timeoutMillis int32) (pr *producer) {
	r.await("producer is initialized", func() error {
		resp, err := send[*kmsg.InitProducerIDResponse](r.client, to, &kmsg.InitProducerIDRequest{
			Version: 5, TransactionalID: transactionalID, TransactionTimeoutMillis: timeoutMillis, ProducerID: -1, ProducerEpoch: -1,
		})
		pr = newProducer(resp.ProducerID, resp.ProducerEpoch)
		return cmp.Or(err, kerr.ErrorForCode(resp.ErrorCode))
	})
	return pr
}

// errSequenceLost means that the partition has legitimately lost the producer's state. A client continues with a new epoch.
var errSequenceLost = errors.New("the partition no longer knows the producer's sequence")

// writeSequenced sends the same batch until it is acknowledged or rejected.
func (r *run) writeSequenced(pr *producer, p *partition, b *batch, request func(*partition, []byte) *kmsg.ProduceRequest) error {
	var sequence int32
	if last := pr.last[p]; last != nil {
		sequence = last.nextSequence
	}
	req := request(p, b.encode(pr.identity, sequence))
	var base int64
	err := retry(func() (err error) {
		base, err = r.sendProduce(p, req)
		return err
	})
	if errors.Is(err, kerr.OutOfOrderSequenceNumber) && sequence > 0 && !pr.remembered(p) {
		return errSequenceLost
	}
	if err != nil {
		return fmt.Errorf("%v: %w", p, err)
	}
	r.must("offsets are assigned once", p.acknowledge(b, base))
	pr.last[p] = &lastWrite{batch: b, request: req, nextSequence: sequence + int32(len(b.records))}
	return nil
}

type produceIdempotent struct {
	target
	Producer int
	Batches  []string
}

func (op *produceIdempotent) generate(g *generator) {
	*op = produceIdempotent{g.target(), g.producer(), g.batches()}
}

func (op *produceIdempotent) apply(r *run) {
	p := r.partition(op.target)
	if r.idempotent[op.Producer] == nil {
		r.idempotent[op.Producer] = r.initProducer(anyBroker{}, nil, 0)
	}
	for _, keys := range op.Batches {
		pr := r.idempotent[op.Producer]
		err := r.writeSequenced(pr, p, r.newBatch(p, keys, nil), produceRequest)
		if errors.Is(err, errSequenceLost) {
			r.idempotent[op.Producer] = newProducer(pr.id, pr.epoch+1)
			continue
		}
		r.must("idempotent write is acknowledged", err)
	}
}

// resend repeats each producer's last batch, as after a lost response.
type resend struct{ target }

func (op *resend) generate(g *generator) { op.target = g.target() }
func (op *resend) apply(r *run)          { r.verifyDeduplication(r.partition(op.target)) }

func (r *run) verifyDeduplication(p *partition) {
	const check = "retry is deduplicated"
	for _, pr := range r.producers() {
		last := pr.last[p]
		if !pr.remembered(p) || last.batch.txn != nil && last.batch.outcome() != open {
			continue
		}
		r.await(check, func() error {
			base, err := r.sendProduce(p, last.request)
			if err == nil && base != last.batch.base {
				r.failf(check, "%v: the batch at offset %d was written again at %d", p, last.batch.base, base)
			}
			return err
		})
	}
}

func (r *run) producers() []*producer {
	all := sortedValues(r.idempotent)
	for _, tp := range sortedValues(r.transactional) {
		all = append(all, tp.producer)
	}
	return all
}

// expireProducers lowers producer.id.expiration.ms until the leaders have dropped all producers without an open transaction.
type expireProducers struct{}

func (*expireProducers) generate(*generator) {}

func (*expireProducers) apply(r *run) {
	r.withProducerExpiry(func() {
		for _, p := range r.partitions() {
			r.awaitProducersExpired(p)
		}
	})
}

func (r *run) withProducerExpiry(do func()) {
	for _, pr := range r.producers() {
		for _, last := range pr.last {
			last.expired = last.batch.outcome() != open
		}
	}
	r.setConfigs(kmsg.ConfigResourceTypeBroker, "", map[string]string{"producer.id.expiration.ms": "1"})
	do()
	r.setConfigs(kmsg.ConfigResourceTypeBroker, "", map[string]string{"producer.id.expiration.ms": "86400000"})
}

func (r *run) awaitProducersExpired(p *partition) {
	r.await("idle producers expire", func() error {
		active, err := r.describeProducers(p.topicPartition)
		for _, a := range active {
			if a.CurrentTxnStartOffset < 0 {
				return fmt.Errorf("%v still has producer %d", p, a.ProducerID)
			}
		}
		return err
	})
}

func (r *run) describeProducers(tp topicPartition) ([]kmsg.DescribeProducersResponseTopicPartitionActiveProducer, error) {
	resp, err := send[*kmsg.DescribeProducersResponse](r.client, tp, &kmsg.DescribeProducersRequest{
		Topics: []kmsg.DescribeProducersRequestTopic{{Topic: tp.name, Partitions: []int32{tp.index}}},
	})
	if err != nil {
		return nil, err
	}
	result := resp.Topics[0].Partitions[0]
	return result.ActiveProducers, kerr.ErrorForCode(result.ErrorCode)
}
