package ui

import (
	"context"
	"net/http"

	"github.com/streambus/streambus/admin/internal/plans"
	"github.com/streambus/streambus/internal/schema/client"
	"github.com/streambus/streambus/kafkaproto"
)

var errNoRegistry = invalid("the built-in schema registry is not enabled: set schema.registry.listener")

// queryRegistry reads a path of the built-in schema registry's REST API as the user of ctx.
func queryRegistry[T any](ctx context.Context, registry http.Handler, path string) (T, error) {
	return callRegistry[T](ctx, registry, http.MethodGet, path, nil)
}

// callRegistry is queryRegistry for any method. The registry authorizes and audits the call.
func callRegistry[T any](ctx context.Context, registry http.Handler, method, path string, body any) (result T, err error) {
	if registry == nil {
		return result, errNoRegistry
	}
	if err = client.InProcess(registry).Do(ctx, method, path, body, &result); err == nil {
		return result, nil
	}
	code := kafkaproto.ErrBrokerNotAvailable
	switch client.Status(err) {
	case http.StatusNotFound:
		code = kafkaproto.ErrResourceNotFound
	case http.StatusUnauthorized, http.StatusForbidden:
		code = kafkaproto.ErrTopicAuthorizationFailed
	case http.StatusBadRequest, http.StatusUnprocessableEntity, http.StatusConflict, http.StatusRequestEntityTooLarge:
		code = kafkaproto.ErrInvalidRequest
	}
	return result, code.With("%v", err)
}

// withRegistryCall makes a plan apply a single call of the registry. It fails if the registry would reject that call.
func (v *visit) withRegistryCall(p *plan, method, path string, body any) (*plan, error) {
	p.apply = func(ctx context.Context) error {
		_, err := callRegistry[any](ctx, v.Registry, method, path, body)
		return err
	}
	err := p.apply(plans.WithDryRun(v.r.Context()))
	if p.denied = denied(err); err != nil && !p.denied {
		return nil, err
	}
	return p, nil
}
