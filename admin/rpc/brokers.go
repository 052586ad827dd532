package rpc

import (
	"context"
	"errors"
	"fmt"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/operations"
)

type brokerService struct{}

// DrainBroker implements v1.BrokerServiceHandler.
func (brokerService) DrainBroker(ctx context.Context, req *v1.DrainBrokerRequest) (*v1.DrainBrokerResponse, error) {
	o := operations.DrainOptions{Node: req.Node, ForRestart: req.ForRestart, NoWait: true, MoveOptions: operations.MoveOptions{DryRun: req.DryRun}}
	o.Planned = &operations.Drained{}
	for _, m := range req.Planned {
		o.Planned.Moves = append(o.Planned.Moves, operations.PartitionMove{Topic: m.Topic, Partition: m.Partition, From: m.From, To: m.To})
	}
	drained, err := operations.Drain(ctx, target(ctx), o)
	if drained != nil && err != nil {
		return nil, errors.Join(err, fmt.Errorf("node %d stays marked as drained, and the other reassignments continue", req.Node))
	}
	if err != nil {
		return nil, err
	}
	return toResponse(&v1.DrainBrokerResponse{}, drained)
}

// UndrainBroker implements v1.BrokerServiceHandler.
func (brokerService) UndrainBroker(ctx context.Context, req *v1.UndrainBrokerRequest) (*v1.UndrainBrokerResponse, error) {
	if _, err := operations.Undrain(ctx, target(ctx), req.Node); err != nil {
		return nil, err
	}
	return &v1.UndrainBrokerResponse{Node: req.Node}, nil
}
