package broker

// StreamsGroupTopologyDescriptionUpdate (key 93): a member sends the text of its topology (KIP-1331)
//
// Versions: 0
//
// Behaviour: UNSUPPORTED_VERSION, as Kafka answers without a plugin that stores such texts. No heartbeat asks clients for them.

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
