package node

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/admin/operations/doctor"
	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/network/socket"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// clusterDialTimeout limits the time to connect to another node's cluster listener.
const clusterDialTimeout = 5 * time.Second

// dialAdmin implements rpc.Dial. It connects a user of the admin listener to the broker that address names. For any
// other address it prefers the local broker, and otherwise uses the first active broker that it can reach.
func (n *Node) dialAdmin(_ context.Context, client security.Client, address string) (net.Conn, error) {
	if id, ok := broker.ParseNodeAddress(address); ok {
		return n.dialAdminBroker(id, client)
	}
	if n.server != nil {
		return n.dialAdminBroker(n.settings.nodeID, client)
	}
	err := error(kafkaproto.ErrNetworkException.With("no broker is active"))
	for _, id := range n.activeBrokers() {
		c, failed := n.dialAdminBroker(id, client)
		if failed == nil {
			return c, nil
		}
		err = failed
	}
	return nil, err
}

func (n *Node) dialAdminBroker(id int32, client security.Client) (net.Conn, error) {
	return resetOnClose(n.dialBrokerAs(id, broker.AdminListener, "", client))
}

// resetOnClose prepares a connection whose user closes it only when it is idle or has given up on a request. The kernel must not
// deliver that request later.
func resetOnClose(c net.Conn, err error) (net.Conn, error) {
	if err == nil {
		socket.ResetOnClose(c)
	}
	return c, err
}

// dialBrokerAs connects to a broker on behalf of an authenticated client. It reaches the local broker through a pipe,
// and other brokers through their cluster listeners.
func (n *Node) dialBrokerAs(id int32, listener, prefix string, client security.Client) (net.Conn, error) {
	if id != n.settings.nodeID || n.server == nil {
		c, err := n.quorum.CallBroker(id, prefix+client.String(), clusterDialTimeout)
		if err != nil {
			err = kafkaproto.ErrNetworkException.With("%w", err)
		}
		return c, err
	}
	clientEnd, serverEnd := net.Pipe()
	n.server.ServeKnown(serverEnd, listener, client)
	return clientEnd, nil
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

// dialAdminAPI implements rpc.Options.DialNode.
func (n *Node) dialAdminAPI(id int32) (net.Conn, error) {
	return resetOnClose(n.quorum.CallBroker(id, extension.AdminAPI.Name, clusterDialTimeout))
}

// clientAddress implements rpc.Options.Address. It returns the address of a broker's first listener.
func (n *Node) clientAddress(id int32) (host string, port int32, ok bool) {
	b, ok := n.quorum.Image().Broker(id)
	if !ok || len(b.Listeners) == 0 {
		return "", 0, false
	}
	return b.Listeners[0].Host, b.Listeners[0].Port, true
}

// advertisedListeners implements rpc.Options.Listeners.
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

// visibleTopics implements rpc.Options.Topics. It returns nil on a dedicated controller, which may lack the brokers'
// authorizer settings.
func (n *Node) visibleTopics(ctx context.Context, client security.Client) operations.Topics {
	if n.server == nil {
		return nil
	}
	n.catchUp(ctx)
	return broker.Topics(n.o.Config, n.quorum, client)
}
