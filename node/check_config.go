package node

import (
	"errors"
	"fmt"
	"net"

	"github.com/streambus/streambus/iceberg"
	"github.com/streambus/streambus/internal/config"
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
	_, keyErr := readBackupKey(o.Config)
	errs = append(errs, usersErr, keyErr, iceberg.CheckConfig(o.Config))
	errs = append(errs, checkStoreURLs(o))

	e := &n.listenerSecurity
	if err := e.prepare(n, false); err != nil {
		return errors.Join(append(errs, err)...)
	}
	defer e.close()
	for _, l := range set.listeners {
		errs = append(errs, e.open(n, l))
	}
	if set.admin != "" {
		errs = append(errs, e.buildHTTP(n))
		_, err := e.saslBuilder.ConsoleClient(config.HTTPListeners(o.Config)[0], &net.TCPAddr{Port: 1}) // the admin listener is the first
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func checkStoreURLs(o Options) error {
	const remote = "remote.log.storage.url"
	c := o.Config
	properties := []string{"iceberg.warehouse.url"}
	if c.Bool("backup.enable") || c.Bool("remote.log.storage.system.enable") {
		properties = append(properties, remote)
	}
	for _, property := range properties {
		if c.String(property) == "" {
			continue
		}
		if _, err := objstore.Open(c.String(property), objstore.Options{Env: o.Env}); err != nil {
			return fmt.Errorf("%s: %w", property, err)
		}
	}
	return nil
}
