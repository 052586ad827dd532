package quorum

import (
	"errors"

	"github.com/streambus/streambus/kafkaproto"
)

var (
	errClosed   = kafkaproto.ErrNotController.With("the metadata quorum is closed on this node")
	errFailed   = kafkaproto.ErrKafkaStorageError.With("the metadata store of this node has failed")
	errFull     = kafkaproto.ErrKafkaStorageError.With("the disk that holds the metadata is full")
	errTooLarge = kafkaproto.ErrPolicyViolation.With("the request is too large to forward to the active controller")
	// errUnknown answers commands whose batch may or may not become part of the log.
	errUnknown = kafkaproto.ErrNotController.With("the controller lost leadership while processing the request")

	errNoRoom = errors.New("quorum: member limit reached")

	// errRetry says that nothing of the command happened and nothing speaks against trying again.
	errRetry = errors.New("quorum: not the leader")
)
