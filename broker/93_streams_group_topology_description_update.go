package broker

// StreamsGroupTopologyDescriptionUpdate (key 93): submits a description of a member's topology (KIP-1331)
//
// Versions: 0.
//
// Behaviour: the request always fails with UNSUPPORTED_VERSION, as it does in Kafka without a plugin that stores
// descriptions. Heartbeat responses never request one.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

func handleStreamsGroupTopologyDescriptionUpdate(s *Server, r *request) {
	req := r.req.(*kmsg.StreamsGroupTopologyDescriptionUpdateRequest)
	err := error(kafkaproto.ErrUnsupportedVersion)
	if servesStreamsGroups(s) {
		if err = r.authorize(readGroup, req.Group); err == nil {
			err = kafkaproto.ErrUnsupportedVersion.With("The broker has no streams group topology description plugin configured.")
		}
	}
	resp := kmsg.NewPtrStreamsGroupTopologyDescriptionUpdateResponse()
	resp.ErrorCode, resp.ErrorMessage = kafkaproto.Code(err), kafkaproto.Message(err)
	r.reply(resp)
}
