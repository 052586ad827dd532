package peer

import (
	"errors"
	"fmt"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// The reasons why a request has no answer. An *Error wraps one of them. kafkaproto.Code returns the error code to send to a client.
var (
	// ErrUnknownNode: Options.Address does not know the node's address.
	ErrUnknownNode = kafkaproto.ErrBrokerNotAvailable.With("the node's address is not known")
	// ErrRefused: the node's machine refused the connection, because no process listens on the port.
	ErrRefused = kafkaproto.ErrNetworkException.With("the connection was refused")
	// ErrUnreachable: connecting failed for any other reason.
	ErrUnreachable = kafkaproto.ErrNetworkException.With("cannot connect")
	// ErrLogin: the node refuses this one, or this one the node.
	ErrLogin = kafkaproto.ErrSaslAuthenticationFailed.With("authentication to the node failed")
	// ErrBackoff: connecting failed a moment ago, and the back-off has not ended. The error also wraps that failure.
	ErrBackoff = kafkaproto.ErrNetworkException.With("backing off after a failed connection attempt")
	// ErrBusy: Options.MaxInFlight requests are in flight on the connection.
	ErrBusy = kafkaproto.ErrNetworkException.With("too many requests are in flight")
	// ErrTooLarge: the request is larger than Options.MaxFrameBytes.
	ErrTooLarge = kafkaproto.ErrMessageTooLarge.With("the request exceeds the maximum frame size")
	// ErrVersion: the two nodes have no version of the request in common.
	ErrVersion = kafkaproto.ErrUnsupportedVersion.With("the node supports no compatible version of the request")
	// ErrTimeout: no answer came in time. The connection is closed.
	ErrTimeout = kafkaproto.ErrRequestTimedOut.With("request timed out")
	// ErrLost: the connection broke, or was closed because another request on it was not answered in time.
	ErrLost = kafkaproto.ErrNetworkException.With("the connection was lost")
	// ErrProtocol: the answer is malformed, or belongs to no request. The connection is closed.
	ErrProtocol = kafkaproto.ErrNetworkException.With("malformed response")
	// ErrClosed: Close or Forget closed the connection.
	ErrClosed = kafkaproto.ErrNetworkException.With("the connections have been closed")
)

// Error is the failure of a request. It wraps one of the errors above, or the cause of the context's end.
type Error struct {
	Node int32
	// MaybeSent is true if the node may have received the request and carried it out, and false if it certainly has not.
	MaybeSent bool
	// RetryAfter is how long requests to the node will fail with ErrBackoff; 0 if there is no back-off.
	RetryAfter time.Duration
	Err        error
}

func (e *Error) Error() string {
	if e.MaybeSent {
		return fmt.Sprintf("node %d: %v (the request may have arrived)", e.Node, e.Err)
	}
	return fmt.Sprintf("node %d: %v", e.Node, e.Err)
}

func (e *Error) Unwrap() error { return e.Err }

// NotSent returns true if err is the failure of a request that certainly did not reach the node. Such a request can be sent again
// without being carried out twice.
func NotSent(err error) bool {
	var e *Error
	return errors.As(err, &e) && !e.MaybeSent
}

// withCause returns an error that wraps kind, one of the errors above, and the cause of it.
func withCause(kind, cause error) error {
	if cause == nil || errors.Is(cause, kind) {
		return kind
	}
	return fmt.Errorf("%w: %w", kind, cause)
}
