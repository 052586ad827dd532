package node

import (
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/node/internal/liveness"
	"github.com/streambus/streambus/peer"
)

// These allow for a round-trip time of 1 s.
const (
	peerDialTimeout      = 4 * time.Second
	peerHandshakeTimeout = 8 * time.Second
)

// openPeers makes the pool of connections to other brokers, over which followers fetch. It does not connect yet.
func (n *Node) openPeers() {
	failed := func(id int32, _ int, err error) { n.liveness.ConnectionFailed(id, err) }
	n.peers = peer.NewPool(peer.Options{
		Net: n.securityByListener.tls.between(n.settings.interBroker, n.o.Env), Clock: n.o.Env.Clock, ClientID: fmt.Sprintf("broker-%d", n.settings.nodeID), Address: n.brokerAddress, Login: n.secret.peerLogin(),
		DialTimeout: peerDialTimeout, HandshakeTimeout: peerHandshakeTimeout, Logger: n.log, Events: peer.Events{Lost: failed, Failed: failed},
	})
	n.liveness = liveness.New(n.ending, liveness.Options{
		Clock: n.o.Env.Clock, Image: n.quorum.Image, Peers: n.peers, SessionTimeout: n.settings.defaults.SessionTimeout, Go: n.running.Go,
	})
}

// brokerAddress returns the address of a broker's inter-broker listener, as it is in the metadata.
// A fetch can start while the metadata watcher is applying the broker's new registration. Quorum.Image would still have the old address then,
// and the connection would stay with whichever process listens there.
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

// changedBrokers calls f with the old and the new state of each other broker that may have changed; the new one is nil if it is gone.
func (n *Node) changedBrokers(last, next *controller.Image, c controller.Changes, f func(old, b *controller.Broker)) {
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

// forgetOldConnections closes the connections to a broker that was fenced, unregistered or registered again. Requests to a dead process
// then fail at once, and requests to a restarted one don't wait for the end of a back-off.
func (n *Node) forgetOldConnections(old, b *controller.Broker) {
	if b == nil || b.Epoch != old.Epoch || b.Fenced && !old.Fenced {
		n.peers.Forget(old.ID)
	}
}
