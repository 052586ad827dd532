package node

import (
	"encoding/hex"
	"fmt"
	"net"
	"path/filepath"
	"slices"

	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	clusterauth "github.com/streambus/streambus/node/internal/auth/cluster"
	"github.com/streambus/streambus/node/internal/auth/sasl"
	"github.com/streambus/streambus/partition/interbroker"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/certs"
	"github.com/streambus/streambus/security/nodes"
)

// clusterSecret holds the shared secret with which the nodes of a cluster authenticate each other.
type clusterSecret struct {
	secret   *nodes.Secret         // nil if the cluster has no secret
	channel  *nodes.Channel        // nil if the cluster has no secret
	password *clusterauth.Password // nil unless the secret is derived from a SASL password
	policy   *clusterauth.Policy
	node     int32
	optional bool // nodes without the secret are accepted too
}

// bootstrapUsers returns the SCRAM users of a cluster that this node bootstraps.
func bootstrapUsers(o *Options) (users []controller.ScramSet, err error) {
	salt := func() []byte {
		b := make([]byte, 20)
		o.Env.Rand.Read(b)
		return []byte(hex.EncodeToString(b))
	}
	parsed, err := security.ParseScramUsers(o.Config.Secret("cluster.scram.users").Reveal(), salt)
	if err != nil {
		return nil, fmt.Errorf("cluster.scram.users (--add-scram): %w", err)
	}
	formatted, err := formattedUsers(o)
	if err != nil {
		return nil, err
	}
	formatted = slices.DeleteFunc(formatted, func(f security.ScramUser) bool { // the configuration takes precedence
		return slices.ContainsFunc(parsed, func(u security.ScramUser) bool { return u.Name == f.Name && u.Mechanism == f.Mechanism })
	})
	for _, u := range append(formatted, parsed...) {
		users = append(users, controller.ScramSet{User: controller.ScramUser{Name: u.Name, Mechanism: u.Mechanism}, Credential: u.Credential})
	}
	return users, nil
}

// formattedUsers returns the users of `kafka-storage format --add-scram`.
func formattedUsers(o *Options) ([]security.ScramUser, error) {
	dirs := o.Config.List("log.dirs")
	i := slices.IndexFunc(dirs, func(dir string) bool {
		names, _ := o.Env.FS.List(dir) // an unreadable directory is offline
		return slices.Contains(names, security.ScramBootstrapFile)
	})
	if i < 0 {
		return nil, nil
	}
	name := filepath.Join(dirs[i], security.ScramBootstrapFile)
	data, err := o.Env.FS.ReadFile(name)
	if err != nil {
		return nil, err
	}
	users, err := security.DecodeScramUsers(data)
	if err != nil {
		return nil, fmt.Errorf("initial users in %s: %w; the file can be deleted once the cluster is bootstrapped", name, err)
	}
	return users, nil
}

// readSecret loads the cluster secret, and opens the authentication policy of the cluster listener.
func (n *Node) readSecret() (err error) {
	if n.secret.policy != nil { // rejectOldPeers has read it
		return nil
	}
	c := clusterSecret{node: n.settings.nodeID, optional: n.o.Config.Bool("cluster.secret.optional")}
	brokersOnly, err := c.load(n)
	if err != nil {
		return err
	}
	scope := clusterauth.NoSecret
	if c.secret != nil {
		if scope = clusterauth.ClusterSecret; brokersOnly {
			scope = clusterauth.BrokerSecret
		}
		if c.channel, err = nodes.NewChannel(c.secret, c.node, c.optional); err != nil {
			return err
		}
	}
	if c.policy, err = n.openClusterPolicy(scope); err != nil {
		return err
	}
	n.secret = c
	if n.settings.hasOtherNodes() {
		return c.policy.CheckCluster(true)
	}
	return nil
}

func (n *Node) openClusterPolicy(scope clusterauth.SecretScope) (*clusterauth.Policy, error) {
	return clusterauth.Open(clusterauth.Options{
		Config: n.o.Config, Env: n.o.Env, Logger: n.log, Secret: scope, Controller: n.settings.controller,
		Cluster: n.settings.cluster, Listeners: n.settings.listeners, InterBroker: n.settings.interBrokerListener(),
		BrokerTLS: func() *certs.TLS {
			select {
			case <-n.ready:
				return n.listenerSecurity.tls[n.settings.interBroker]
			default:
				return nil
			}
		},
		BrokerHost: func(id int32) string {
			address, _ := n.brokerAddress(id)
			host, _, _ := net.SplitHostPort(address) // no certificate matches the empty host of an unknown broker
			return host
		},
	})
}

