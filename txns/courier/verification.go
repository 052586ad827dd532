package courier

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/backoff"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/peer"
	"github.com/streambus/streambus/txns"
)

// firstBackoff is the wait before a question is repeated for the first time. It doubles each time, up to Settings.RetryBackoff.
const firstBackoff = time.Millisecond

// question asks the coordinator of a transactional id whether partitions are in a transaction, or to add them.
type question struct {
	c       *Courier
	txn     transaction
	asked   []askedPartition
	until   time.Time // no repetition begins later
	retries int
}

// transaction is what a question is about, beside the partitions.
type transaction struct {
	id       string // the transactional id
	producer machine.Producer
	add      bool // the partitions are to be added
}

// askedPartition is a partition that waits for the answer.
type askedPartition struct {
	at   machine.Place
	done func(error)
}

// gathered are questions that wait for SendGathered.
type gathered struct {
	mu    sync.Mutex
	byTxn map[transaction]*question
}

// Verify implements partition.Verifier. The error is the coordinator's own, NETWORK_EXCEPTION if its node does not answer, or
// COORDINATOR_NOT_AVAILABLE if there is none.
//
// While the markers of the transaction before are missing, or the coordinator moves to another node, the question is repeated for a moment:
// so clients need not repeat theirs, which would take longer.
func (c *Courier) Verify(r partition.VerifyRequest, done func(error)) {
	settings := c.Settings()
	if !r.Add && !settings.VerifyClients {
		done(nil)
		return
	}
	topic, ok := c.Image().TopicByID(r.Partition.Topic)
	if !ok {
		done(kafkaproto.ErrUnknownTopicOrPartition)
		return
	}
	asked := askedPartition{at: machine.Place{Topic: topic.Name, Partition: int32(r.Partition.Partition)}, done: done}
	txn := transaction{id: r.TransactionalID, producer: machine.Producer{ID: int64(r.ProducerID), Epoch: int16(r.ProducerEpoch)}, add: r.Add}
	q := &question{c: c, txn: txn, asked: []askedPartition{asked}, until: c.Clock.Now().Add(settings.RetryTime)}
	if !r.Gather {
		q.ask()
		return
	}
	c.gathered.mu.Lock()
	defer c.gathered.mu.Unlock()
	if first := c.gathered.byTxn[txn]; first != nil {
		first.asked = append(first.asked, asked)
		return
	}
	if c.gathered.byTxn == nil {
		c.gathered.byTxn = map[transaction]*question{}
	}
	c.gathered.byTxn[txn] = q
}

// SendGathered asks all questions about a transactional id that were gathered (partition.VerifyRequest.Gather), as one: a transaction with
// many partitions would have the coordinator write as many records, each with all partitions so far.
func (c *Courier) SendGathered(transactionalID string) {
	var all []*question
	c.gathered.mu.Lock()
	for txn, q := range c.gathered.byTxn {
		if txn.id == transactionalID {
			all = append(all, q)
			delete(c.gathered.byTxn, txn)
		}
	}
	c.gathered.mu.Unlock()
	for _, q := range all {
		q.ask()
	}
}

// ask asks whoever coordinates the transactional id now. What follows an answer may append and wait, so it never runs on a goroutine that brings
// the answer later: that may be the storage engine's.
func (q *question) ask() {
	node, shard, err := CoordinatorOf(q.c.Image(), q.txn.id)
	switch {
	case err != nil:
		q.answered(nil, err)
	case node == q.c.NodeID:
		q.askHere(shard)
	default:
		q.c.questions.add(node, []*question{q}, q.c.sendQuestions)
	}
}

// askHere asks a coordinator on this node. Where all batches that wait are preceded by its records, their flush serves these, too.
func (q *question) askHere(shard int32) {
	submit := q.c.Transactions.SubmitContinued
	coordinator := q.c.partitionAt(machine.Place{Topic: kafkaproto.TransactionsTopic, Partition: shard})
	if coordinator == nil || slices.ContainsFunc(q.asked, func(p askedPartition) bool { return !q.c.Precedes(coordinator, p.at) }) {
		submit = q.c.Transactions.Submit
	}
	var inTime partition.InlineAnswer
	var each []error
	submit(shard, q.input(), func(value any, err error) {
		each, _ = value.([]error)
		if !inTime.Set(err) {
			go q.answered(each, err)
		}
	})
	if ok, err := inTime.Get(); ok {
		q.answered(each, err)
	}
}

func (q *question) input() any {
	places := make([]machine.Place, len(q.asked))
	for i := range q.asked {
		places[i] = q.asked[i].at
	}
	if q.txn.add {
		return txns.AddPartitions{TransactionalID: q.txn.id, Producer: q.txn.producer, Partitions: places, Version: 2}
	}
	return txns.VerifyPartitions{TransactionalID: q.txn.id, Producer: q.txn.producer, Partitions: places}
}

func (q *question) key() string { return q.txn.id }

