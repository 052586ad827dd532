package broker

// AddRaftVoter (key 80, versions 0-1): adds a voter to the metadata quorum (KIP-853). The active controller does it
// (controller/quorum/voters.go).
//
//   - The node must run, and have joined the cluster with this directory. One that lacks some of the log gets a moment to catch up.
//   - REQUEST_TIMED_OUT: it has not caught up, or another change of the quorum is in progress. DUPLICATE_VOTER: the id is already a voter,
//     with any directory id.
//   - The listener of controllers must be named, as in Kafka, but its address is not used: the leader knows the one at which the node joined,
//     so that a wrong one can't cut a voter off.
//   - The response is sent when the change is committed. Version 1 can ask for an earlier one, which only Kafka's own controllers need:
//     they could not fetch the change before.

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

// checkVoter returns what is wrong with a request to add or remove a voter, in Kafka's words.
func checkVoter(change, cluster string, given *string, id int32, directory [16]byte) error {
	switch {
	case given != nil && *given != cluster:
		return kafkaproto.ErrInconsistentClusterID.With("The given id %q doesn't match the cluster id %q", *given, cluster)
	case id < 0 || directory == [16]byte{}:
		return kafkaproto.ErrInvalidRequest.With("%s voter request didn't include a valid voter", change)
	}
	return nil
}
