package broker

import (
	"fmt"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/security"
)

// AdminListener is the listener name for users of the admin API. It has no port: the node authenticates those users,
// and passes their connections to ServeKnown.
const AdminListener = "ADMIN"

// ServeKnown starts serving the connection of a client that has already been authenticated elsewhere, until either side
// closes it. It does not block. listener is AdminListener or ForwardedListener.
func (s *Server) ServeKnown(nc net.Conn, listener string, who security.Client) {
	c := newConn(s, nc, listener, who.Address.String())
	c.authCheckAfter, c.forwarded = noAuthCheck, listener == ForwardedListener
	c.preauthenticated, c.principal, c.remote = true, &who.Principal, who.Address.String()
	c.groups = who.Groups
	c.start()
}

// maxRelayDelay limits how late a change that another node's admin API has relayed can take effect. A proxy between the
// nodes may deliver it long after its caller has given up. The request has no timestamp, but its connection has been idle
// for at least as long as it was delayed, so a change is not accepted on a connection that has been idle for longer.
const maxRelayDelay = 3 * time.Second

// relaysChange reports whether maxRelayDelay applies to a request. AlterReplicaLogDirs is exempt: it deletes nothing, and
// its sender does not retry.
func (c *conn) relaysChange(a *api) bool {
	return a.changes && c.preauthenticated && !c.forwarded && a.key != kmsg.AlterReplicaLogDirs.Int16() && c.nc.LocalAddr().Network() != "pipe"
}

const nodeName = "node-"

// addressOfNode returns the symbolic broker address that is advertised to the clients of ServeKnown. They reach all
// brokers through their own node.
func addressOfNode(id int32) controller.Listener {
	return controller.Listener{Name: AdminListener, Protocol: "PLAINTEXT", Host: fmt.Sprint(nodeName, id), Port: 1}
}

// ParseNodeAddress extracts the broker id from an address that was advertised to a client of ServeKnown.
func ParseNodeAddress(address string) (id int32, ok bool) {
	n, err := fmt.Sscanf(address, nodeName+"%d:1", &id)
	return id, n == 1 && err == nil
}
