package container

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/streambus/streambus/internal/config"
)

// secureListeners applies the conventions that depend on the listeners' protocols.
func (t *translation) secureListeners(cfg *config.Config) error {
	clients, err := cfg.Listeners()
	if err != nil {
		return err
	}
	controller, err := config.ControllerListener(cfg)
	if err != nil {
		return err
	}
	interBroker, err := cfg.InterBrokerListener()
	if err != nil {
		return err
	}
	all := append(slices.Clone(clients), controller)
	t.restoreListenerKeys(all)
	if path := t.findConfig("kafka_jaas.conf"); slices.ContainsFunc(all, config.Listener.SASL) {
		t.derive("sasl.jaas.file", path, imageDefault)
	}
	if err := t.checkPlaintext(clients); err != nil {
		return err
	}
	if slices.ContainsFunc(all, config.Listener.TLS) {
		if err := t.bitnamiTLS(); err != nil {
			return err
		}
	}
	if !t.bitnami {
		return nil
	}
	return t.bitnamiSASL(clients, interBroker, controller)
}

// checkPlaintext rejects an open listener where Bitnami's variables ask for a secured one.
func (t *translation) checkPlaintext(clients []config.Listener) error {
	const advice = "set KAFKA_CFG_LISTENERS to SASL or TLS listeners, or set ALLOW_PLAINTEXT_LISTENER=yes"
	allow := strings.ToLower(strings.Trim(t.env["ALLOW_PLAINTEXT_LISTENER"], `"' `))
	plaintext := slices.ContainsFunc(clients, func(l config.Listener) bool { return l.Protocol == "PLAINTEXT" })
	unusedUsers := t.clientUsers()+t.clientPasswords() != "" && len(clients) > 0 && !slices.ContainsFunc(clients, config.Listener.SASL)
	switch {
	case plaintext && !slices.Contains([]string{"", "yes", "true", "1"}, allow):
		return errors.New("ALLOW_PLAINTEXT_LISTENER forbids the PLAINTEXT listener: " + advice)
	case plaintext && unusedUsers && allow == "":
		return errors.New("KAFKA_CLIENT_USERS has no effect, because no listener uses SASL: " + advice)
	case unusedUsers:
		t.warn("KAFKA_CLIENT_USERS", "it has no effect: no listener has SASL")
	}
	return nil
}

// checkJAASFile rejects a missing JAAS file in KAFKA_OPTS. Compose files for Bitnami's image may name one that they do not mount.
func (t *translation) checkJAASFile() error {
	const key = "sasl.jaas.file"
	if v := t.variables[key]; v.Name == "KAFKA_OPTS" && v.Value != "" && v.Value == t.get(key) && missing(v.Value) {
		return fmt.Errorf("KAFKA_OPTS: the JAAS file %s does not exist: mount it, or remove -Djava.security.auth.login.config from KAFKA_OPTS", v.Value)
	}
	return nil
}
