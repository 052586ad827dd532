package node

import (
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/node/internal/saslconfig"
	"github.com/streambus/streambus/peer"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/nodes"
)

// clusterSecret is what this node shares with the others of its cluster.
type clusterSecret struct {
	secret   *nodes.Secret  // nil: nothing
	channel  *nodes.Channel // nil: there is no secret
	node     int32
	optional bool // nodes without it are let in, too
}

// firstUsers are those who can log in to a cluster that this node creates.
func firstUsers(o *Options) (users []controller.ScramSet, err error) {
	salt := func() []byte {
		b := make([]byte, 20)
		o.Env.Rand.Read(b)
		return []byte(hex.EncodeToString(b))
	}
	parsed, err := security.ParseScramUsers(o.Config.Secret("cluster.scram.users").Reveal(), salt)
	if err != nil {
		return nil, fmt.Errorf("cluster.scram.users (--add-scram): %w", err)
	}
	for _, u := range parsed {
		users = append(users, controller.ScramSet{User: controller.ScramUser{Name: u.Name, Mechanism: u.Mechanism}, Credential: u.Credential})
	}
	return users, nil
}

// readSecret finds what the nodes of the cluster share, and warns where nothing keeps strangers out.
func (n *Node) readSecret() (err error) {
	c := clusterSecret{node: n.settings.nodeID, optional: n.o.Config.Bool("cluster.secret.optional")}
	var ofBrokers bool
	if c.secret, ofBrokers, err = findSecret(n); err != nil {
		return err
	}
	open := c.secret == nil || ofBrokers && !n.settings.controller // where controllers are nodes of their own, they don't know how brokers log in
	if c.secret != nil {
		c.channel, err = nodes.NewChannel(c.secret, c.node, c.optional || open)
	}
	if open && !n.settings.cluster.Loopback() {
		n.log.Warn("any program that reaches the cluster listener can act as a node: set cluster.secret.file on all nodes", "listener", n.settings.cluster.Addr())
	}
	n.secret = c
	return err
}

// findSecret returns the secret of cluster.secret.file. Without that file it is made of the user and password by which nodes log in to each other
// in Kafka. nil: there is neither. ofBrokers says that only brokers know it.
func findSecret(n *Node) (secret *nodes.Secret, ofBrokers bool, err error) {
	const property = "cluster.secret.file"
	file := n.o.Config.String(property)
	if file == "" {
		return secretOfKafka(n)
	}
	text, err := n.o.Env.FS.ReadFile(file)
	if err != nil {
		return nil, false, fmt.Errorf("%s: %w", property, err)
	}
	if secret, err = nodes.ParseSecret(text); err != nil {
		return nil, false, fmt.Errorf("%s: %s: %w", property, file, err)
	}
	return secret, false, nil
}

// secretOfKafka is for a cluster that is configured as one of Apache Kafka: it makes the secret of the user and password by which nodes log in to
// the controllers or, where they don't, brokers to each other.
func secretOfKafka(n *Node) (secret *nodes.Secret, ofBrokers bool, err error) {
	controllers, err := config.ControllerListener(n.o.Config)
	if err != nil {
		return nil, false, err
	}
	logins, err := newLogins(n)
	if err != nil {
		return nil, false, err
	}
	secret, err = secretOfLogin(n, logins, controllers, "sasl.mechanism.controller.protocol")
	if err != nil || secret != nil {
		return secret, false, err
	}
	brokers := config.Listener{}
	if i := slices.IndexFunc(n.settings.listeners, func(l config.Listener) bool { return l.Name == n.settings.interBroker }); i >= 0 {
		brokers = n.settings.listeners[i]
	}
	secret, err = secretOfLogin(n, logins, brokers, "sasl.mechanism.inter.broker.protocol")
	switch {
	case err != nil || secret != nil || !n.settings.hasOthers():
		return secret, true, err
	case brokers.SASL():
		return nil, false, fmt.Errorf("brokers can't log in to each other's listener %s: set cluster.secret.file on all nodes, or username and password in the "+
			"sasl.jaas.config of %s, the same on all nodes", brokers.Name, n.o.Config.String("sasl.mechanism.inter.broker.protocol"))
	case controllers.Protocol != "PLAINTEXT":
		return nil, false, fmt.Errorf("listener %s is %s, but nodes know each other by a secret, not by certificates: set cluster.secret.file on all nodes",
			controllers.Name, controllers.Protocol)
	}
	return nil, false, nil
}

// secretOfLogin makes a secret of the user and password by which nodes log in to a listener. nil: they don't, or by something else.
func secretOfLogin(n *Node, logins *saslconfig.Builder, to config.Listener, mechanismOf string) (*nodes.Secret, error) {
	if !to.SASL() {
		return nil, nil
	}
	mechanism := n.o.Config.String(mechanismOf)
	modules, err := logins.LoginModules(to.Name, mechanism)
	if err != nil {
		return nil, err
	}
	for _, m := range modules {
		if user, password := m.Options["username"].Reveal(), m.Options["password"].Reveal(); user != "" && password != "" {
			return nodes.SecretOf(user, password)
		}
	}
	return nil, nil
}

// login is how other brokers log in to this one; nil: they don't.
func (c *clusterSecret) login() *broker.LoginMechanism {
	if c.secret == nil {
		return nil
	}
	return &broker.LoginMechanism{Name: nodes.MechanismName, Begin: func() security.Mechanism { return nodes.NewMechanism(c.secret, c.node) }}
}

// peerLogin is how this broker logs in to others.
func (c *clusterSecret) peerLogin() *peer.Login {
	if c.secret == nil {
		return nil
	}
	return &peer.Login{Mechanism: nodes.MechanismName, Optional: c.optional, Exchange: func(send func([]byte) ([]byte, error)) error {
		return nodes.LogIn(c.secret, c.node, send)
	}}
}
