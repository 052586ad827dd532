package broker

// AddRaftVoter (key 80): adds a voter to the metadata quorum through the active controller (KIP-853;
// controller/quorum/voters.go)
//
// Versions: 0-1.
//
// Behaviour:
//   - The node must be running, and must have joined the cluster with this directory id. If it is behind, it gets a
//     short time to catch up.
//   - REQUEST_TIMED_OUT means that it has not caught up, or that another quorum change is in progress. DUPLICATE_VOTER
//     means that the node id is already a voter, with any directory id.
//   - As in Kafka, the request must include the controller listener, but its address is ignored. The leader uses the
//     address with which the node joined, so that a wrong one cannot make a voter unreachable.
//   - The response is always sent after the change is committed. Version 1 can request an earlier one, but only Kafka's
//     own controllers need that, because they cannot fetch the change while they wait.

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

func handleAddRaftVoter(s *Server, r *request) {
	req := r.req.(*kmsg.AddRaftVoterRequest)
	name := controllerListener(s.config)
	named := slices.ContainsFunc(req.Listeners, func(l kmsg.AddRaftVoterRequestListener) bool { return l.Name == name })
	err := checkVoter("Add", s.node.clusterID(), req.ClusterID, req.VoterID, req.VoterDirectoryID)
	if err == nil && !named {
		err = kafkaproto.ErrInvalidRequest.With("Add voter request didn't include the endpoint for the default listener %s", name)
	}
	if err == nil {
		_, err = submit[any](s, controller.AlterQuorum{Change: controller.AddVoter, ID: req.VoterID, Directory: req.VoterDirectoryID}, req.TimeoutMillis)
	}
	if err != nil {
		r.fail(err)
		return
	}
	r.reply(kmsg.NewPtrAddRaftVoterResponse())
}

// checkVoter validates a request to add or remove a voter, using Kafka's error messages.
func checkVoter(change, cluster string, given *string, id int32, directory [16]byte) error {
	switch {
	case given != nil && *given != cluster:
		return kafkaproto.ErrInconsistentClusterID.With("The given id %q doesn't match the cluster id %q", *given, cluster)
	case id < 0 || directory == [16]byte{}:
		return kafkaproto.ErrInvalidRequest.With("%s voter request didn't include a valid voter", change)
	}
	return nil
}
