package broker

import (
	"errors"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Shared code of the transaction handlers: submitting inputs to a coordinator, and mapping errors for old clients.

// submitToTransaction passes an input of package txns to a transactional id's coordinator. done is called once, on any
// goroutine, possibly before submitToTransaction returns. It must not block.
func (s *Server) submitToTransaction(transactionalID string, input any, done func(value any, err error)) {
	if s.txns == nil {
		done(nil, kafkaproto.ErrCoordinatorNotAvailable)
		return
	}
	n, ok := s.txns.Partitions()
	if !ok {
		// __transaction_state does not exist yet. This error makes the client send FindCoordinator, which creates it.
		done(nil, kafkaproto.ErrNotCoordinator)
		return
	}
	s.txns.Submit(kafkaproto.CoordinatorPartition(transactionalID, n), input, done)
}

// fencedCode returns the code for a coordinator's error. since is the API version that introduced PRODUCER_FENCED;
// older versions get INVALID_PRODUCER_EPOCH instead.
func fencedCode(err error, version, since int16) int16 {
	if version < since && errors.Is(err, kafkaproto.ErrProducerFenced) {
		return kafkaproto.ErrInvalidProducerEpoch.Num
	}
	return kafkaproto.Code(err)
}

// transactionProtocol is the level of transaction support that a client's Produce or TxnOffsetCommit version implies.
type transactionProtocol int

const (
	// addsPartitionsItself means that the client sends AddPartitionsToTxn before it writes to a partition.
	addsPartitionsItself transactionProtocol = iota
	// knowsAbortable is like addsPartitionsItself, but the client also understands TRANSACTION_ABORTABLE.
	knowsAbortable
	// brokerAddsPartitions means that the partition leader adds the partition to the transaction (KIP-890).
	brokerAddsPartitions
)

// verificationError maps the coordinator's error from a partition verification to an error that the producer
// understands.
func verificationError(err error, client transactionProtocol) error {
	switch code := kafkaproto.ErrorForCode(kafkaproto.Code(err)); code {
	case kafkaproto.ErrProducerFenced:
		return kafkaproto.ErrInvalidProducerEpoch
	case kafkaproto.ErrTransactionAbortable:
		if client == addsPartitionsItself {
			return kafkaproto.ErrInvalidTxnState.With("Partition was not added to the transaction")
		}
	case kafkaproto.ErrConcurrentTransactions:
		if client != brokerAddsPartitions {
			return unverified(code)
		}
	case kafkaproto.ErrCoordinatorLoadInProgress, kafkaproto.ErrCoordinatorNotAvailable, kafkaproto.ErrNotCoordinator, kafkaproto.ErrNetworkException:
		return unverified(code)
	}
	return err
}

// unverified returns NOT_ENOUGH_REPLICAS, which clients retry without first looking for another leader.
func unverified(why *kafkaproto.Error) error {
	return kafkaproto.ErrNotEnoughReplicas.With("Unable to verify the partition has been added to the transaction. Underlying error: %s", why.Name)
}

// resolvePartitions returns those of a topic's partitions that exist, using the topic name from the metadata. errs has
// one element per requested partition, which is UNKNOWN_TOPIC_OR_PARTITION for those that do not exist.
func resolvePartitions(image *controller.Image, topic string, partitions []int32) (found []machine.Place, errs []error) {
	t, ok := image.Topic(topic)
	errs = make([]error, len(partitions))
	for i, p := range partitions {
		if !ok || !hasPartition(t, p) {
			errs[i] = kafkaproto.ErrUnknownTopicOrPartition
			continue
		}
		found = append(found, machine.Place{Topic: t.Name, Partition: p})
	}
	return found, errs
}
