// Package rest serves the REST API of Confluent's Schema Registry from a store. Package admin authenticates the requests and applies the HTTP
// budgets; package state has the rules and checks the ACLs.
//
// routes.go lists the endpoints, consistency.go decides which image answers a request, and access.go maps subjects to ACLs.
package rest

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/registry/internal/state"
	"github.com/streambus/streambus/admin/registry/internal/store"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/audit"
)

const mediaType = "application/vnd.schemaregistry.v1+json"

// Rights reports whether a client may perform an operation on a resource or, if name is empty, on any of that type.
type Rights = func(operation kmsg.ACLOperation, on kmsg.ACLResourceType, name string) bool

// Options are the node's parts of a Handler.
type Options struct {
	Store     *store.Store
	Rights    func(security.Client) Rights
	Audit     *audit.Log // may be nil
	ClusterID string
	Version   string
	// LegacyResponses omits the fields that Confluent's Java client up to 6.1.1 rejects, if a request may be from it.
	LegacyResponses bool
}

// Server is the HTTP server's part of a Handler. Its errors have Kafka's codes.
type Server interface {
	// Caller returns the authenticated client of a request.
	Caller(context.Context) (security.Client, error)
	// ReadBody reads a JSON body within the caller's budget.
	ReadBody(*http.Request) ([]byte, error)
	// Groups lists the cluster's groups as the caller.
	Groups(context.Context) ([]kmsg.ListGroupsResponseGroup, error)
}

// Handler serves the API.
type Handler struct {
	o      Options
	server Server
}

// New returns a handler.
func New(o Options, server Server) *Handler { return &Handler{o: o, server: server} }

// Besides values that are encoded as JSON, endpoints return these, or nil for no content.
type (
	plainText string
	// streamed is an array that is encoded element by element, because it may hold the whole registry.
	streamed []*state.Version
)

// ServeHTTP implements http.Handler.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c := &call{Handler: h, request: r}
	body, err := c.serve()
	w.Header().Set("Content-Type", mediaType)
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if err != nil {
		failure := errorOf(err)
		w.WriteHeader(failure.Code.Status())
		body = failure
	}
	encoder := json.NewEncoder(w)
	encoder.SetEscapeHTML(false)
	switch body := body.(type) { // a write fails only if the client has gone
	case nil:
		w.WriteHeader(http.StatusNoContent)
	case plainText:
		_, _ = io.WriteString(w, string(body))
	case streamed:
		_, _ = io.WriteString(w, "[")
		for i, v := range body {
			if i > 0 {
				_, _ = io.WriteString(w, ",")
			}
			if r.Context().Err() != nil || encoder.Encode(c.render(entityOf(v))) != nil {
				return
			}
		}
		_, _ = io.WriteString(w, "]")
	case *entity:
		_ = encoder.Encode(c.render(body))
	default:
		_ = encoder.Encode(body)
	}
}

func (c *call) serve() (any, error) {
	who, err := c.server.Caller(c.request.Context())
	if err != nil {
		return nil, err
	}
	c.access = access{who: who, rights: c.o.Rights(who), log: c.o.Audit}
	route, err := c.route()
	if err != nil {
		return nil, err
	}
	if err := c.parseQuery(); err != nil {
		return nil, err
	}
	c.access.api = route.pattern
	body, err := route.serve(c)
	if err != nil {
		c.access.auditDenial()
	}
	return body, err
}

func errorOf(err error) *state.Error {
	if own, ok := errors.AsType[*state.Error](err); ok {
		return own
	}
	code := state.StoreFailed
	switch {
	case errors.Is(err, kafkaproto.ErrSaslAuthenticationFailed):
		code = state.Unauthenticated
	case errors.Is(err, security.ErrProviderUnavailable):
		code = state.Unavailable
	case errors.Is(err, kafkaproto.ErrClusterAuthorizationFailed):
		code = state.Forbidden
	case errors.Is(err, kafkaproto.ErrThrottlingQuotaExceeded):
		code = state.TooManyRequests
	case errors.Is(err, kafkaproto.ErrMessageTooLarge):
		code = state.TooLarge
	case errors.Is(err, kafkaproto.ErrInvalidRequest):
		code = state.BadRequest
	case errors.Is(err, kafkaproto.ErrRequestTimedOut):
		code = state.Timeout
	}
	return code.With("%v", err)
}
