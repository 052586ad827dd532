package node

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/cli"
	"github.com/streambus/streambus/cli/doctor"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// callTimeout limits how long connecting to another node's broker takes.
const callTimeout = 5 * time.Second

// dialAdmin is rpc.Dial. It connects a user of the admin listener to the broker that address names, or else to any active one.
func (n *Node) dialAdmin(_ context.Context, who security.Client, address string) (net.Conn, error) {
	if id, ok := broker.ParseNodeAddress(address); ok {
		return n.dialAdminBroker(id, who)
	}
	if n.server != nil {
		return n.dialAdminBroker(n.settings.nodeID, who)
	}
	err := error(kafkaproto.ErrNetworkException.With("no broker is active"))
	for _, id := range n.activeBrokers() {
		c, failed := n.dialAdminBroker(id, who)
		if failed == nil {
			return c, nil
		}
		err = failed
	}
	return nil, err
}

func (n *Node) dialAdminBroker(id int32, who security.Client) (net.Conn, error) {
	return n.dialBrokerAs(id, broker.AdminListener, "", who)
}

// ofGateway stands before a client of a gateway listener, where another node is told who it is.
const ofGateway = "gateway "

// ownFetchBuffer is the room for answers in the socket by which a gateway fetches from its own node. Unlike that of TCP it doesn't grow by
// itself, and a small one makes writer and reader take turns more often.
const ownFetchBuffer = 2 << 20

// dialGateway is broker.Gateway.Dial.
func (n *Node) dialGateway(id int32, who security.Client, fetches bool) (net.Conn, error) {
	if fetches && id == n.settings.nodeID && !n.o.noSocketPairs {
		here, there, err := env.SocketPair()
		if err != nil {
			return nil, err
		}
		_ = there.SetWriteBuffer(ownFetchBuffer) // if that fails, the answers are only slower
		n.server.ServeKnown(there, broker.ForwardedListener, who)
		return here, nil
	}
	return n.dialBrokerAs(id, broker.ForwardedListener, ofGateway, who)
}

// dialBrokerAs connects to a broker on behalf of an authenticated client: to this node's through a pipe, to others through their cluster listeners.
func (n *Node) dialBrokerAs(id int32, listener, prefix string, who security.Client) (net.Conn, error) {
	if id != n.settings.nodeID || n.server == nil {
		c, err := n.quorum.CallBroker(id, prefix+who.String(), callTimeout)
		if err != nil {
			err = kafkaproto.ErrNetworkException.With("%w", err)
		}
		return c, err
	}
	here, there := net.Pipe()
	n.server.ServeKnown(there, listener, who)
	return here, nil
}

func (n *Node) activeBrokers() (ids []int32) {
	for b := range n.quorum.Image().Brokers() {
		if b.Active() {
			ids = append(ids, b.ID)
		}
	}
	slices.Sort(ids)
	return ids
}

// inactiveBrokers returns the brokers that are fenced or shutting down.
func inactiveBrokers(image *controller.Image) (ids []int32) {
	for b := range image.Brokers() {
		if !b.Active() {
			ids = append(ids, b.ID)
		}
	}
	slices.Sort(ids)
	return ids
}

// dialAdminAPI is rpc.Options.DialNode.
func (n *Node) dialAdminAPI(id int32) (net.Conn, error) {
	return n.quorum.CallBroker(id, extension.AdminAPI.Name, callTimeout)
}

// clientAddress is rpc.Options.Address: that of a broker's first listener for clients.
func (n *Node) clientAddress(id int32) (host string, port int32, ok bool) {
	b, ok := n.quorum.Image().Broker(id)
	if !ok || len(b.Listeners) == 0 {
		return "", 0, false
	}
	return b.Listeners[0].Host, b.Listeners[0].Port, true
}

// advertisedListeners is rpc.Options.Listeners.
func (n *Node) advertisedListeners() (cluster string, list []doctor.Listener) {
	image := n.quorum.Image()
	for b := range image.Brokers() {
		for _, l := range b.Listeners {
			list = append(list, doctor.Listener{Broker: b.ID, Name: l.Name, Protocol: l.Protocol, Host: l.Host, Port: l.Port, Fenced: b.Fenced,
				Gateway: n.o.Config.Listener(l.Name).Bool("gateway")})
		}
	}
	return image.ClusterID(), list
}

// visibleTopics is rpc.Options.Topics. A node without a broker may lack the brokers' rules.
func (n *Node) visibleTopics(ctx context.Context, who security.Client) cli.Topics {
	if n.server == nil {
		return nil
	}
	n.catchUp(ctx)
	return broker.Topics(n.o.Config, n.quorum, who)
}
