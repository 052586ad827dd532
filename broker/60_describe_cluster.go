package broker

// DescribeCluster (key 60): returns the cluster id, the controller, and the brokers on the client's listener (KIP-700)
//
// Versions: 0-2. The endpoint type (KIP-919) from 1, fenced brokers on request (KIP-1073) from 2.
//
// Behaviour:
//   - A broker listener serves endpoint type 1 (brokers), and returns MISMATCHED_ENDPOINT_TYPE for type 2
//     (controllers). The controller listener does the opposite (controller_server.go). Other types get
//     UNSUPPORTED_ENDPOINT_TYPE.
//   - Private tagged fields carry requests about links, health or replica consistency (extensions.go).

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

// Endpoint types of KIP-919.
const (
	brokerEndpoints     int8 = 1
	controllerEndpoints int8 = 2
)

func handleDescribeCluster(s *Server, r *request) {
	req := r.req.(*kmsg.DescribeClusterRequest)
	resp := kmsg.NewPtrDescribeClusterResponse()
	resp.ControllerID = -1
	resp.Brokers = []kmsg.DescribeClusterResponseBroker{}
	if s.servePrivateCall(r, resp) {
		r.reply(resp)
		return
	}
	if req.Version >= 1 {
		if err := checkEndpointType(req.EndpointType); err != nil {
			resp.ErrorCode, resp.ErrorMessage = kafkaproto.Code(err), kafkaproto.Message(err)
			r.reply(resp)
			return
		}
	}
	t := r.conn.topology(s.quorum.Image())
	resp.EndpointType = brokerEndpoints
	resp.ClusterID = s.node.clusterID()
	resp.ControllerID = s.controllerID(t)
	if req.IncludeClusterAuthorizedOperations {
		resp.ClusterAuthorizedOperations = r.operationsOnCluster()
	}
	for b := range t.advertised() {
		address, ok := t.address(b)
		if !ok || b.Fenced && !(req.Version >= 2 && req.IncludeFencedBrokers) {
			continue
		}
		out := kmsg.NewDescribeClusterResponseBroker()
		out.NodeID, out.Host, out.Port, out.Rack, out.IsFenced = b.ID, address.Host, address.Port, b.Rack, b.Fenced
		resp.Brokers = append(resp.Brokers, out)
	}
	r.reply(resp)
}

func checkEndpointType(kind int8) error {
	switch kind {
	case brokerEndpoints:
		return nil
	case controllerEndpoints:
		return kafkaproto.ErrMismatchedEndpointType.With("a controller endpoint was requested from a broker listener. Use bootstrap.servers (--bootstrap-server): brokers handle all requests")
	}
	return kafkaproto.ErrUnsupportedEndpointType.With("unknown endpoint type %d", kind)
}
