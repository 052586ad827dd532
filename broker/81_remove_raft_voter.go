package broker

// RemoveRaftVoter (key 81): removes a voter from the metadata quorum through the active controller (KIP-853;
// controller/quorum/voters.go)
//
// Versions: 0.
//
// Behaviour:
//   - The node remains a broker, and becomes an observer.
//   - VOTER_NOT_FOUND means that no voter has this id and directory id. REQUEST_TIMED_OUT means that another quorum
//     change is in progress.
//   - The request gets INVALID_REQUEST unless a majority of the other voters is responding. Kafka allows such a
//     removal, and loses its quorum.
//   - The active controller may be removed, in which case another voter takes over.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
)

func handleRemoveRaftVoter(s *Server, r *request) {
	req := r.req.(*kmsg.RemoveRaftVoterRequest)
	err := checkVoter("Remove", s.node.clusterID(), req.ClusterID, req.VoterID, req.VoterDirectoryID)
	if err == nil {
		_, err = submit[any](s, controller.AlterQuorum{Change: controller.RemoveVoter, ID: req.VoterID, Directory: req.VoterDirectoryID}, 0)
	}
	if err != nil {
		r.fail(err)
		return
	}
	r.reply(kmsg.NewPtrRemoveRaftVoterResponse())
}
