package node

import (
	"net"
	"strings"

	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/security"
)

// clusterServer serves the connections that other nodes open through the cluster listener.
type clusterServer struct{ node *Node }

// serve is quorum.Options.ServeClient. client is the name of a private service, or the client whose connection another node forwards.
func (s clusterServer) serve(c net.Conn, client string) {
	service := extension.ServiceNamed(client)
	var handle func(net.Conn)
	switch {
	case service != nil && (service.BeforeReady || s.isReady()):
		handle = s.serviceHandler(service)
	case service == nil && s.isReady():
		handle = s.clientHandler(client)
	}
	if handle == nil {
		_ = c.Close()
		return
	}
	handle(c)
}

func (s clusterServer) isReady() bool {
	select {
	case <-s.node.ready:
		return true
	default:
		return false
	}
}

// serviceHandler returns nil if this node lacks a service.
func (s clusterServer) serviceHandler(service *extension.Service) func(net.Conn) {
	switch {
	case service == extension.NodeStatus:
		return func(c net.Conn) { s.node.monitor.Local.ServeStatus(c, s.node.o.Env.Clock) }
	case service == extension.SchemaRegistry && s.node.http.registry.service != nil:
		return func(c net.Conn) { s.node.http.registry.service.ServeBroker(s.node.ending, c) }
	case service == extension.IcebergTasks && s.node.objects.iceberg != nil:
		return s.node.objects.iceberg.ServeBroker
	case service == extension.AdminAPI && s.node.http.server != nil:
		return s.node.http.server.ServeNode
	}
	return nil
}

// clientHandler returns nil if this node has no broker, or client is not a user.
func (s clusterServer) clientHandler(client string) func(net.Conn) {
	listener := broker.AdminListener
	user, forwarded := strings.CutPrefix(client, ofGateway)
	if forwarded {
		listener = broker.ForwardedListener
	}
	who, err := security.ParseClient(user)
	if err != nil || who.Principal.Type != security.UserType || s.node.server == nil {
		return nil
	}
	return func(c net.Conn) { s.node.server.ServeKnown(c, listener, who) }
}
