package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// registrationEnded returns true if a heartbeat was refused because this process's registration is not valid any more. Another process has
// registered with the same node id, or the broker was unregistered. The controller then ignores this process, so it can't serve anything.
func (n *Node) registrationEnded(err error) bool {
	if !errors.Is(err, kafkaproto.ErrStaleBrokerEpoch) && !errors.Is(err, kafkaproto.ErrBrokerIDNotRegistered) {
		return false
	}
	b, ok := n.quorum.Image().Broker(n.settings.nodeID)
	return !ok || b.Epoch != n.epoch
}

// sendHeartbeats keeps the broker's session at the controller alive, until the node ends.
func (n *Node) sendHeartbeats() {
	t := n.o.Env.Clock.NewTimer(n.settings.heartbeatInterval)
	defer t.Stop()
	for {
		select {
		case <-n.ending.Done():
			return
		case <-t.C():
		}
		t.Reset(n.settings.heartbeatInterval) // from now, because the lease counts from when a heartbeat is sent
		ctx, cancel := context.WithTimeout(n.ending, n.settings.defaults.SessionTimeout)
		_, err := n.quorum.Submit(ctx, controller.BrokerHeartbeat{ID: n.settings.nodeID, Epoch: n.epoch})
		cancel()
		switch {
		case err == nil || n.ending.Err() != nil:
		case n.registrationEnded(err):
			n.fail(fmt.Errorf("broker registration lost: another process has node id %d, or the broker was unregistered: %w", n.settings.nodeID, err))
			return
		default:
			n.metrics.Retrying("broker_heartbeat", err)
		}
	}
}

// registerPause is the time between two attempts to register, while another process may have the node id.
const registerPause = 100 * time.Millisecond

// submitRegistration registers the broker. If its disk was replaced, the controller takes the former process for another broker with the
// same id until that process's session ends. So it tries again for the length of a session; if the id is still taken then, it returns the
// error.
func (n *Node) submitRegistration(ctx context.Context, c controller.RegisterBroker) (any, error) {
	end := n.o.Env.Clock.Now().Add(n.settings.defaults.Session() + time.Second)
	for {
		answer, err := n.quorum.Submit(ctx, c)
		if !errors.Is(err, kafkaproto.ErrDuplicateBrokerRegistration) || n.o.Env.Clock.Now().After(end) {
			return answer, err
		}
		t := n.o.Env.Clock.NewTimer(registerPause)
		select {
		case <-t.C():
		case <-ctx.Done():
			t.Stop()
			return nil, err
		}
	}
}
