package rpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"connectrpc.com/connect/v2"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

var slowColumns = map[string]func(**v1.SlowRequest) column{
	"time": func(r **v1.SlowRequest) column { return number((*r).Time.AsTime().UnixNano()) },
	"took": func(r **v1.SlowRequest) column { return number(int64((*r).TookMs * 1000)) },
	"node": func(r **v1.SlowRequest) column { return number(int64((*r).Node)) },
}

// ListSlowRequests implements v1.TelemetryServiceHandler.
func (t telemetryService) ListSlowRequests(ctx context.Context, req *v1.ListSlowRequestsRequest) (*v1.ListSlowRequestsResponse, error) {
	own := func() (*v1.ListSlowRequestsResponse, error) {
		return &v1.ListSlowRequestsResponse{Requests: t.s.o.SlowRequests()}, nil
	}
	if isNode(ctx) {
		return own()
	}
	if err := authorizeOnCluster(ctx, "DESCRIBE", "slow requests"); err != nil {
		return nil, err
	}
	responses, errs := queryNodes(ctx, t.s, nodeTimeout, own, func(ctx context.Context, c *connect.Client) (*v1.ListSlowRequestsResponse, error) {
		return v1.NewTelemetryServiceClient(c).ListSlowRequests(ctx, &v1.ListSlowRequestsRequest{})
	})
	if len(responses) == 0 {
		return nil, errors.Join(errs...)
	}
	var found []*v1.SlowRequest
	for _, a := range responses {
		for _, r := range a.response.Requests {
			if r.Node = a.node; hasText(r.Api, req.Filter) || hasText(r.ClientId, req.Filter) || hasText(r.Peer, req.Filter) || hasText(r.GetTopic(), req.Filter) {
				found = append(found, r)
			}
		}
	}
	name := func(r **v1.SlowRequest) string {
		return fmt.Sprint((*r).Time.AsTime().UnixNano(), (*r).Node, (*r).Peer)
	}
	list, next, err := pageOf(req, cmp.Or(req.OrderBy, "-time"), found, name, slowColumns)
	if err != nil {
		return nil, err
	}
	return &v1.ListSlowRequestsResponse{Requests: list, NextPageToken: next, Errors: errorsOf(errors.Join(errs...))}, nil
}
