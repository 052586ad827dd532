package txns

import (
	"time"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Inputs of Machine.Step, and the responses returned in Reply.Value. A waiting request keeps its input, so nothing in it may point into a
// buffer that is used again.

// NoProducerID stands where there is no producer id.
const NoProducerID = -1

// InitProducerID begins a producer's life under a transactional id (key 22): it ends what the producer before has left open, and
// keeps it from writing any more. Answered with the machine.Producer to use.
type InitProducerID struct {
	TransactionalID string
	Timeout         time.Duration // of each transaction
	// Producer is what the client believes to be, from version 3 on; machine.NoProducer if it says nothing.
	Producer machine.Producer
	// NewID is an id that nobody has been given yet.
	NewID int64
}

// AddPartitions adds partitions to the transaction, and begins it if none is open (keys 24 and 25). Answered with nil. That the
// partitions exist was asked before.
type AddPartitions struct {
	TransactionalID string
	Producer        machine.Producer
	Partitions      []machine.Place
	Version         int16 // of transactions, as the client's request implies
	// AtOnce: the request does not wait for the markers of the transaction before. Whoever has sent it asks again.
	AtOnce bool
}

// VerifyPartitions asks whether partitions belong to the open transaction (key 24, version 4, VerifyOnly). Answered with []error, one
// for each partition in order.
type VerifyPartitions struct {
	TransactionalID string
	Producer        machine.Producer
	Partitions      []machine.Place
}

// EndTxn commits or aborts (key 26). Answered with the machine.Producer to use from now on; under version 1 that is
// machine.NoProducer, for it stays the same.
type EndTxn struct {
	TransactionalID string
	Producer        machine.Producer
	Commit          bool
	Version         int16
	// NewID is an id that nobody has been given yet. It is needed once in 32766 transactions: without it the answer may be
	// ErrNeedsID, and the request is to be made again with one.
	NewID int64
}

// Describe asks for one transactional id (key 65). Answered with Description.
type Describe struct{ TransactionalID string }

// Description is what is known of a transactional id.
type Description struct {
	TransactionalID string
	State           string // as Kafka names it: Empty, Ongoing, PrepareCommit ...
	Producer        machine.Producer
	Timeout         time.Duration
	StartedAt       kafkaproto.Timestamp // -1: there is no transaction
	Partitions      []machine.Place      // in order; once the outcome is decided, those without their marker
}

// List asks for all transactional ids of this partition that pass its filters (key 66). Answered with []Description, in order of
// their ids and without partitions.
type List struct {
	ProducerIDs []int64           // none: all
	States      []string          // none: all
	LongerThan  time.Duration     // below 0: all
	Matches     func(string) bool // nil: all
}

// TopicsDeleted tells that topics are gone: nobody can write a marker there any more. Answered with nil.
type TopicsDeleted struct{ Names []string }

// TimerFired is the end of a timer that a Result has asked for.
type TimerFired struct{ Key string }

// Marker is the message of a machine.Send: the place it goes to needs a marker that ends the producer's transaction there. The
// outcome has no error once the marker is committed; ErrNoPartition if whoever delivers it is certain that the partition does not
// exist.
type Marker struct {
	TransactionalID  string
	Producer         machine.Producer
	Commit           bool
	CoordinatorEpoch int32
	Version          int16
}

// Writes tells inputs that have a record written whenever they succeed.
func Writes(input any) bool {
	switch input.(type) {
	case InitProducerID, AddPartitions, EndTxn:
		return true
	}
	return false
}
