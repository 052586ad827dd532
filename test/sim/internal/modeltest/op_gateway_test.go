package modeltest

import (
	"fmt"
	"net"
	"slices"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/system/env"
)

// useGateway sends the following writes and reads through a node's gateway listener, or directly to the leaders if Node is 0.
type useGateway struct {
	Node int32 `json:",omitempty"`
}

func (op *useGateway) generate(g *generator) { op.Node = pick[int32](g, 0, 1, 2, 3) }

func (op *useGateway) apply(r *run) {
	if r.diskless != nil {
		r.gateway = op.Node
	}
}

// gatewayKeys are the requests that carry records or share their session. The others need the real brokers, which a gateway hides.
var gatewayKeys = []kmsg.Key{kmsg.Produce, kmsg.Fetch, kmsg.ShareFetch, kmsg.ShareAcknowledge}

// route returns where to send a request for a node. Like a load balancer, it replaces a gateway that is down.
func (c *client) route(node int32, key kmsg.Key) endpoint {
	switch {
	case c.gateway == 0 || !slices.Contains(gatewayKeys, key):
		return endpoint{node: node}
	case c.gateway == c.down:
		return endpoint{node: c.liveNodes()[0], gateway: true}
	}
	return endpoint{node: c.gateway, gateway: true}
}

// gatewayAddr gives each process a new port. The other listeners have reserved ports.
const gatewayAddr = "127.0.0.1:0"

// gateways has the gateway listener of each node's latest process, by node ID.
type gateways [maxNodeID + 1]atomic.Pointer[gatewayListener]

func (g *gateways) wrap(node int, inner env.Net) env.Net { return gatewayNet{inner, &g[node]} }

func (g *gateways) dial(node int32) (net.Conn, error) {
	l := g[node].Load()
	if l == nil || l.closed.Load() { // another process may have the port by now
		return nil, fmt.Errorf("the gateway of node %d is down", node)
	}
	return net.DialTimeout("tcp", l.Addr().String(), *waitTimeout)
}

type gatewayNet struct {
	env.Net
	listener *atomic.Pointer[gatewayListener]
}

func (n gatewayNet) Listen(network, address string) (net.Listener, error) {
	inner, err := n.Net.Listen(network, address)
	if err != nil || address != gatewayAddr {
		return inner, err
	}
	l := &gatewayListener{Listener: inner}
	n.listener.Store(l)
	return l, nil
}

type gatewayListener struct {
	net.Listener
	closed atomic.Bool
}

// Accept notices the end of the listener, because a kill closes the socket without calling Close.
func (l *gatewayListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	l.closed.Store(err != nil)
	return conn, err
}
