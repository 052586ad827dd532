package admin

import (
	"cmp"
	"context"
	"io"
	"math"
	"net"
	"net/http"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/internal/budget"
	"github.com/streambus/streambus/admin/registry"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// registryPrefix is where the admin listener serves the schema registry.
const registryPrefix = "/schema-registry"

// newRegistryHandler returns the schema registry's API, or nil if it is off. Requests act as the rpc.User of their context.
func newRegistryHandler(o *Options) http.Handler {
	if o.SchemaRegistry == nil {
		return nil
	}
	return registry.NewHandler(o.SchemaRegistry, registryServer{o.API})
}

// ServeSchemaRegistry serves the schema registry on l until Close. It requires Options.SchemaRegistry.
func (s *Server) ServeSchemaRegistry(l net.Listener) { s.serve(s.registryHTTP, l) }

// registryServer implements registry.HTTPServer.
type registryServer struct{ api *rpc.Server }

func (registryServer) Caller(ctx context.Context) (security.Client, error) {
	user, err := rpc.UserOf(ctx)
	return user.Client, err
}

var errRegistryBody = kafkaproto.ErrMessageTooLarge.With("the request body is larger than %d bytes", limits.MessageBytes)

func (registryServer) ReadBody(r *http.Request) ([]byte, error) {
	if r.ContentLength > int64(limits.MessageBytes) {
		return nil, errRegistryBody
	}
	request := budget.Of(r.Context())
	body, err := io.ReadAll(io.LimitReader(r.Body, int64(limits.MessageBytes)+1))
	if err != nil {
		return nil, cmp.Or[error](request.Failure(), kafkaproto.ErrInvalidRequest.With("reading the request body: %w", err))
	}
	if len(body) > limits.MessageBytes {
		return nil, errRegistryBody
	}
	if r.RequestURI == "" { // an in-process call: the reservation belongs to the request that makes it
		request = nil
	}
	return body, request.Decode(len(body), budget.JSONElements(body, math.MaxInt))
}

func (s registryServer) Groups(ctx context.Context) ([]kmsg.ListGroupsResponseGroup, error) {
	target, release, err := s.api.Target(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	resp, err := kmsg.NewPtrListGroupsRequest().RequestWith(ctx, target.Client)
	if err != nil {
		return nil, err
	}
	if resp.ErrorCode != 0 {
		return nil, kafkaproto.ErrorForCode(resp.ErrorCode)
	}
	return resp.Groups, nil
}
