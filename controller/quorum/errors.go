package quorum

import (
	"errors"

	"github.com/streambus/streambus/kafkaproto"
)

var (
	errClosed      = kafkaproto.ErrNotController.With("the metadata quorum is closed on this node")
	errStoreFailed = kafkaproto.ErrKafkaStorageError.With("the metadata store of this node has failed")
	errDiskFull    = kafkaproto.ErrKafkaStorageError.With("the disk that holds the metadata is full")
	errTooLarge    = kafkaproto.ErrPolicyViolation.With("the request is too large to forward to the active controller")
	// errUnknownOutcome is the error for a command that may or may not have been committed. Only a
	// controller.Repeatable command may be retried after it.
	errUnknownOutcome = kafkaproto.ErrNotController.With("the controller lost leadership while processing the request")

	errQuorumFull = errors.New("quorum: member limit reached")

	// errRetry means that the command has certainly had no effect, so it is safe to retry.
	errRetry = errors.New("quorum: not the leader")
)
