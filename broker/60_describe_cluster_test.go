package broker

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
)

func describeClusterRequest(version int16) *kmsg.DescribeClusterRequest {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.Version = version
	return req
}

func TestDescribeClusterListsBrokersAndController(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startServer(t, nil)
		b.server.node.clusterID = func() string { return b.quorum.Image().ClusterID() }
		b.addBroker(2, true, plaintext("two", 9092))
		c := b.dial()
		for version := range int16(3) {
			resp := roundTrip[*kmsg.DescribeClusterResponse](c, describeClusterRequest(version))
			if resp.ErrorCode != 0 || len(resp.ClusterID) != 22 || resp.ControllerID != 1 || len(resp.Brokers) != 1 || resp.Brokers[0].NodeID != 1 {
				t.Errorf("v%d: %+v", version, resp)
			}
		}
		req := describeClusterRequest(2)
		req.IncludeFencedBrokers = true
		resp := roundTrip[*kmsg.DescribeClusterResponse](c, req)
		if len(resp.Brokers) != 2 || resp.Brokers[0].IsFenced || !resp.Brokers[1].IsFenced {
			t.Errorf("%+v", resp.Brokers)
		}
	})
}

func TestDescribeClusterIncludesAuthorizedOperationsOnRequest(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startServer(t, nil)
		c := b.dial()
		for version := range int16(3) {
			req := describeClusterRequest(version)
			if got := roundTrip[*kmsg.DescribeClusterResponse](c, req).ClusterAuthorizedOperations; got != -2147483648 {
				t.Errorf("v%d: %d", version, got)
			}
			req.IncludeClusterAuthorizedOperations = true
			if got := roundTrip[*kmsg.DescribeClusterResponse](c, req).ClusterAuthorizedOperations; got != 8096 {
				t.Errorf("v%d: %d", version, got)
			}
		}
	})
}

func TestDescribeClusterOfControllersIsForAnotherListener(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startServer(t, nil)
		c := b.dial()
		for kind, want := range map[int8]*kafkaproto.Error{1: nil, 2: kafkaproto.ErrMismatchedEndpointType, 3: kafkaproto.ErrUnsupportedEndpointType, 0: kafkaproto.ErrUnsupportedEndpointType} {
			req := describeClusterRequest(1)
			req.EndpointType = kind
			mustBeCode(t, "endpoint type", roundTrip[*kmsg.DescribeClusterResponse](c, req).ErrorCode, want)
		}
	})
}
