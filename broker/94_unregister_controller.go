package broker

// UnregisterController (key 94): unregisters a decommissioned controller through the active one (KIP-1312;
// controller/quorum/voters.go)
//
// Versions: 0. It requires metadata.version level 33.
//
// Behaviour:
//   - A node that is not in the metadata quorum gets CONTROLLER_ID_NOT_REGISTERED.
//   - The active controller, a voter and a running node get INVALID_REQUEST. Kafka unregisters the latter two, and they
//     immediately register again.
//   - For a node that is a registered broker, the request has no effect. It stays in the quorum as an observer, because
//     the broker needs the metadata.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
)

func handleUnregisterController(s *Server, r *request) {
	req := r.req.(*kmsg.UnregisterControllerRequest)
	if _, err := submit[any](s, controller.AlterQuorum{Change: controller.RemoveController, ID: req.ControllerID}, 0); err != nil {
		r.fail(err)
		return
	}
	r.reply(kmsg.NewPtrUnregisterControllerResponse())
}