// checkJoinedNodes fails the startup if this node would lock out nodes that have joined it. readSecret cannot detect
// that when the configuration names no other nodes.
func (n *Node) checkJoinedNodes() error {
	if members, voters := n.quorum.CountMembers(); members > 1 && !n.settings.hasOtherNodes() {
		return n.secret.policy.CheckCluster(voters > 1)
	}
	return nil
}

// interBrokerListener returns the inter-broker listener, or the zero Listener on a dedicated controller.
func (s *settings) interBrokerListener() config.Listener {
	if i := slices.IndexFunc(s.listeners, func(l config.Listener) bool { return l.Name == s.interBroker }); i >= 0 {
		return s.listeners[i]
	}
	return config.Listener{}
}

// load reads the secret from cluster.secret.file or, without that file, derives it from the nodes' SASL password.
// brokersOnly reports that dedicated controllers do not know it.
func (c *clusterSecret) load(n *Node) (brokersOnly bool, err error) {
	const property = "cluster.secret.file"
	file := n.o.Config.String(property)
	if file == "" {
		if c.password, brokersOnly, err = n.findNodePassword(); c.password != nil {
			c.secret = c.password.Secret
		}
		return brokersOnly, err
	}
	text, err := n.o.Env.FS.ReadFile(file)
	if err != nil {
		return false, fmt.Errorf("%s: %w", property, err)
	}
	if c.secret, err = nodes.ParseSecret(text); err != nil {
		return false, fmt.Errorf("%s: %s: %w", property, file, err)
	}
	if c.optional {
		if password, _, _ := n.findNodePassword(); password != nil { // nodes that do not have the file yet use it
			c.secret = c.secret.With(password.Secret)
		}
	}
	return false, nil
}

// findNodePassword returns the password with which Kafka's nodes would authenticate to the controllers or, failing that, to other brokers.
// It returns nil if there is none.
func (n *Node) findNodePassword() (password *clusterauth.Password, brokersOnly bool, err error) {
	controllers, err := config.ControllerListener(n.o.Config)
	if err != nil {
		return nil, false, err
	}
	builder, err := n.newSASLBuilder()
	if err != nil {
		return nil, false, err
	}
	password, err = n.listenerPassword(builder, controllers, "sasl.mechanism.controller.protocol")
	if err != nil || password != nil {
		return password, false, err
	}
	brokers := n.settings.interBrokerListener()
	password, err = n.listenerPassword(builder, brokers, "sasl.mechanism.inter.broker.protocol")
	switch {
	case err != nil || password != nil || !n.settings.hasOtherNodes():
		return password, true, err
	case brokers.SASL():
		return nil, false, fmt.Errorf("brokers can't authenticate to each other's listener %s: set cluster.secret.file on all nodes, or username and "+
			"password in the sasl.jaas.config of %s, the same on all nodes", brokers.Name, n.o.Config.String("sasl.mechanism.inter.broker.protocol"))
	}
	return nil, false, nil
}

// listenerPassword returns the nodes' password for a listener, or nil.
func (n *Node) listenerPassword(builder *sasl.Builder, l config.Listener, mechanismProperty string) (*clusterauth.Password, error) {
	if !l.SASL() {
		return nil, nil
	}
	mechanism := n.o.Config.String(mechanismProperty)
	return clusterauth.FindPassword(clusterauth.PasswordOptions{
		Config: n.o.Config, Logger: n.log, NodeID: n.settings.nodeID, Mechanism: mechanism,
		Modules: func(c *config.Config) ([]security.LoginModule, error) {
			return builder.LoginModules(c, l.Name, mechanism)
		},
		Alone: func() bool {
			members, _ := n.quorum.CountMembers()
			return members <= 1 && !n.settings.hasOtherNodes()
		},
	})
}

// saslMechanism returns the mechanism by which other brokers authenticate to this one, or nil without a secret.
func (c *clusterSecret) saslMechanism() *broker.LoginMechanism {
	if c.secret == nil {
		return nil
	}
	return &broker.LoginMechanism{Name: nodes.MechanismName, Begin: func() security.Mechanism { return nodes.NewMechanism(c.secret, c.node) }}
}

// peerAuthentication returns the exchange by which this broker authenticates to others, or nil without a secret.
func (c *clusterSecret) peerAuthentication() *interbroker.Login {
	if c.secret == nil {
		return nil
	}
	return &interbroker.Login{Mechanism: nodes.MechanismName, Optional: c.optional, Exchange: func(send func([]byte) ([]byte, error)) error {
		return nodes.LogIn(c.secret, c.node, send)
	}}
}
