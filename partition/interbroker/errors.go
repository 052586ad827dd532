package interbroker

import (
	"errors"
	"fmt"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// The reasons why a request gets no response. An *Error wraps one of them, and kafkaproto.Code returns the error code
// to send to a client.
var (
	// ErrUnknownNode means that Options.Address has no address for the node.
	ErrUnknownNode = kafkaproto.ErrBrokerNotAvailable.With("the node's address is not known")
	// ErrRefused is TCP's "connection refused": the node's host is up, but no process listens on the port.
	ErrRefused = kafkaproto.ErrNetworkException.With("the connection was refused")
	// ErrUnreachable means that connecting failed for any other reason.
	ErrUnreachable = kafkaproto.ErrNetworkException.With("cannot connect")
	// ErrLogin means that SASL authentication failed: either node rejected the other.
	ErrLogin = kafkaproto.ErrSaslAuthenticationFailed.With("authentication to the node failed")
	// ErrBackoff means that a recent connection attempt failed and its backoff has not ended. The error also wraps that
	// failure.
	ErrBackoff = kafkaproto.ErrNetworkException.With("backing off after a failed connection attempt")
	// ErrBusy means that Options.MaxInFlight requests are already in flight on the connection.
	ErrBusy = kafkaproto.ErrNetworkException.With("too many requests are in flight")
	// ErrTooLarge means that the request is larger than Options.MaxFrameBytes.
	ErrTooLarge = kafkaproto.ErrMessageTooLarge.With("the request exceeds the maximum frame size")
	// ErrVersion means that the two nodes have no version of the request in common.
	ErrVersion = kafkaproto.ErrUnsupportedVersion.With("the node supports no compatible version of the request")
	// ErrTimeout means that no response arrived in time. The connection is closed.
	ErrTimeout = kafkaproto.ErrRequestTimedOut.With("request timed out")
	// ErrLost means that the connection broke, or was closed because another request on it timed out.
	ErrLost = kafkaproto.ErrNetworkException.With("the connection was lost")
	// ErrProtocol means that the response is malformed or matches no request. The connection is closed.
	ErrProtocol = kafkaproto.ErrNetworkException.With("malformed response")
	// ErrClosed means that Close or Forget closed the connection.
	ErrClosed = kafkaproto.ErrNetworkException.With("the connections have been closed")
)

// Error describes a failed request. It wraps one of the errors above, or the cause of the context's cancellation.
type Error struct {
	Node int32
	// MaybeSent is true if the node may have received and executed the request, and false if it certainly has not.
	MaybeSent bool
	// RetryAfter is how long requests to the node will fail with ErrBackoff, or 0 if there is no backoff.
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

// withCause returns an error that wraps both kind, one of the errors above, and its cause.
func withCause(kind, cause error) error {
	if cause == nil || errors.Is(cause, kind) {
		return kind
	}
	return fmt.Errorf("%w: %w", kind, cause)
}
