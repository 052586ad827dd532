package node

import (
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/node/internal/liveness"
	"github.com/streambus/streambus/partition/interbroker"
)

// These timeouts allow for a round-trip time of 1 s.
const (
	peerDialTimeout      = 4 * time.Second
	peerHandshakeTimeout = 8 * time.Second
)

// openPeers creates the pool of connections to other brokers, over which followers fetch, and the liveness monitor. It
// does not connect yet.
func (n *Node) openPeers() {
	failed := func(id int32, _ int, err error) { n.liveness.ConnectionFailed(id, err) }
	n.peers = interbroker.NewPool(interbroker.Options{
		Net: n.listenerSecurity.tls.interBrokerNet(n.settings.interBroker, n.o.Env), Clock: n.o.Env.Clock, ClientID: fmt.Sprintf("broker-%d", n.settings.nodeID), Address: n.brokerAddress, Login: n.secret.peerAuthentication(),
		DialTimeout: peerDialTimeout, HandshakeTimeout: peerHandshakeTimeout, Logger: n.log, Events: interbroker.Events{Lost: failed, Failed: failed},
		FollowerTimeout: n.o.Config.Duration("replica.socket.timeout.ms"),
	})
	n.liveness = liveness.New(n.ctx, liveness.Options{
		Clock: n.o.Env.Clock, Image: n.quorum.Image, Peers: n.peers, SessionTimeout: n.settings.defaults.SessionTimeout, Go: n.running.Go,
		FastFencing: n.settings.fastFencing, Await: n.quorum.Await,
	})
}

// statusPeer implements broker.Options.Peer.
func (n *Node) statusPeer(id int32) kmsg.Requestor {
	return n.peers.Requestor(id, interbroker.HealthLane)
}

// brokerAddress returns the address of a broker's inter-broker listener.
//
// It uses the latest image, because a fetch can start while the metadata watcher is applying the broker's new
// registration. Quorum.Image would still have the old address then, and the connection would stay with whichever
// process listens there.
func (n *Node) brokerAddress(id int32) (string, bool) {
	b, ok := n.quorum.LatestImage().Broker(id)
	if !ok {
		return "", false
	}
	for _, l := range b.Listeners {
		if l.Name == n.settings.interBroker && l.Port != 0 {
			return net.JoinHostPort(l.Host, strconv.Itoa(int(l.Port))), true
		}
	}
	return "", false
}

// forEachChangedBroker calls f with the old and new state of each other broker that may have changed. The new state is
// nil if the broker was unregistered.
func (n *Node) forEachChangedBroker(last, next *controller.Image, c controller.Changes, f func(old, b *controller.Broker)) {
	check := func(id int32) {
		if old, existed := last.Broker(id); existed && id != n.settings.nodeID {
			b, _ := next.Broker(id)
			f(old, b)
		}
	}
	if last == nil {
		return
	}
	for _, id := range c.Brokers {
		check(id)
	}
	if c.All {
		for b := range last.Brokers() {
			check(b.ID)
		}
	}
}

// closeStaleConnections closes the connections to a broker that was fenced, unregistered or registered again. Requests
// to a dead process then fail immediately, and requests to a restarted one do not wait for a reconnect backoff.
func (n *Node) closeStaleConnections(old, b *controller.Broker) {
	if b == nil || b.Epoch != old.Epoch || b.Fenced && !old.Fenced {
		n.peers.Forget(old.ID)
	}
}
