package broker

import (
	"context"
	"errors"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// submit sends a command to the active controller and returns its answer, once this node has applied what the controller decided. If
// timeoutMillis is not positive, request.timeout.ms applies. If the client closes its connection, the command is still carried out.
func submit[A any](s *Server, c controller.Command, timeoutMillis int32) (A, error) {
	var none A
	timeout := time.Duration(timeoutMillis) * time.Millisecond
	if timeoutMillis <= 0 {
		timeout = s.config.Duration("request.timeout.ms")
	}
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()
	answer, err := s.quorum.Submit(ctx, c)
	switch {
	case err == nil && answer == nil: // the command succeeded and has no answer
		return none, nil
	case err == nil:
	case errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil:
		return none, kafkaproto.ErrRequestTimedOut.With("timed out waiting for the active controller")
	default:
		return none, err
	}
	typed, ok := answer.(A)
	if !ok {
		return none, kafkaproto.ErrUnknownServerError
	}
	return typed, nil
}
