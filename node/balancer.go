package node

import "github.com/streambus/streambus/node/internal/balancer"

// startBalancer starts the balancer on a node that can become the active controller.
func (n *Node) startBalancer() {
	if !n.settings.controller {
		return
	}
	b := balancer.New(balancer.Options{
		Clock: n.o.Env.Clock, Config: n.o.Config, Logger: n.log, Quorum: n.quorum, Peers: n.peers,
		Active: func() bool { return n.isActiveController() }, Retrying: n.metrics.Retrying,
	})
	n.quorum.Watch(b.Watch)
	n.running.Go(func() { b.Run(n.ctx) })
}

func (n *Node) isActiveController() bool {
	id, _, known := n.quorum.Leader()
	return known && id == n.settings.nodeID
}
