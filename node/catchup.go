package node

import (
	"context"
	"time"

	"github.com/streambus/streambus/controller"
)

// catchUpTime limits how long catchUp delays a client that asks for something this node does not know yet. The client's connection
// handles no other request meanwhile. Tests raise it before they start a node.
var catchUpTime = 100 * time.Millisecond

// catchUp returns when this node has applied all metadata that was committed before the call, or after catchUpTime. A client may learn
// of a new leader from another node before the new leader itself does. If the new leader refused its request, the client would back off
// (franz-go: 250 ms).
func (n *Node) catchUp(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, n.settings.catchUpTime)
	defer cancel()
	n.catchUps.Wait(ctx)
}

// sendCatchUpHeartbeat sends a heartbeat to the controller. When the answer arrives, this node has applied everything that the controller
// had decided before.
func (n *Node) sendCatchUpHeartbeat() {
	ctx, cancel := context.WithTimeout(n.ending, n.settings.catchUpTime)
	defer cancel()
	_, err := n.quorum.Submit(ctx, controller.BrokerHeartbeat{ID: n.settings.nodeID, Epoch: n.epoch})
	if err != nil && n.ending.Err() == nil {
		n.log.Debug("timed out catching up with the controller's metadata", "error", err)
	}
}
