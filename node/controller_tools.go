package node

import (
	"cmp"
	"errors"
	"slices"

	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/config"
)

// controllerTools are the parts that serve Kafka's tools at a controller.
type controllerTools struct {
	server             *broker.ControllerServer // nil: tools are refused
	securityByListener securityByListener       // apart from the broker's, whose users may also log in to the admin listener
}

// serveTools lets Kafka's tools call a controller's cluster listener (--bootstrap-controller). They come in as the controllers' listener is
// configured. The node starts even if they can't: other nodes need none of those settings.
func (n *Node) serveTools() {
	if !n.settings.controller {
		return
	}
	t := &controllerTools{}
	n.securityByListener.tools = t
	if err := t.open(n); err != nil {
		n.log.Info("tools can't use --bootstrap-controller with this node", "reason", err)
		return
	}
	o := broker.Options{
		Env: n.o.Env, Config: n.o.Config, NodeID: n.settings.nodeID, ClusterID: n.dirs[0].dir.ClusterID, Quorum: n.quorum, Logger: n.log,
		Listeners: t.securityByListener.options, Audit: cmp.Or(n.securityByListener.audit, t.securityByListener.audit),
		CheckListeners: n.secret.password.CheckConfig, CheckScram: n.secret.password.CheckScram,
	}
	if n.settings.broker {
		o.CheckListeners = n.securityByListener.check
	}
	t.server = broker.NewControllerServer(o)
	n.quorum.ServeTools(t.server.Serve)
}

func (t *controllerTools) close() {
	if t != nil {
		t.server.Close()
		t.securityByListener.close()
	}
}

// open refuses to open a way around a login: if nodes or any clients must prove who they are, so must the tools.
func (t *controllerTools) open(n *Node) error {
	l, err := config.ControllerListener(n.o.Config)
	if err != nil {
		return err
	}
	authenticates := n.secret.policy.Authenticates
	if !authenticates(l) && (n.secret.secret != nil || slices.ContainsFunc(n.settings.listeners, authenticates)) {
		return errors.New("authentication is required, but listener " + l.Name + " has neither SASL nor ssl.client.auth=required")
	}
	if err := t.securityByListener.prepare(n, n.securityByListener.audit == nil); err != nil {
		return err
	}
	return t.securityByListener.open(n, l)
}
