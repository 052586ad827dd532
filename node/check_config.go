package node

import (
	"errors"
	"fmt"
	"net"

	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/iceberg"
	"github.com/streambus/streambus/objstore"
)

// CheckConfig returns the joined errors with which Start would reject the static configuration, or the secrets, certificates and keys that
// it names. It binds no port, writes nothing, and contacts no other node and no object store, so it can run beside a live cluster.
func CheckConfig(o Options) error {
	set, err := readSettings(o.Config)
	if err != nil {
		return err
	}
	n := &Node{o: o, log: o.Logger, settings: set}
	errs := []error{n.readSecret()}
	defer n.secret.policy.Close()
	_, usersErr := bootstrapUsers(&n.o)
	_, keyErr := n.readBackupKey()
	errs = append(errs, usersErr, keyErr, iceberg.CheckConfig(o.Config))
	return errors.Join(append(errs, n.checkStoreURLs(), n.checkListenerSecurity())...)
}

func (n *Node) checkStoreURLs() error {
	const remote = "remote.log.storage.url"
	c := n.o.Config
	if c.Bool("backup.enable") && c.String(remote) == "" {
		return errors.New("backup.enable requires " + remote)
	}
	properties := []string{"iceberg.warehouse.url"}
	if c.Bool("backup.enable") || c.Bool("remote.log.storage.system.enable") {
		properties = append(properties, remote)
	}
	for _, property := range properties {
		if c.String(property) == "" {
			continue
		}
		if _, err := objstore.Open(c.String(property), objstore.Options{Env: n.o.Env}); err != nil {
			return fmt.Errorf("%s: %w", property, err)
		}
	}
	return nil
}

func (n *Node) checkListenerSecurity() error {
	e := &n.listenerSecurity
	if err := e.prepare(n, false); err != nil {
		return err
	}
	defer e.close()
	for _, l := range n.settings.listeners {
		if err := e.open(n, l); err != nil {
			return err
		}
	}
	if n.settings.admin == "" {
		return nil
	}
	if err := e.buildHTTP(n); err != nil {
		return err
	}
	for _, l := range config.HTTPListeners(n.o.Config) {
		if l.Name == config.AdminHTTP {
			_, err := e.saslBuilder.ConsoleClient(l, &net.TCPAddr{Port: 1})
			return err
		}
	}
	return nil
}
