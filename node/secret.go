package node

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path/filepath"
	"slices"

	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/controller"
	clusterauth "github.com/streambus/streambus/node/internal/auth/cluster"
	"github.com/streambus/streambus/node/internal/auth/sasl"
	"github.com/streambus/streambus/peer"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/certs"
	"github.com/streambus/streambus/security/nodes"
)

// clusterSecret is what this node shares with the others of its cluster.
type clusterSecret struct {
	secret   *nodes.Secret         // nil: nothing
	channel  *nodes.Channel        // nil: there is no secret
	password *clusterauth.Password // nil unless the secret is derived from one
	policy   *clusterauth.Policy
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
	name := filepath.Join(o.Config.List("log.dirs")[0], security.ScramBootstrapFile)
	data, err := o.Env.FS.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	users, err := security.DecodeScramUsers(data)
	if err != nil {
		return nil, fmt.Errorf("initial users in %s: %w; the file can be deleted once the cluster is bootstrapped", name, err)
	}
	return users, nil
}

// readSecret finds what the nodes of the cluster share, and opens the policy of the cluster listener.
func (n *Node) readSecret() (err error) {
	c := clusterSecret{node: n.settings.nodeID, optional: n.o.Config.Bool("cluster.secret.optional")}
	ofBrokers, err := c.find(n)
	if err != nil {
		return err
	}
	scope := clusterauth.NoSecret
	if c.secret != nil {
		if scope = clusterauth.ClusterSecret; ofBrokers {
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
	if n.settings.hasOthers() {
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
				return n.securityByListener.tls[n.settings.interBroker]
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

// checkJoinedNodes stops a node that would lock out the nodes that have joined it, although its configuration names none.
func (n *Node) checkJoinedNodes() error {
	if members, voters := n.quorum.CountMembers(); members > 1 && !n.settings.hasOthers() {
		return n.secret.policy.CheckCluster(voters > 1)
	}
	return nil
}

// interBrokerListener returns the zero Listener on a dedicated controller.
func (s *settings) interBrokerListener() config.Listener {
	if i := slices.IndexFunc(s.listeners, func(l config.Listener) bool { return l.Name == s.interBroker }); i >= 0 {
		return s.listeners[i]
	}
	return config.Listener{}
}

// find reads the secret from cluster.secret.file or, without that file, derives it from the nodes' SASL password. ofBrokers reports that
// only brokers know it.
func (c *clusterSecret) find(n *Node) (ofBrokers bool, err error) {
	const property = "cluster.secret.file"
	file := n.o.Config.String(property)
	if file == "" {
		if c.password, ofBrokers, err = n.findNodePassword(); c.password != nil {
			c.secret = c.password.Secret
		}
		return ofBrokers, err
	}
	text, err := n.o.Env.FS.ReadFile(file)
	if err != nil {
		return false, fmt.Errorf("%s: %w", property, err)
	}
	if c.secret, err = nodes.ParseSecret(text); err != nil {
		return false, fmt.Errorf("%s: %s: %w", property, file, err)
	}
	if c.optional {
		if password, _, _ := n.findNodePassword(); password != nil { // nodes without the file use it
			c.secret = c.secret.With(password.Secret)
		}
	}
	return false, nil
}

// findNodePassword returns the password with which Kafka's nodes would authenticate to the controllers or, failing that, to other brokers.
// It returns nil if there is none.
func (n *Node) findNodePassword() (password *clusterauth.Password, ofBrokers bool, err error) {
	controllers, err := config.ControllerListener(n.o.Config)
	if err != nil {
		return nil, false, err
	}
	logins, err := n.newLogins()
	if err != nil {
		return nil, false, err
	}
	password, err = n.listenerPassword(logins, controllers, "sasl.mechanism.controller.protocol")
	if err != nil || password != nil {
		return password, false, err
	}
	brokers := n.settings.interBrokerListener()
	password, err = n.listenerPassword(logins, brokers, "sasl.mechanism.inter.broker.protocol")
	switch {
	case err != nil || password != nil || !n.settings.hasOthers():
		return password, true, err
	case brokers.SASL():
		return nil, false, fmt.Errorf("brokers can't authenticate to each other's listener %s: set cluster.secret.file on all nodes, or username and "+
			"password in the sasl.jaas.config of %s, the same on all nodes", brokers.Name, n.o.Config.String("sasl.mechanism.inter.broker.protocol"))
	}
	return nil, false, nil
}

// listenerPassword returns the nodes' password for a listener, or nil.
func (n *Node) listenerPassword(logins *sasl.Builder, l config.Listener, mechanismProperty string) (*clusterauth.Password, error) {
	if !l.SASL() {
		return nil, nil
	}
	mechanism := n.o.Config.String(mechanismProperty)
	return clusterauth.FindPassword(clusterauth.PasswordOptions{
		Config: n.o.Config, Logger: n.log, NodeID: n.settings.nodeID, Mechanism: mechanism,
		Modules: func(c *config.Config) ([]security.LoginModule, error) {
			return logins.LoginModules(c, l.Name, mechanism)
		},
		Alone: func() bool {
			members, _ := n.quorum.CountMembers()
			return members <= 1 && !n.settings.hasOthers()
		},
	})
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
