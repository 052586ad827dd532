package ui

import (
	"context"
	"net/http"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/registry/client"
)

// askRegistry reads a path of the built-in schema registry's REST API as the user of ctx.
func askRegistry[T any](ctx context.Context, registry http.Handler, path string) (result T, err error) {
	if err = client.InProcess(registry).Get(ctx, path, &result); err == nil {
		return result, nil
	}
	code := kafkaproto.ErrBrokerNotAvailable
	switch client.Status(err) {
	case http.StatusNotFound:
		code = kafkaproto.ErrResourceNotFound
	case http.StatusUnauthorized, http.StatusForbidden:
		code = kafkaproto.ErrTopicAuthorizationFailed
	case http.StatusBadRequest, http.StatusUnprocessableEntity:
		code = kafkaproto.ErrInvalidRequest
	}
	return result, code.With("%v", err)
}
