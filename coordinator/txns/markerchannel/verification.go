package markerchannel

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/coordinator/txns"
	"github.com/streambus/streambus/internal/concurrency/backoff"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/partition/interbroker"
)

// firstBackoff is the delay before the first retry of a verification. It doubles with each retry, up to
// Settings.RetryBackoff.
const firstBackoff = time.Millisecond

// verification is a request to a transaction coordinator to check that partitions belong to a transaction (version 1),
// or to add them to it (version 2).
type verification struct {
	c          *Courier
	txn        transaction
	partitions []pendingPartition
	deadline   time.Time // no retry starts after this time
	retries    int
}

// transaction identifies the transaction and the operation of a verification.
type transaction struct {
	id       string // the transactional ID
	producer machine.Producer
	add      bool // add the partitions instead of only checking them
}

// pendingPartition is a partition that waits for the result of a verification.
type pendingPartition struct {
	at    machine.Place
	token uint64
	done  func(error)
}

// gathered holds the verifications that wait for SendGathered.
type gathered struct {
	mu    sync.Mutex
	byTxn map[transaction]*verification
}

// Verify implements partition.Verifier. A partition leader calls it for the first batch of a transaction, and holds the
// batch until done is called. The batch is thus never durable before the coordinator's record that lists the partition.
//
// The error is the coordinator's own, NETWORK_EXCEPTION if its node does not respond, or COORDINATOR_NOT_AVAILABLE if
// there is no coordinator. While the markers of the previous transaction are pending or the coordinator is moving,
// Verify retries for up to Settings.RetryTime, which is faster than a retry by the client.
//
// Settings.VerifyClients can disable only the check. Under version 2 (r.Add) the request is always sent, because it is
// what adds the partition to the transaction.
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
	pending := pendingPartition{at: machine.Place{Topic: topic.Name, Partition: int32(r.Partition.Partition)}, token: r.Token, done: done}
	txn := transaction{id: r.TransactionalID, producer: machine.Producer{ID: int64(r.ProducerID), Epoch: int16(r.ProducerEpoch)}, add: r.Add}
	v := &verification{c: c, txn: txn, partitions: []pendingPartition{pending}, deadline: c.Clock.Now().Add(settings.RetryTime)}
	if !r.Gather {
		v.send()
		return
	}
	c.gathered.mu.Lock()
	defer c.gathered.mu.Unlock()
	if first := c.gathered.byTxn[txn]; first != nil {
		first.partitions = append(first.partitions, pending)
		return
	}
	if c.gathered.byTxn == nil {
		c.gathered.byTxn = map[transaction]*verification{}
	}
	c.gathered.byTxn[txn] = v
}

// SendGathered sends the verifications that Verify has held back for a transactional ID
// (partition.VerifyRequest.Gather), with all partitions of a transaction in one request. Adding n partitions one by one
// would make the coordinator write n records, each listing all partitions so far.
func (c *Courier) SendGathered(transactionalID string) {
	var all []*verification
	c.gathered.mu.Lock()
	for txn, v := range c.gathered.byTxn {
		if txn.id == transactionalID {
			all = append(all, v)
			delete(c.gathered.byTxn, txn)
		}
	}
	c.gathered.mu.Unlock()
	for _, v := range all {
		v.send()
	}
}

// send makes one attempt, addressed to the current coordinator of the transactional ID.
func (v *verification) send() {
	node, shard, err := CoordinatorOf(v.c.Image(), v.txn.id)
	switch {
	case err != nil:
		v.handleResult(nil, err)
	case node == v.c.NodeID:
		v.sendLocal(shard)
	default:
		v.c.verifications.add(node, []*verification{v}, v.c.sendVerifications)
	}
}

// sendLocal submits the verification to a coordinator on this node. If the coordinator's records precede the batches of
// all waiting partitions (Precedes), the reply need not wait for a sync, because the batches' sync covers the record
// too.
//
// Handling the result may append the waiting batches and block. A reply that arrives before submit returns is handled
// inline. A later one is handled on a new goroutine, because its callback may run on the storage engine's.
func (v *verification) sendLocal(shard int32) {
	submit := v.c.Transactions.SubmitContinued
	coordinator := v.c.localReplica(machine.Place{Topic: kafkaproto.TransactionsTopic, Partition: shard})
	if coordinator == nil || slices.ContainsFunc(v.partitions, func(p pendingPartition) bool { return !v.c.Precedes(coordinator, p.at) }) {
		submit = v.c.Transactions.Submit
	}
	var inline partition.InlineResult
	var errs []error
	submit(shard, v.input(), func(value any, err error) {
		errs, _ = value.([]error)
		if !inline.Set(err) {
			go v.handleResult(errs, err)
		}
	})
	if ok, err := inline.Get(); ok {
		v.handleResult(errs, err)
	}
}

func (v *verification) input() any {
	partitions := make([]machine.Place, len(v.partitions))
	for i := range v.partitions {
		partitions[i] = v.partitions[i].at
	}
	if v.txn.add {
		return txns.AddPartitions{TransactionalID: v.txn.id, Producer: v.txn.producer, Partitions: partitions, Version: 2}
	}
	tokens := make([]uint64, len(v.partitions))
	for i := range v.partitions {
		tokens[i] = v.partitions[i].token
	}
	return txns.VerifyPartitions{TransactionalID: v.txn.id, Producer: v.txn.producer, Partitions: partitions, Tokens: tokens}
}

