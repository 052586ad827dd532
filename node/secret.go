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
	"github.com/streambus/streambus/controller/quorum"
	"github.com/streambus/streambus/node/internal/clusterauth"
	"github.com/streambus/streambus/node/internal/saslconfig"
	"github.com/streambus/streambus/peer"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/certs"
	"github.com/streambus/streambus/security/nodes"
)

// clusterSecret is what this node shares with the others of its cluster.
type clusterSecret struct {
	secret   *nodes.Secret  // nil: nothing
	channel  *nodes.Channel // nil: there is no secret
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
	var ofBrokers bool
	if c.secret, ofBrokers, err = findSecret(n); err != nil {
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
	if c.policy, err = openClusterPolicy(n, scope); err != nil {
		return err
	}
	n.secret = c
	if n.settings.hasOthers() {
		return c.policy.CheckCluster(true)
	}
	return nil
}

func openClusterPolicy(n *Node, scope clusterauth.SecretScope) (*clusterauth.Policy, error) {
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
func checkJoinedNodes(n *Node) error {
	if members, voters := quorum.CountMembers(n.quorum); members > 1 && !n.settings.hasOthers() {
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
	if n.o.Config.Bool("cluster.secret.optional") {
		derived, _, _ := secretOfKafka(n) // nodes without the file may use it; if there is none, they don't
		secret = secret.With(derived)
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
	brokers := n.settings.interBrokerListener()
	secret, err = secretOfLogin(n, logins, brokers, "sasl.mechanism.inter.broker.protocol")
	switch {
	case err != nil || secret != nil || !n.settings.hasOthers():
		return secret, true, err
	case brokers.SASL():
		return nil, false, fmt.Errorf("brokers can't authenticate to each other's listener %s: set cluster.secret.file on all nodes, or username and "+
			"password in the sasl.jaas.config of %s, the same on all nodes", brokers.Name, n.o.Config.String("sasl.mechanism.inter.broker.protocol"))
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
