package broker

import (
	"cmp"
	"net"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

// controllerKeys are the requests that admin clients send to controllers (KIP-919). None needs a partition or a coordinator.
var controllerKeys = []kmsg.Key{
	kmsg.ApiVersions, kmsg.SASLHandshake, kmsg.SASLAuthenticate, kmsg.DescribeACLs, kmsg.CreateACLs, kmsg.DeleteACLs,
	kmsg.DescribeConfigs, kmsg.AlterConfigs, kmsg.IncrementalAlterConfigs, kmsg.AlterClientQuotas, kmsg.AlterUserSCRAMCredentials,
	kmsg.ElectLeaders, kmsg.AlterPartitionAssignments, kmsg.ListPartitionReassignments,
	kmsg.DescribeQuorum, kmsg.UpdateFeatures, kmsg.UnregisterBroker, kmsg.AddRaftVoter, kmsg.RemoveRaftVoter, kmsg.UnregisterController,
}

// ControllerServer serves Kafka's tools when they run with --bootstrap-controller. It uses the same handlers and ACLs
// as a broker.
type ControllerServer struct{ s *Server }

// NewControllerServer returns a ControllerServer. It ignores the options for partitions, coordinators and other
// brokers.
func NewControllerServer(o Options) *ControllerServer {
	s := NewServer(o)
	describe := *s.table[kmsg.DescribeCluster]
	describe.handle = describeControllers
	for key := range s.table {
		if !slices.Contains(controllerKeys, kmsg.Key(key)) {
			s.table[key] = nil
		}
	}
	s.table[describe.key] = &describe
	return &ControllerServer{s}
}

// Serve starts serving a connection of the controller listener, until either side closes it. It does not block.
func (c *ControllerServer) Serve(nc net.Conn) {
	c.s.mu.Lock()
	c.s.startSweeperLocked()
	c.s.mu.Unlock()
	c.s.accept(nc, controllerListener(c.s.config))
}

// Close ends all connections. c may be nil.
func (c *ControllerServer) Close() {
	if c != nil {
		c.s.Close()
	}
}

// describeControllers handles DescribeCluster on the controller listener, where the response lists the voters.
func describeControllers(s *Server, r *request) {
	req := r.req.(*kmsg.DescribeClusterRequest)
	resp := kmsg.NewPtrDescribeClusterResponse()
	resp.EndpointType, resp.ClusterID = controllerEndpoints, s.node.clusterID()
	if req.EndpointType != controllerEndpoints {
		err := cmp.Or(checkEndpointType(req.EndpointType), error(kafkaproto.ErrMismatchedEndpointType.With("a broker endpoint was requested from a controller listener")))
		resp.ErrorCode, resp.ErrorMessage = kafkaproto.Code(err), kafkaproto.Message(err)
		r.reply(resp)
		return
	}
	state, err := s.quorum.Describe()
	resp.ErrorCode, resp.ErrorMessage, resp.ControllerID = kafkaproto.Code(err), kafkaproto.Message(err), state.LeaderID
	for _, n := range s.quorumNodes(state.Voters) {
		resp.Brokers = append(resp.Brokers, kmsg.DescribeClusterResponseBroker{NodeID: n.NodeID, Host: n.Listeners[0].Host, Port: int32(n.Listeners[0].Port)})
	}
	if req.IncludeClusterAuthorizedOperations {
		resp.ClusterAuthorizedOperations = r.operationsOnCluster()
	}
	r.reply(resp)
}
