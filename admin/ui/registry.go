package ui

import (
	"net/http"

	"github.com/streambus/streambus/internal/registry/client"
	"github.com/streambus/streambus/kafkaproto"
)

// askRegistry reads a path of the built-in schema registry's REST API as the user of the page.
func askRegistry[T any](v *visit, path string) (result T, err error) {
	if err = client.InProcess(v.Registry).Get(v.r.Context(), path, &result); err == nil {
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
