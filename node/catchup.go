package node

import (
	"context"
	"time"
)

// DefaultCatchUpTimeout limits how long catchUp delays a request for a topic or leader that this node does not know
// yet. The client's connection handles no other request meanwhile.
const DefaultCatchUpTimeout = 100 * time.Millisecond

// catchUp returns when this node has applied all metadata that was committed before the call, or after a timeout. A client may learn
// of a new leader from another node before the new leader itself does. If the new leader rejected its request, the client would back off
// (franz-go: 250 ms).
func (n *Node) catchUp(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, n.o.CatchUpTimeout)
	defer cancel()
	n.catchUps.Wait(ctx)
}

// syncMetadata returns nil once this node has applied all metadata that was committed before the call. It uses a
// heartbeat as the barrier.
func (n *Node) syncMetadata(ctx context.Context) error {
	if err := context.Cause(n.ctx); err != nil {
		return err // a heartbeat would contradict the controlled shutdown
	}
	return n.session.heartbeat(ctx)
}
