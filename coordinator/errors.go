package coordinator

import (
	"errors"

	"github.com/streambus/streambus/kafkaproto"
)

var (
	errUnexpectedLogEnd     = errors.New("unexpected log end offset: another writer appended to the coordinator's partition")
	errNoCourier            = errors.New("the machine sends messages, and Options.Courier is not set")
	errPartitionUnavailable = errors.New("the coordinator's partition is not available")
)

// coordinatorCode maps a log error to an error that a coordinator's clients understand, as Kafka's
// CoordinatorOperationExceptionHelper does. Any other error becomes UNKNOWN_SERVER_ERROR.
func coordinatorCode(err error) *kafkaproto.Error {
	switch kafkaproto.ErrorForCode(kafkaproto.Code(err)) {
	case kafkaproto.ErrUnknownTopicOrPartition, kafkaproto.ErrNotEnoughReplicas, kafkaproto.ErrNotEnoughReplicasAfterAppend,
		kafkaproto.ErrRequestTimedOut:
		return kafkaproto.ErrCoordinatorNotAvailable
	case kafkaproto.ErrNotLeaderOrFollower, kafkaproto.ErrKafkaStorageError, kafkaproto.ErrFencedLeaderEpoch,
		kafkaproto.ErrUnknownLeaderEpoch, kafkaproto.ErrUnknownTopicID, kafkaproto.ErrNotCoordinator:
		return kafkaproto.ErrNotCoordinator
	}
	if errors.Is(err, errUnexpectedLogEnd) {
		return kafkaproto.ErrNotCoordinator
	}
	return kafkaproto.ErrUnknownServerError
}

// withoutCode keeps the text of an error but hides its Kafka error code, so that the code of a wrapping error applies.
type withoutCode struct{ err error }

func (p withoutCode) Error() string { return p.err.Error() }
