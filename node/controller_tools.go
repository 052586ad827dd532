package node

import (
	"cmp"
	"errors"
	"slices"

	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/internal/config"
)

// controllerTools serves Kafka's admin tools on a controller's cluster listener.
type controllerTools struct {
	server *broker.ControllerServer // nil: connections of tools are rejected
	// listenerSecurity is separate from the broker's, whose users are also accepted by the admin listener.
	listenerSecurity listenerSecurity
}

// serveTools lets Kafka's admin tools connect to a controller's cluster listener (--bootstrap-controller). They
// authenticate as configured for the controller listener. Invalid settings do not fail the startup, because other nodes
// need none of them.
func (n *Node) serveTools() {
	if !n.settings.controller {
		return
	}
	t := &controllerTools{}
	n.listenerSecurity.tools = t
	if err := t.open(n); err != nil {
		n.log.Info("tools can't use --bootstrap-controller with this node", "reason", err)
		return
	}
	o := broker.Options{
		Env: n.o.Env, Config: n.o.Config, NodeID: n.settings.nodeID, ClusterID: n.layout.Metadata.Directory.ClusterID, Quorum: n.quorum, Logger: n.log,
		Listeners: t.listenerSecurity.options, Audit: cmp.Or(n.listenerSecurity.audit, t.listenerSecurity.audit),
		CheckListeners: n.secret.password.CheckConfig, CheckScram: n.secret.password.CheckScram, CheckFeatures: n.checkFeatureUpdates,
		DeniedForUnknownGroups: n.noteUnknownGroups,
	}
	if n.settings.broker {
		o.CheckListeners = n.listenerSecurity.check
	}
	t.server = broker.NewControllerServer(o)
	n.quorum.ServeTools(t.server.Serve)
}

func (t *controllerTools) close() {
	if t != nil {
		t.server.Close()
		t.listenerSecurity.close()
	}
}

// open sets up the security of the tools' listener. It fails if that listener would bypass authentication: if nodes or
// any clients must authenticate, so must the tools.
func (t *controllerTools) open(n *Node) error {
	l, err := config.ControllerListener(n.o.Config)
	if err != nil {
		return err
	}
	authenticates := n.secret.policy.Authenticates
	if !authenticates(l) && (n.secret.secret != nil || slices.ContainsFunc(n.settings.listeners, authenticates)) {
		return errors.New("authentication is required, but listener " + l.Name + " has neither SASL nor ssl.client.auth=required")
	}
	if err := t.listenerSecurity.prepare(n, n.listenerSecurity.audit == nil); err != nil {
		return err
	}
	return t.listenerSecurity.open(n, l)
}
