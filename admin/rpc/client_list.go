package rpc

import (
	"context"
	"errors"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/kafkaproto"
)

type clientService struct{}

// ListClients implements v1.ClientServiceHandler.
func (clientService) ListClients(ctx context.Context, req *v1.ListClientsRequest) (*v1.ListClientsResponse, error) {
	list, err := operations.ListClients(ctx, target(ctx), operations.ListClientsOptions{
		ID: req.Id, Topic: req.Topic, Host: req.Host, Principal: req.Principal, ByHost: req.ByHost, ByPrincipal: req.ByPrincipal,
		Order: req.OrderBy, Limit: int(req.Limit),
	})
	if list == nil {
		return nil, err
	}
	resp := &v1.ListClientsResponse{}
	if err != nil {
		for _, gap := range unjoin(err) {
			if !errors.Is(gap, kafkaproto.ErrBrokerNotAvailable) {
				gap = limitError("%w", gap)
			}
			resp.Errors = append(resp.Errors, detailOf(gap))
		}
	}
	return toResponse(resp, list)
}
