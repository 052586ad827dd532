package broker

// UnregisterBroker (key 64, version 0): unregisters a decommissioned broker. The active controller decides (controller/brokers.go).
//
//   - A broker that is alive is rejected with INVALID_REQUEST. Kafka unregisters it, and leaves it in its partitions' replica lists.
//   - Its id stays in the replicas of its partitions, as in Kafka: move them before, or it shows as a missing replica.
//   - If it is stopped and not a voter, it is also removed from the metadata quorum. A broker that comes back registers again.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
)

func handleUnregisterBroker(s *Server, r *request) {
	req := r.req.(*kmsg.UnregisterBrokerRequest)
	if _, err := submit[any](s, controller.UnregisterBroker{ID: req.BrokerID}, 0); err != nil {
		r.fail(err)
		return
	}
	r.reply(kmsg.NewPtrUnregisterBrokerResponse())
}
