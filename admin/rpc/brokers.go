package rpc

import (
	"context"
	"errors"
	"fmt"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/cli"
)

type brokerService struct{}

// DrainBroker implements v1.BrokerServiceHandler.
func (brokerService) DrainBroker(ctx context.Context, req *v1.DrainBrokerRequest) (*v1.DrainBrokerResponse, error) {
	o := cli.DrainOptions{Node: req.Node, ForRestart: req.ForRestart, NoWait: true, MoveOptions: cli.MoveOptions{DryRun: req.DryRun}}
	o.Planned = &cli.Drained{}
	for _, m := range req.Planned {
		o.Planned.Moves = append(o.Planned.Moves, cli.PartitionMove{Topic: m.Topic, Partition: m.Partition, From: m.From, To: m.To})
	}
	drained, err := cli.Drain(ctx, target(ctx), o)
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
	if _, err := cli.Undrain(ctx, target(ctx), req.Node); err != nil {
		return nil, err
	}
	return &v1.UndrainBrokerResponse{Node: req.Node}, nil
}
