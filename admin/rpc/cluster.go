package rpc

import (
	"context"
	"net"
	"slices"
	"strconv"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/operations"
)

type clusterService struct{ s *Server }

// DescribeCluster implements v1.ClusterServiceHandler.
func (c clusterService) DescribeCluster(ctx context.Context, req *v1.DescribeClusterRequest) (*v1.DescribeClusterResponse, error) {
	found, err := operations.DescribeCluster(ctx, target(ctx), operations.DescribeClusterOptions{Partitions: req.Partitions})
	if found == nil {
		return nil, err
	}
	if req.Details {
		found.AddDetails(ctx, target(ctx))
	}
	if req.PartitionLimit > 0 {
		found.Troubled = worstPartitions(found.Troubled, int(req.PartitionLimit))
	}
	for i := range found.Nodes {
		n := &found.Nodes[i]
		if slices.Contains(n.Roles, "broker") {
			n.Address = c.s.address(n.ID)
		}
	}
	return toResponse(&v1.DescribeClusterResponse{Errors: errorsOf(err)}, found)
}

// worstPartitions returns up to limit unhealthy partitions, in descending order of severity.
func worstPartitions(list []operations.TroubledPartition, limit int) (some []operations.TroubledPartition) {
	for _, problem := range operations.Troubles {
		for i := range list {
			if len(some) < limit && list[i].Troubles[0] == problem {
				some = append(some, list[i])
			}
		}
	}
	return some
}

// address returns a broker's host:port on a client listener. The API's own connections use internal names for brokers.
func (s *Server) address(broker int32) string {
	host, port, ok := s.o.Address(broker)
	if !ok {
		return ""
	}
	return net.JoinHostPort(host, strconv.Itoa(int(port)))
}

// AnyAddress returns the client address of an active broker, or "" if there is none.
func (s *Server) AnyAddress() string {
	for _, id := range s.o.Nodes() {
		if address := s.address(id); address != "" {
			return address
		}
	}
	return ""
}

// DescribeFeatures implements v1.ClusterServiceHandler.
func (clusterService) DescribeFeatures(ctx context.Context, _ *v1.DescribeFeaturesRequest) (*v1.DescribeFeaturesResponse, error) {
	found, err := operations.DescribeFeatures(ctx, target(ctx))
	if found == nil {
		return nil, err
	}
	return toResponse(&v1.DescribeFeaturesResponse{Errors: errorsOf(err)}, found)
}

// UpdateFeatures implements v1.ClusterServiceHandler.
func (clusterService) UpdateFeatures(ctx context.Context, req *v1.UpdateFeaturesRequest) (*v1.UpdateFeaturesResponse, error) {
	if len(req.Levels) == 0 {
		return nil, invalid("levels: specify a feature, such as streambus.version=2")
	}
	changes, err := operations.UpdateFeatures(ctx, target(ctx), operations.UpdateFeaturesOptions{
		Levels: req.Levels, Downgrade: req.Downgrade || req.Unsafe, Unsafe: req.Unsafe, DryRun: req.DryRun,
	})
	if err != nil {
		return nil, err
	}
	return toResponse(&v1.UpdateFeaturesResponse{}, rows{"changes": changes})
}
