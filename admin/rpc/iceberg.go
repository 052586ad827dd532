package rpc

import (
	"context"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/cli"
)

type icebergService struct{}

// GetIcebergStatus implements v1.IcebergServiceHandler.
func (icebergService) GetIcebergStatus(ctx context.Context, req *v1.GetIcebergStatusRequest) (*v1.GetIcebergStatusResponse, error) {
	if len(req.Topics) > 0 {
		if err := checkNames("topics", req.Topics); err != nil {
			return nil, err
		}
	}
	list, err := cli.IcebergStatus(ctx, target(ctx), cli.IcebergStatusOptions{Topics: req.Topics, Partitions: req.Partitions})
	if err != nil {
		return nil, err
	}
	return answer(&v1.GetIcebergStatusResponse{}, rows{"topics": list})
}
