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

// adminDialer connects users of the admin listener, and clients of gateway listeners, to brokers: to this node's without a port, to others by way of their cluster listeners.
type adminDialer struct{ *Node }

// dial is rpc.Dial.
func (n adminDialer) dial(_ context.Context, who security.Client, address string) (net.Conn, error) {
	if id, ok := broker.ParseNodeAddress(address); ok {
		return n.call(id, who)
	}
	if n.server != nil {
		return n.call(n.settings.nodeID, who)
	}
	err := error(kafkaproto.ErrNetworkException.With("no broker is active"))
	for _, id := range n.activeBrokers() {
		c, failed := n.call(id, who)
		if failed == nil {
			return c, nil
		}
		err = failed
	}
	return nil, err
}

func (n adminDialer) call(id int32, who security.Client) (net.Conn, error) {
	return n.connect(id, broker.AdminListener, "", who)
}

// ofGateway stands before a client of a gateway listener, where another node is told who it is.
const ofGateway = "gateway "

// ownFetchBuffer is the room for answers in the socket by which a gateway fetches from its own node. Unlike that of TCP it doesn't grow by
// itself, and a small one makes writer and reader take turns more often.
const ownFetchBuffer = 2 << 20

// forward is broker.Gateway.Dial.
func (n adminDialer) forward(id int32, who security.Client, fetches bool) (net.Conn, error) {
	if fetches && id == n.settings.nodeID && !n.o.noSocketPairs {
		here, there, err := env.SocketPair()
		if err != nil {
			return nil, err
		}
		_ = there.SetWriteBuffer(ownFetchBuffer) // if that fails, the answers are only slower
		n.server.ServeKnown(there, broker.ForwardedListener, who)
		return here, nil
	}
	return n.connect(id, broker.ForwardedListener, ofGateway, who)
}

func (n adminDialer) connect(id int32, listener, prefix string, who security.Client) (net.Conn, error) {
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

func (n adminDialer) activeBrokers() (ids []int32) {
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

// dialNode is rpc.Options.DialNode.
func (n adminDialer) dialNode(id int32) (net.Conn, error) {
	return n.quorum.CallBroker(id, extension.AdminAPI.Name, callTimeout)
}

// address is rpc.Options.Address: that of a broker's first listener for clients.
func (n adminDialer) address(id int32) (host string, port int32, ok bool) {
	b, ok := n.quorum.Image().Broker(id)
	if !ok || len(b.Listeners) == 0 {
		return "", 0, false
	}
	return b.Listeners[0].Host, b.Listeners[0].Port, true
}

// listeners is rpc.Options.Listeners.
func (n adminDialer) listeners() (cluster string, list []doctor.Listener) {
	image := n.quorum.Image()
	for b := range image.Brokers() {
		for _, l := range b.Listeners {
			list = append(list, doctor.Listener{Broker: b.ID, Name: l.Name, Protocol: l.Protocol, Host: l.Host, Port: l.Port, Fenced: b.Fenced,
				Gateway: n.o.Config.Listener(l.Name).Bool("gateway")})
		}
	}
	return image.ClusterID(), list
}

// topics is rpc.Options.Topics. A node without a broker may lack the brokers' rules.
func (n adminDialer) topics(ctx context.Context, who security.Client) cli.Topics {
	if n.server == nil {
		return nil
	}
	n.catchUp(ctx)
	return broker.Topics(n.o.Config, n.quorum, who)
}
