package broker

// UnregisterBroker (key 64, version 0): forgets a broker that is gone for good. The active controller decides (controller/brokers.go).
//
//   - A broker that is alive is refused with INVALID_REQUEST. Kafka forgets it, too, and it stays in its partitions without ever coming back.
//   - Its id stays in the replicas of its partitions, as in Kafka: move them before, or it shows as a missing replica.
//   - If it neither runs nor votes, the metadata quorum forgets it, too. A broker that comes back registers again.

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
