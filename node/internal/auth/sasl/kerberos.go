package sasl

import (
	"cmp"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/kerberos"
)

const (
	kerberosConfigFile  = "sasl.kerberos.config.file"
	kerberosRules       = "sasl.kerberos.principal.to.local.rules"
	kerberosServiceName = "sasl.kerberos.service.name"
)

// kerberosService is the GSSAPI configuration of a listener.
type kerberosService struct {
	acceptor *kerberos.Acceptor
	mapping  *security.KerberosMapping
}

// lacksKeytab reports whether GSSAPI is not configured for a listener. It is Kafka's default mechanism, so files list it without using it.
func (b *Builder) lacksKeytab(listener string, v config.View) bool {
	modules, err := loginModules(v, b.file, listener, kerberos.Mechanism)
	_, found := security.Option(modules, kerberos.LoginModule, "keyTab")
	return err == nil && !found
}

func noKeytabError(listener string) error {
	prefix := "listener.name." + strings.ToLower(listener)
	return &config.Error{Key: "sasl.enabled.mechanisms", Text: fmt.Sprintf(`listener %s has no usable SASL mechanism: set %s.sasl.enabled.mechanisms to one or more of PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER; or, for GSSAPI (Kerberos), set %s.gssapi.sasl.jaas.config to %s required keyTab="FILE" principal="kafka/HOST@REALM";`,
		listener, prefix, prefix, kerberos.LoginModule)}
}

// newKerberosService validates the settings, and reads krb5.conf and the keytab.
func (b *Builder) newKerberosService(listener string, v config.View) (*kerberosService, error) {
	modules, err := loginModules(v, b.file, listener, kerberos.Mechanism)
	if err != nil {
		return nil, err
	}
	option := func(name string) string {
		value, _ := security.Option(modules, kerberos.LoginModule, name)
		return value.Reveal()
	}
	invalid := func(err error) error {
		return &config.Error{Key: v.Name("sasl.jaas.config"), Text: fmt.Sprintf("GSSAPI on listener %s: %v", listener, err)}
	}
	if option("keyTab") == "" || option("principal") == "" {
		return nil, invalid(fmt.Errorf("%s needs the options keyTab and principal", kerberos.LoginModule))
	}
	krb5, err := kerberos.ReadConfig(b.o.Env.FS, v.String(kerberosConfigFile))
	if err != nil {
		return nil, invalid(fmt.Errorf("krb5.conf (%s): %w", kerberosConfigFile, err))
	}
	o := kerberos.AcceptorOptions{Keytab: strings.TrimPrefix(option("keyTab"), "file:"), Replays: b.o.Replays, FS: b.o.Env.FS, Logger: b.o.Logger}
	if o.ClockSkew, err = krb5.ClockSkew(); err != nil {
		return nil, invalid(err)
	}
	if o.Principal, err = kerberos.ParseName(option("principal"), krb5.DefaultRealm()); err != nil {
		return nil, invalid(err)
	}
	for _, name := range []string{v.String(kerberosServiceName), option("serviceName")} {
		if name != "" && name != o.Principal.Components[0] {
			return nil, invalid(fmt.Errorf("the service name %q (%s, or serviceName in JAAS) does not match the principal %s", name, kerberosServiceName, o.Principal))
		}
	}
	s := &kerberosService{}
	if s.mapping, err = security.ParseKerberosMapping(v.List(kerberosRules), cmp.Or(krb5.DefaultRealm(), o.Principal.Realm)); err != nil {
		return nil, v.Error(kerberosRules, err.Error())
	}
	if s.acceptor, err = kerberos.NewAcceptor(o); err != nil {
		return nil, invalid(err)
	}
	return s, nil
}

// kerberosSettings returns the values that can change at run time.
func kerberosSettings(v config.View) [3]string {
	return [3]string{v.Secret("sasl.jaas.config").Reveal(), v.String(kerberosRules), v.String(kerberosServiceName)}
}

// checkKerberos validates a dynamic change of a listener that serves GSSAPI.
func (b *Builder) checkKerberos(listener string, next config.View) error {
	current := b.o.Config.Listener(listener).Mechanism(kerberos.Mechanism)
	if kerberosSettings(current) == kerberosSettings(next) || b.lacksKeytab(listener, current) && b.lacksKeytab(listener, next) {
		return nil
	}
	_, err := b.newKerberosService(listener, next)
	return err
}

// gssapi returns the function that begins an authentication. It follows dynamic changes of the settings.
func (b *Builder) gssapi(listener string, v config.View) (func() security.Mechanism, error) {
	var mu sync.Mutex // guards the three variables below
	settings := kerberosSettings(v)
	service, err := b.newKerberosService(listener, v)
	if err != nil {
		return nil, err
	}
	// load returns the last usable service, and the error of the current settings. retry tries unusable settings again.
	load := func(retry bool) (*kerberosService, error) {
		mu.Lock()
		defer mu.Unlock()
		if current := kerberosSettings(v); current != settings || retry && err != nil {
			settings = current
			var next *kerberosService
			if next, err = b.newKerberosService(listener, v); err == nil {
				service = next
			}
		}
		return service, err
	}
	acceptor := func() *kerberos.Acceptor {
		s, _ := load(false) // as with an unreadable keytab, sessions keep the previous keys
		return s.acceptor
	}
	return func() security.Mechanism {
		s, err := load(true)
		if err != nil {
			return &gssapiMechanism{unusable: err}
		}
		return &gssapiMechanism{exchange: s.acceptor.Begin(), mapping: s.mapping, acceptor: acceptor}
	}, nil
}

// gssapiMechanism maps the client of a Kerberos exchange to a principal.
type gssapiMechanism struct {
	exchange *kerberos.Exchange
	mapping  *security.KerberosMapping
	acceptor func() *kerberos.Acceptor
	unusable error // of the current settings
}

// Check implements security.Credential, with the keytab that the listener has now.
func (m *gssapiMechanism) Check(now time.Time) error { return m.exchange.Check(now, m.acceptor()) }

// Step implements security.Mechanism.
func (m *gssapiMechanism) Step(now time.Time, message []byte) ([]byte, *security.Login, error) {
	if m.unusable != nil {
		return nil, nil, security.WithUser(m.unusable, "")
	}
	response, done, err := m.exchange.Step(now, message)
	client := m.exchange.Client
	if err != nil && client.Realm == "" {
		return nil, nil, security.WithUser(err, "")
	}
	// Mapping at every step rejects a principal at the first one. Some clients ignore the response to their last message.
	var name string
	if err == nil {
		name, err = m.mapping.Name(client.Components, client.Realm)
	}
	switch {
	case err != nil:
		return nil, nil, security.WithUser(err, client.String())
	case !done:
		return response, nil, nil
	}
	return nil, &security.Login{Principal: security.User(name), Expires: m.exchange.Expires, Credential: m}, nil
}
