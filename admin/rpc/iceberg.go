package rpc

import (
	"context"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/operations"
)

type icebergService struct{}

// GetIcebergStatus implements v1.IcebergServiceHandler.
func (icebergService) GetIcebergStatus(ctx context.Context, req *v1.GetIcebergStatusRequest) (*v1.GetIcebergStatusResponse, error) {
	if len(req.Topics) > 0 {
		if err := checkNames("topics", req.Topics); err != nil {
			return nil, err
		}
	}
	list, err := operations.IcebergStatus(ctx, target(ctx), operations.IcebergStatusOptions{Topics: req.Topics, Partitions: req.Partitions})
	if err != nil {
		return nil, err
	}
	return toResponse(&v1.GetIcebergStatusResponse{}, rows{"topics": list})
}

type icebergTableService struct{}

// CreateIcebergTable implements v1.IcebergTableServiceHandler.
func (icebergTableService) CreateIcebergTable(ctx context.Context, req *v1.CreateIcebergTableRequest) (*v1.CreateIcebergTableResponse, error) {
	if err := checkNames("topic", []string{req.Topic}); err != nil {
		return nil, err
	}
	if req.From == "" && len(req.Offsets) == 0 {
		return nil, invalid("specify from or offsets")
	}
	table, err := operations.NewIcebergTable(ctx, target(ctx), operations.NewIcebergTableOptions{Topic: req.Topic, From: req.From, Offsets: req.Offsets, DryRun: req.DryRun})
	if err != nil {
		return nil, err
	}
	return toResponse(&v1.CreateIcebergTableResponse{}, table)
}

// ReplayIcebergDeadLetters implements v1.IcebergTableServiceHandler.
func (icebergTableService) ReplayIcebergDeadLetters(ctx context.Context, req *v1.ReplayIcebergDeadLettersRequest) (*v1.ReplayIcebergDeadLettersResponse, error) {
	if err := checkNames("topic", []string{req.Topic}); err != nil {
		return nil, err
	}
	replay, err := operations.ReplayIcebergDeadLetters(ctx, target(ctx), req.Topic, 0)
	if err != nil {
		return nil, err
	}
	return toResponse(&v1.ReplayIcebergDeadLettersResponse{}, replay)
}

// TakeOverIcebergTable implements v1.IcebergTableServiceHandler.
func (icebergTableService) TakeOverIcebergTable(ctx context.Context, req *v1.TakeOverIcebergTableRequest) (*v1.TakeOverIcebergTableResponse, error) {
	if err := checkNames("topic", []string{req.Topic}); err != nil {
		return nil, err
	}
	tables, err := operations.TakeOverIcebergTables(ctx, target(ctx), operations.TakeOverIcebergOptions{Topics: []string{req.Topic}})
	if err != nil {
		return nil, err
	}
	return toResponse(&v1.TakeOverIcebergTableResponse{}, tables[0])
}
