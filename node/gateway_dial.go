package node

import (
	"net"

	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/security"
)

// gatewayPrefix marks the identity of a gateway's client when its connection is forwarded to another node.
const gatewayPrefix = "gateway "

// localFetchBufferBytes is the send buffer size of the socket pair through which a gateway fetches from its own node.
// Unlike a TCP buffer it does not grow automatically, and a small one causes more context switches between writer and
// reader.
const localFetchBufferBytes = 2 << 20

// dialGateway implements broker.Gateway.Dial.
func (n *Node) dialGateway(id int32, client security.Client, fetches bool) (net.Conn, error) {
	if fetches && id == n.settings.nodeID && !n.o.NoSocketPairs {
		clientEnd, serverEnd, err := env.SocketPair()
		if err != nil {
			return nil, err
		}
		_ = serverEnd.SetWriteBuffer(localFetchBufferBytes) // a failure only slows down responses
		n.server.ServeKnown(serverEnd, broker.ForwardedListener, client)
		return clientEnd, nil
	}
	return n.dialBrokerAs(id, broker.ForwardedListener, gatewayPrefix, client)
}

// dialGatewayShared implements broker.Gateway.DialShared.
func (n *Node) dialGatewayShared(id int32, client security.Client) (net.Conn, error) {
	if id == n.settings.nodeID || n.quorum.Image().Features()[controller.StreambusVersion] < controller.DisklessGatewayLevel {
		return n.dialGateway(id, client, false)
	}
	return n.gatewayStreams.Open(id, client.String())
}
