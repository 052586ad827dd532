package broker

// UnregisterController (key 94, version 0): unregisters a decommissioned controller (KIP-1312). The active controller does it
// (controller/quorum/voters.go). It needs level 33 of metadata.version.
//
//   - CONTROLLER_ID_NOT_REGISTERED: no such node is in the metadata quorum. INVALID_REQUEST: it is the active controller.
//   - INVALID_REQUEST, too, for a voter or a running node. Kafka unregisters those, and they register again immediately.
//   - A node that is a registered broker stays in the quorum as an observer, because the broker needs the metadata: nothing is left to do
//     then.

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
