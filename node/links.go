package node

import (
	"context"
	"net"
	"net/netip"
	"strconv"

	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/migration/link"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/nodes"
)

// newLinks creates the broker's service for links to other clusters.
func (n *Node) newLinks() *link.Service {
	e := n.o.Env
	e.Net = n.o.linkNet
	return link.New(link.Options{
		Env: e, Config: n.o.Config, Logger: n.log, NodeID: n.settings.nodeID, Quorum: n.quorum, Partitions: n.manager, Groups: n.groups.Host,
		Peers: n.peers, CatchUp: n.catchUp, Retrying: n.metrics.Retrying, CreateOffsetsTopic: func() { n.server.CreateOffsetsTopic() },
		CreateShareStateTopic: func() { n.server.CreateShareStateTopic() },
		DialLocal:             n.dialAsNode,
	})
}

// dialAsNode connects to this node's own broker, with a node's rights.
func (n *Node) dialAsNode() (net.Conn, error) {
	self := security.Principal{Type: nodes.PrincipalType, Name: strconv.Itoa(int(n.settings.nodeID))}
	return n.dialBrokerAs(n.settings.nodeID, broker.AdminListener, "", security.Client{Principal: self, Address: netip.IPv6Loopback()})
}

// startLinks starts the link service. It must be called after the server is created, and before it accepts clients.
func (n *Node) startLinks(ctx context.Context, links *link.Service) {
	links.AskPeers(ctx)
	n.running.Go(func() { links.Run(n.ctx) })
	n.metrics.WatchLinks(links.Figures)
}
