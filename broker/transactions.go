package broker

import (
	"errors"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Shared code of the transaction handlers: submitting inputs to a coordinator, and mapping errors for old clients.

// askTransaction sends an input of package txns to a transactional id's coordinator. done is called once, on any goroutine, perhaps before
// askTransaction returns. It must not block.
func (s *Server) askTransaction(transactionalID string, input any, done func(value any, err error)) {
	if s.txns == nil {
		done(nil, kafkaproto.ErrCoordinatorNotAvailable)
		return
	}
	n, ok := s.txns.Partitions()
	if !ok {
		// The topic of the coordinators does not exist yet. The client then sends FindCoordinator, which creates it.
		done(nil, kafkaproto.ErrNotCoordinator)
		return
	}
	s.txns.Submit(kafkaproto.CoordinatorPartition(transactionalID, n), input, done)
}

// fencedCode returns the code of a coordinator's error. Clients before the version in which an API got PRODUCER_FENCED know
// INVALID_PRODUCER_EPOCH instead.
func fencedCode(err error, version, since int16) int16 {
	if version < since && errors.Is(err, kafkaproto.ErrProducerFenced) {
		return kafkaproto.ErrInvalidProducerEpoch.Num
	}
	return kafkaproto.Code(err)
}

// transactionProtocol is what a client knows of transactions, by the version of its Produce or TxnOffsetCommit request.
type transactionProtocol int

const (
	// addsPartitionsItself: the client tells the coordinator of partitions before it writes to them.
	addsPartitionsItself transactionProtocol = iota
	// knowsAbortable: the same, and the client knows TRANSACTION_ABORTABLE.
	knowsAbortable
	// brokerAddsPartitions: the partition's leader tells the coordinator (KIP-890).
	brokerAddsPartitions
)

// verificationError turns a coordinator's error about a partition into the one for who writes to it.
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

// unverified is an error after which clients repeat a request, without looking for another leader first.
func unverified(why *kafkaproto.Error) error {
	return kafkaproto.ErrNotEnoughReplicas.With("Unable to verify the partition has been added to the transaction. Underlying error: %s", why.Name)
}

// placesOf returns the partitions of a topic with the name that the metadata has, or UNKNOWN_TOPIC_OR_PARTITION for each that does not exist.
func placesOf(image *controller.Image, topic string, partitions []int32) (places []machine.Place, errs []error) {
	t, ok := image.Topic(topic)
	errs = make([]error, len(partitions))
	for i, p := range partitions {
		if !ok || !hasPartition(t, p) {
			errs[i] = kafkaproto.ErrUnknownTopicOrPartition
			continue
		}
		places = append(places, machine.Place{Topic: t.Name, Partition: p})
	}
	return places, errs
}
