package sasl

import (
	"fmt"
	"slices"

	"github.com/streambus/streambus/security"
)

const sharedNames = "sasl.shared.user.names"

// localNames keeps the users of a directory or an OpenID Connect issuer from taking the name, and so the permissions, of a local user.
type localNames struct {
	o          *Options
	superUsers map[security.Principal]bool
	plain      []*plainUsers // of every listener, including those that this node does not open
}

func newLocalNames(o *Options, file security.JAASFile) *localNames {
	n := &localNames{o: o}
	n.superUsers, _ = security.ParseSuperUsers(o.Config.String("super.users")) // config has checked it
	listeners := slices.Clone(o.Config.List("controller.listener.names"))
	for _, l := range o.Listeners {
		listeners = append(listeners, l.Name)
	}
	for _, name := range listeners {
		n.plain = append(n.plain, &plainUsers{view: o.Config.Listener(name).Mechanism(security.PlainMechanism), file: file, listener: name})
	}
	return n
}

func (n *localNames) check(name string) error {
	if n.contains(name) && !slices.Contains(n.o.Config.List(sharedNames), name) {
		return fmt.Errorf("%q is the name of a local user or a super user: if both are the same person, add it to %s", name, sharedNames)
	}
	return nil
}

func (n *localNames) contains(name string) bool {
	image := n.o.Image()
	if user := security.User(name); user == security.Anonymous || n.superUsers[user] || image.Token(name) != nil ||
		image.ScramCredential(name, security.ScramSHA256) != nil || image.ScramCredential(name, security.ScramSHA512) != nil {
		return true
	}
	return slices.ContainsFunc(n.plain, func(users *plainUsers) bool {
		_, exists := users.password(name)
		return exists
	})
}
