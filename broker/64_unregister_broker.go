package broker

// UnregisterBroker (key 64): unregisters a decommissioned broker through the active controller (controller/brokers.go)
//
// Versions: 0.
//
// Behaviour:
//   - A live broker is rejected with INVALID_REQUEST. Kafka unregisters it, and leaves it in its partitions' replica
//     lists.
//   - As in Kafka, the broker's id stays in replica lists, where it shows as a missing replica. Reassign its partitions
//     first.
//   - A stopped broker that is not a voter is also removed from the metadata quorum. If it returns, it registers again.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
)

func handleUnregisterBroker(s *Server, r *request) {
	req := r.req.(*kmsg.UnregisterBrokerRequest)
	if _, err := submitFor[any](s, r.requester(), controller.UnregisterBroker{ID: req.BrokerID}, 0); err != nil {
		r.fail(err)
		return
	}
	r.reply(kmsg.NewPtrUnregisterBrokerResponse())
}
