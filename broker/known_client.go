package broker

import (
	"fmt"
	"net"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/security"
)

// AdminListener is the name of the listener by which the users of the admin API come in. It has no port: the node gives the broker their
// connections, and says who they are.
const AdminListener = "ADMIN"

// ServeKnown serves a connection of a client who has logged in elsewhere, until one side closes it. It doesn't block. listener is
// AdminListener or ForwardedListener.
func (s *Server) ServeKnown(nc net.Conn, listener string, who security.Client) {
	c := newConn(s, nc, listener, who.Address.String())
	c.gate, c.forwarded = openGate, listener == ForwardedListener
	c.known, c.principal, c.remote = true, &who.Principal, who.Address.String()
	c.groups = who.Groups
	c.start()
}

const nodeName = "node-"

// addressOfNode is how brokers are named to known clients, who reach all brokers through their own node.
func addressOfNode(id int32) controller.Listener {
	return controller.Listener{Name: AdminListener, Protocol: "PLAINTEXT", Host: fmt.Sprint(nodeName, id), Port: 1}
}

// ParseNodeAddress returns the id in an address that a known client was given for a broker.
func ParseNodeAddress(address string) (id int32, ok bool) {
	n, err := fmt.Sscanf(address, nodeName+"%d:1", &id)
	return id, n == 1 && err == nil
}
