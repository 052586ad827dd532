package cluster

import (
	"fmt"
	"log/slog"
	"strconv"
	"sync/atomic"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/nodes"
)

// PasswordOptions specify where the nodes' SASL user is configured.
type PasswordOptions struct {
	Config    *config.Config
	Logger    *slog.Logger
	NodeID    int32
	Mechanism string
	// Modules returns the JAAS entries of the nodes' listener and mechanism in a configuration.
	Modules func(*config.Config) ([]security.LoginModule, error)
	// Alone reports whether the cluster has no other node.
	Alone func() bool
}

// Password is the SASL password from which nodes without cluster.secret.file derive their secret.
//
// A node needs the secret before it can read the metadata, so the secret comes from the static configuration. A dynamic config or a SCRAM
// credential that replaces the password would leave the old one valid for nodes. A cluster therefore rejects such a change. A single node
// accepts it and revokes the secret.
//
// The Check methods of a nil Password accept every change.
type Password struct {
	Secret *nodes.Secret

	o        PasswordOptions
	user     string
	password config.Secret
	listed   bool // the static JAAS entry also accepts the password from clients, as user_NAME

	// Written by Apply.
	scram    atomic.Pointer[security.ScramCredential]
	replaced atomic.Bool
}

// FindPassword returns the nodes' password, or nil if the JAAS entries have no username and password.
func FindPassword(o PasswordOptions) (*Password, error) {
	modules, err := o.Modules(o.Config)
	if err != nil {
		return nil, err
	}
	user, password := credentialsOf(modules)
	if user == "" {
		return nil, nil
	}
	p := &Password{o: o, user: user, password: password}
	p.listed = p.listedIn(modules)
	p.Secret, err = nodes.SecretOf(user, password.Reveal())
	return p, err
}

func credentialsOf(modules []security.LoginModule) (user string, password config.Secret) {
	for _, m := range modules {
		if user := m.Options["username"].Reveal(); user != "" && m.Options["password"].Reveal() != "" {
			return user, m.Options["password"]
		}
	}
	return "", config.Secret{}
}

func (p *Password) listedIn(modules []security.LoginModule) bool {
	accepted, _ := security.Option(modules, security.PlainLoginModule, "user_"+p.user)
	return accepted.Equal(p.password)
}

// replacedIn reports whether a configuration gives the nodes another username or password, or no longer accepts the
// current ones.
func (p *Password) replacedIn(c *config.Config) bool {
	modules, err := p.o.Modules(c)
	user, password := credentialsOf(modules)
	otherCredentials := user != "" && (user != p.user || !password.Equal(p.password))
	return err != nil || otherCredentials || p.listed && !p.listedIn(modules)
}

// scramUser returns the nodes' SCRAM user. Its mechanism is unknown if the nodes do not use SCRAM.
func (p *Password) scramUser() controller.ScramUser {
	mechanism, _ := security.ScramMechanismNamed(p.o.Mechanism)
	return controller.ScramUser{Name: p.user, Mechanism: mechanism}
}

func (p *Password) matches(c *security.ScramCredential) bool {
	if c.Iterations > security.MaxScramIterations { // the controller has not yet checked a requested credential
		return false
	}
	own, err := security.NewScramCredential(p.scramUser().Mechanism, p.password, c.Salt, c.Iterations)
	return err == nil && own.StoredKey.Equal(c.StoredKey)
}

// CheckConfig rejects a dynamic config that replaces the password in a cluster.
func (p *Password) CheckConfig(next *config.Config) error {
	if p == nil || p.o.Alone() || p.replaced.Load() || !p.replacedIn(next) {
		return nil
	}
	return p.inUse()
}

// CheckScram rejects a SCRAM credential that replaces the password in a cluster. A single node rejects only the removal
// (next is nil), after which it could not detect that the password is revoked.
func (p *Password) CheckScram(user controller.ScramUser, next *security.ScramCredential) error {
	if p == nil || user != p.scramUser() {
		return nil
	}
	if p.scram.Load() != nil && (next == nil || !p.o.Alone() && !p.replaced.Load() && !p.matches(next)) {
		return p.inUse()
	}
	return nil
}

func (p *Password) inUse() error {
	return fmt.Errorf("nodes authenticate each other with the password of user %q, and would still accept it: "+
		"set cluster.secret.file on all nodes first (see security.md)", p.user)
}

// Apply is a metadata watcher. It revokes a single node's secret while the password is replaced. In a cluster, where an earlier release may
// have accepted the change, it only warns, because the nodes would lock each other out.
func (p *Password) Apply(image *controller.Image, changes controller.Changes) {
	user := p.scramUser()
	scram := image.ScramCredential(user.Name, user.Mechanism)
	if p.scram.Swap(scram) == scram && !changes.ConfigsOf(controller.BrokerConfig) {
		return
	}
	effective := config.Preview(p.o.Config, image.Config(controller.BrokerConfig, strconv.Itoa(int(p.o.NodeID))), true)
	replaced := p.replacedIn(effective) || scram != nil && !p.matches(scram)
	if p.replaced.Swap(replaced) == replaced {
		return
	}
	revoked := replaced && p.o.Alone()
	p.Secret.SetRevoked(revoked)
	switch {
	case revoked:
		p.o.Logger.Warn("node password was replaced: no node can join until the static configuration has the new one", "user", p.user)
	case replaced:
		p.o.Logger.Warn("nodes still accept a replaced password: set cluster.secret.file on all nodes", "user", p.user)
	}
}
