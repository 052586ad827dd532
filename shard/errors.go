package shard

import (
	"errors"

	"github.com/streambus/streambus/kafkaproto"
)

var (
	errOutOfStep = errors.New("unexpected log end offset: another writer appended to the coordinator's partition")
	errNoCourier = errors.New("the machine sends messages, and Options.Courier is not set")
	errNowhere   = errors.New("the coordinator's partition is not available")
)

// coordinatorCode turns an error of the log into one that clients of coordinators know, as Kafka does
// (CoordinatorOperationExceptionHelper). Any other error is UNKNOWN_SERVER_ERROR.
func coordinatorCode(err error) *kafkaproto.Error {
	switch kafkaproto.ErrorForCode(kafkaproto.Code(err)) {
	case kafkaproto.ErrUnknownTopicOrPartition, kafkaproto.ErrNotEnoughReplicas, kafkaproto.ErrNotEnoughReplicasAfterAppend,
		kafkaproto.ErrRequestTimedOut:
		return kafkaproto.ErrCoordinatorNotAvailable
	case kafkaproto.ErrNotLeaderOrFollower, kafkaproto.ErrKafkaStorageError, kafkaproto.ErrFencedLeaderEpoch,
		kafkaproto.ErrUnknownLeaderEpoch, kafkaproto.ErrUnknownTopicID, kafkaproto.ErrNotCoordinator:
		return kafkaproto.ErrNotCoordinator
	}
	if errors.Is(err, errOutOfStep) {
		return kafkaproto.ErrNotCoordinator
	}
	return kafkaproto.ErrUnknownServerError
}

// plain hides the Kafka code of an error and keeps its text.
type plain struct{ err error }

func (p plain) Error() string { return p.err.Error() }