func (v *verification) key() string { return v.txn.id }

// sendVerifications sends one AddPartitionsToTxn request to another node and waits for the response. It gives up early
// once the node coordinates none of the transactions.
func (c *Courier) sendVerifications(node int32, verifications []*verification) {
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	for _, v := range verifications {
		req.Transactions = append(req.Transactions, v.entry())
	}
	watch := c.watch(func() bool {
		image := c.Image()
		return slices.ContainsFunc(verifications, func(v *verification) bool {
			coordinator, _, err := CoordinatorOf(image, v.txn.id)
			return err == nil && coordinator == node
		})
	})
	defer watch.stop()
	ctx, cancel := context.WithTimeout(watch.ctx, c.Settings().MarkerTimeout)
	defer cancel()
	codes, err := codesOf(c.Peers.Do(ctx, node, interbroker.TxnVerificationLane, req))
	go func() { // handling the results may append, which must not delay the next request
		for _, v := range verifications {
			v.handleResult(v.partitionErrors(codes[v.txn.id]), err)
		}
	}()
}

// codesOf returns the error codes in a coordinator's response by transactional ID and partition, or an error that
// applies to the whole request.
func codesOf(response kmsg.Response, err error) (map[string]map[machine.Place]int16, error) {
	if err != nil {
		return nil, kafkaproto.ErrNetworkException.With("the transaction coordinator is unreachable: %w", err)
	}
	resp := response.(*kmsg.AddPartitionsToTxnResponse)
	switch resp.ErrorCode {
	case 0:
	case kafkaproto.ErrClusterAuthorizationFailed.Num: // this node lacks permission, not the client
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

// partitionErrors returns the error for each pending partition, in order.
func (v *verification) partitionErrors(codes map[machine.Place]int16) []error {
	errs := make([]error, len(v.partitions))
	for i, p := range v.partitions {
		code, ok := codes[p.at]
		switch {
		case !ok:
			errs[i] = kafkaproto.ErrNetworkException.With("the coordinator returned no result for partition %s-%d", p.at.Topic, p.at.Partition)
		case code != 0:
			errs[i] = kafkaproto.ErrorForCode(code)
		}
	}
	return errs
}

// entry returns the verification's entry in an AddPartitionsToTxn request.
func (v *verification) entry() kmsg.AddPartitionsToTxnRequestTransaction {
	t := kmsg.AddPartitionsToTxnRequestTransaction{
		TransactionalID: v.txn.id, ProducerID: v.txn.producer.ID, ProducerEpoch: v.txn.producer.Epoch, VerifyOnly: !v.txn.add,
	}
	for _, p := range v.partitions {
		if n := len(t.Topics); n == 0 || t.Topics[n-1].Topic != p.at.Topic {
			t.Topics = append(t.Topics, kmsg.AddPartitionsToTxnRequestTransactionTopic{Topic: p.at.Topic})
		}
		last := &t.Topics[len(t.Topics)-1]
		last.Partitions = append(last.Partitions, p.at.Partition)
		if t.VerifyOnly {
			appendToken(&last.UnknownTags, p.token)
		}
	}
	return t
}

// handleResult completes the partitions that have a final result, and schedules a retry for those with a retriable
// error. If the retry would start after the deadline, that error is final too. err applies to all partitions, and takes
// precedence over their individual errors.
func (v *verification) handleResult(errs []error, err error) {
	retry := v.partitions[:0:0]
	lastAttempt := v.c.Clock.Now().Add(v.delay()).After(v.deadline)
	for i, p := range v.partitions {
		partitionErr := err
		if partitionErr == nil && i < len(errs) {
			partitionErr = errs[i]
		}
		if partitionErr != nil && retriable(partitionErr) && !lastAttempt {
			retry = append(retry, p)
			continue
		}
		p.done(partitionErr)
	}
	if len(retry) == 0 {
		return
	}
	v.partitions = retry
	wait := v.delay()
	v.retries++
	v.c.Clock.AfterFunc(wait, v.send)
}

// retriable reports whether err is likely to clear within moments.
func retriable(err error) bool {
	return errors.Is(err, kafkaproto.ErrConcurrentTransactions) || errors.Is(err, kafkaproto.ErrNotCoordinator) ||
		errors.Is(err, kafkaproto.ErrCoordinatorLoadInProgress) || errors.Is(err, kafkaproto.ErrCoordinatorNotAvailable) ||
		errors.Is(err, kafkaproto.ErrNetworkException)
}

// CoordinatorOf returns the coordinator of a transactional ID: its node and its partition of __transaction_state. The
// error is COORDINATOR_NOT_AVAILABLE if the topic does not exist or the partition has no leader.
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
func (v *verification) delay() time.Duration {
	return backoff.Delay(firstBackoff, max(v.c.Settings().RetryBackoff, firstBackoff), v.retries)
}