// sendQuestions asks a coordinator on another node, and waits for the answer.
func (c *Courier) sendQuestions(node int32, questions []*question) {
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	for _, q := range questions {
		req.Transactions = append(req.Transactions, q.entry())
	}
	watch := c.watch(func() bool {
		image := c.Image()
		return slices.ContainsFunc(questions, func(q *question) bool {
			coordinator, _, err := CoordinatorOf(image, q.txn.id)
			return err == nil && coordinator == node
		})
	})
	defer watch.stop()
	ctx, cancel := context.WithTimeout(watch.ctx, c.Settings().MarkerTimeout)
	defer cancel()
	codes, err := codesOf(c.Peers.Do(ctx, node, peer.QuestionsLane, req))
	go func() { // what follows may append, and the next request must not wait for that
		for _, q := range questions {
			q.answered(q.errors(codes[q.txn.id]), err)
		}
	}()
}

// codesOf returns the codes of a coordinator's answer by transactional id, or the error that is for all questions.
func codesOf(answer kmsg.Response, err error) (map[string]map[machine.Place]int16, error) {
	if err != nil {
		return nil, kafkaproto.ErrNetworkException.With("the transaction coordinator is unreachable: %w", err)
	}
	resp := answer.(*kmsg.AddPartitionsToTxnResponse)
	switch resp.ErrorCode {
	case 0:
	case kafkaproto.ErrClusterAuthorizationFailed.Num: // which is about this node, not about the client
		return nil, kafkaproto.ErrInvalidTxnState.With("this node is not authorized by the transaction coordinator")
	default:
		return nil, kafkaproto.ErrorForCode(resp.ErrorCode)
	}
	all := map[string]map[machine.Place]int16{}
	for _, t := range resp.Transactions {
		codes := map[machine.Place]int16{}
		for _, topic := range t.Topics {
			for _, p := range topic.Partitions {
				codes[machine.Place{Topic: topic.Topic, Partition: p.Partition}] = p.ErrorCode
			}
		}
		all[t.TransactionalID] = codes
	}
	return all, nil
}

// errors are those of the question's partitions.
func (q *question) errors(codes map[machine.Place]int16) []error {
	each := make([]error, len(q.asked))
	for i, p := range q.asked {
		code, ok := codes[p.at]
		switch {
		case !ok:
			each[i] = kafkaproto.ErrNetworkException.With("the coordinator returned no result for partition %s-%d", p.at.Topic, p.at.Partition)
		case code != 0:
			each[i] = kafkaproto.ErrorForCode(code)
		}
	}
	return each
}

// entry is the question's part of a request.
func (q *question) entry() kmsg.AddPartitionsToTxnRequestTransaction {
	t := kmsg.AddPartitionsToTxnRequestTransaction{
		TransactionalID: q.txn.id, ProducerID: q.txn.producer.ID, ProducerEpoch: q.txn.producer.Epoch, VerifyOnly: !q.txn.add,
	}
	for _, p := range q.asked {
		if n := len(t.Topics); n == 0 || t.Topics[n-1].Topic != p.at.Topic {
			t.Topics = append(t.Topics, kmsg.AddPartitionsToTxnRequestTransactionTopic{Topic: p.at.Topic})
		}
		last := &t.Topics[len(t.Topics)-1]
		last.Partitions = append(last.Partitions, p.at.Partition)
	}
	return t
}

// answered ends the question for partitions that have their answer, and has it repeated for the others.
func (q *question) answered(each []error, err error) {
	repeated := q.asked[:0:0]
	isLast := q.c.Clock.Now().Add(q.delay()).After(q.until)
	for i, p := range q.asked {
		why := err
		if why == nil && i < len(each) {
			why = each[i]
		}
		if why != nil && passes(why) && !isLast {
			repeated = append(repeated, p)
			continue
		}
		p.done(why)
	}
	if len(repeated) == 0 {
		return
	}
	q.asked = repeated
	wait := q.delay()
	q.retries++
	q.c.Clock.AfterFunc(wait, q.ask)
}

// passes tells whether the reason of an error may be gone in a moment.
func passes(err error) bool {
	return errors.Is(err, kafkaproto.ErrConcurrentTransactions) || errors.Is(err, kafkaproto.ErrNotCoordinator) ||
		errors.Is(err, kafkaproto.ErrCoordinatorLoadInProgress) || errors.Is(err, kafkaproto.ErrCoordinatorNotAvailable) ||
		errors.Is(err, kafkaproto.ErrNetworkException)
}

// CoordinatorOf finds who coordinates a transactional id: a node, and the partition of __transaction_state. The error is
// COORDINATOR_NOT_AVAILABLE while nobody does.
func CoordinatorOf(image *controller.Image, transactionalID string) (node, shard int32, err error) {
	topic, ok := image.Topic(kafkaproto.TransactionsTopic)
	if !ok {
		return 0, 0, kafkaproto.ErrCoordinatorNotAvailable
	}
	shard = kafkaproto.CoordinatorPartition(transactionalID, int32(len(topic.Partitions)))
	if node = topic.Partitions[shard].Leader; node == controller.NoLeader {
		return 0, 0, kafkaproto.ErrCoordinatorNotAvailable
	}
	return node, shard, nil
}

// delay returns the backoff before the next retry.
func (q *question) delay() time.Duration {
	return backoff.Delay(firstBackoff, max(q.c.Settings().RetryBackoff, firstBackoff), q.retries)
}
