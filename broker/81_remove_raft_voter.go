package broker

// RemoveRaftVoter (key 81, version 0): removes a voter from the metadata quorum (KIP-853). The active controller does it
// (controller/quorum/voters.go).
//
//   - The node remains a broker, and becomes an observer.
//   - VOTER_NOT_FOUND: no voter has this id and directory. REQUEST_TIMED_OUT: another change of the quorum is in progress.
//   - INVALID_REQUEST if fewer than a majority of the other voters respond. Kafka allows the removal, and loses its quorum.
//   - The active controller may be removed: another one takes over.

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
