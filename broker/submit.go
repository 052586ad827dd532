package broker

import (
	"context"
	"errors"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/requester"
	"github.com/streambus/streambus/kafkaproto"
)

// submit sends a command to the active controller, and returns its reply once this node has applied the resulting
// metadata. If timeoutMillis is not positive, request.timeout.ms applies. The command is carried out even if the client
// disconnects.
func submit[A any](s *Server, c controller.Command, timeoutMillis int32) (A, error) {
	return submitFor[A](s, requester.Client{}, c, timeoutMillis)
}

// requester returns the client that the controller logs with a deletion.
func (r *request) requester() requester.Client {
	return requester.Client{Principal: r.principal.String(), Host: r.conn.ip}
}

// submitFor is submit for a command that may delete something on a client's request.
func submitFor[A any](s *Server, client requester.Client, c controller.Command, timeoutMillis int32) (A, error) {
	var none A
	timeout := time.Duration(timeoutMillis) * time.Millisecond
	if timeoutMillis <= 0 {
		timeout = s.config.Duration("request.timeout.ms")
	}
	ctx, cancel := context.WithTimeout(requester.With(s.ctx, client), timeout)
	defer cancel()
	result, err := s.quorum.Submit(ctx, c)
	switch {
	case err == nil && result == nil: // the command succeeded and has no reply
		return none, nil
	case err == nil:
	case errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil:
		return none, kafkaproto.ErrRequestTimedOut.With("timed out waiting for the active controller")
	default:
		return none, err
	}
	typed, ok := result.(A)
	if !ok {
		return none, kafkaproto.ErrUnknownServerError
	}
	return typed, nil
}
