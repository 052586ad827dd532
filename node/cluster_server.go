package node

import (
	"net"
	"strings"

	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/security"
)

// serveClusterConn is quorum.Options.ServeClient: it serves a connection that another node has opened through the cluster listener.
// client is the name of a private service, or the client whose connection another node forwards.
func (n *Node) serveClusterConn(c net.Conn, client string) {
	service := extension.ServiceNamed(client)
	var handle func(net.Conn)
	switch {
	case service != nil && (service.BeforeReady || n.isReady()):
		handle = n.serviceHandler(service)
	case service == nil && n.isReady():
		handle = n.clientHandler(client)
	}
	if handle == nil {
		_ = c.Close()
		return
	}
	handle(c)
}

func (n *Node) isReady() bool {
	select {
	case <-n.ready:
		return true
	default:
		return false
	}
}

// serviceHandler returns the handler of a private service, or nil if this node does not run it.
func (n *Node) serviceHandler(service *extension.Service) func(net.Conn) {
	switch {
	case service == extension.NodeStatus, service == extension.BriefStatus:
		return func(c net.Conn) { n.monitor.Local.ServeStatus(c, n.o.Env.Clock, service == extension.NodeStatus) }
	case service == extension.SchemaRegistry && n.http.registry.service != nil:
		return func(c net.Conn) { n.http.registry.service.ServeBroker(n.ctx, c) }
	case service == extension.IcebergTasks && n.stores.iceberg != nil:
		return n.stores.iceberg.ServeBroker
	case service == extension.DisklessReport && n.stores.collector != nil:
		return func(c net.Conn) { n.stores.collector.ServeReport(n.ctx, c) }
	case service == extension.DisklessLookup && n.stores.diskless != nil:
		return n.stores.diskless.ServeLookup
	case service == extension.GatewayStreams && n.server != nil:
		return func(c net.Conn) {
			n.gatewayStreams.Serve(c, func(stream net.Conn, client string) { n.serveClusterConn(stream, gatewayPrefix+client) })
		}
	case service == extension.LeaderHandover && n.manager != nil && !n.disks.Stalled(): // a stalled leader would wait in vain
		return n.manager.ServeHandover
	case service == extension.NodeKeys:
		return func(c net.Conn) { n.listenerSecurity.keyRefresher(n).ServeNode(n.ctx, c) }
	case service == extension.AdminAPI && n.http.server != nil:
		return n.http.server.ServeNode
	}
	return nil
}

// clientHandler returns the handler for a forwarded client connection. It returns nil if this node has no broker, or
// client does not name a user.
func (n *Node) clientHandler(client string) func(net.Conn) {
	listener := broker.AdminListener
	user, forwarded := strings.CutPrefix(client, gatewayPrefix)
	if forwarded {
		listener = broker.ForwardedListener
	}
	identity, err := security.ParseClient(user)
	if err != nil || identity.Principal.Type != security.UserType || n.server == nil {
		return nil
	}
	return func(c net.Conn) { n.server.ServeKnown(c, listener, identity) }
}
