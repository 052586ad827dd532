package txns

import (
	"time"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// This file defines the inputs of Machine.Step and the values of their replies. A delayed request keeps its input, so
// an input must not point into a buffer that is reused.

// NoProducerID means that there is no producer ID.
const NoProducerID = -1

// InitProducerID registers a producer under a transactional ID (API key 22). It aborts any transaction that the
// previous producer has left open, and fences that producer. The reply is the machine.Producer to use.
type InitProducerID struct {
	TransactionalID string
	Timeout         time.Duration // the transaction timeout
	// Producer is the client's current ID and epoch, which requests carry from version 3 on. It is machine.NoProducer
	// if the client specifies none.
	Producer machine.Producer
	// NewID is an unused producer ID, in case the machine needs one.
	NewID int64
}

// AddPartitions adds partitions to the transaction, and begins one if none is open (API keys 24 and 25). The reply is
// nil. The caller has checked that the partitions exist.
type AddPartitions struct {
	TransactionalID string
	Producer        machine.Producer
	Partitions      []machine.Place
	Version         int16 // the transaction version that the client's request implies
	// AtOnce makes the request fail immediately with CONCURRENT_TRANSACTIONS instead of waiting for the markers of the
	// previous transaction. It is for senders that retry on their own.
	AtOnce bool
}

// VerifyPartitions checks whether partitions belong to the open transaction (API key 24, version 4, VerifyOnly). The
// reply is an []error with one element for each partition, in order.
type VerifyPartitions struct {
	TransactionalID string
	Producer        machine.Producer
	Partitions      []machine.Place
	// Tokens is empty, or has the Marker.Token of each partition.
	Tokens []uint64
}

// EndTxn commits or aborts a transaction (API key 26). The reply is the machine.Producer to use for the next
// transaction. Under transaction version 1 the producer does not change, and the reply is machine.NoProducer.
type EndTxn struct {
	TransactionalID string
	Producer        machine.Producer
	Commit          bool
	Version         int16
	// NewID is an unused producer ID, or NoProducerID. The machine needs one only when the epochs are exhausted, about
	// once in 32,767 transactions. If it then has none, the reply is ErrNeedsID, and the caller must retry with an ID.
	NewID int64
}

// Describe requests the state of one transactional ID (API key 65). The reply is a Description.
type Describe struct{ TransactionalID string }

// Description is the state of a transactional ID.
type Description struct {
	TransactionalID string
	State           string // Kafka's name: Empty, Ongoing, PrepareCommit, and so on
	Producer        machine.Producer
	Timeout         time.Duration
	StartedAt       kafkaproto.Timestamp // -1 if no transaction has begun
	Partitions      []machine.Place      // sorted; in a Prepare state, only those that still lack a marker
}

// List requests the transactional IDs of this coordinator that pass all filters (API key 66). The reply is a
// []Description, sorted by ID and without partitions.
type List struct {
	ProducerIDs []int64           // empty matches all
	States      []string          // empty matches all
	LongerThan  time.Duration     // negative matches all
	Matches     func(string) bool // filters by transactional ID; nil matches all
}

// TopicsDeleted notifies the machine that topics were deleted, so that it stops waiting for their markers. The reply is
// nil.
type TopicsDeleted struct{ Names []string }

// TimerFired is the input for an expired timer that a Result has set.
type TimerFired struct{ Key string }

// Marker is the message of a machine.Send. It requests a marker that ends the producer's transaction in the destination
// partition. The outcome has no error once the marker is committed, and has ErrNoPartition if the sender is certain
// that the partition does not exist. If its Answer is a MarkerRejected, the marker was not written.
type Marker struct {
	TransactionalID  string
	Producer         machine.Producer
	Commit           bool
	CoordinatorEpoch int32
	Version          int16
	// Token is the partition leader's name for the transaction, or 0 if the coordinator does not know it. Under version 1, it
	// keeps a delayed marker from ending the producer's next transaction (partition/marker_tokens.go).
	Token uint64
	// DecidedAt is the time of the Prepare record under version 1, and 0 otherwise; see partition.Marker.
	DecidedAt kafkaproto.Timestamp

	decision uint64 // transaction.decision
}

// MarkerRejected is the response of a partition leader that needs another Marker.Token.
type MarkerRejected struct{ Token uint64 }

// Writes reports whether an input is of a kind that writes a record when it succeeds. It is meant for
// coordinator.Options.Writes.
func Writes(input any) bool {
	switch input.(type) {
	case InitProducerID, AddPartitions, EndTxn:
		return true
	}
	return false
}
