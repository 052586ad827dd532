// Package sasl turns Kafka's SASL properties and JAAS entries into the server-side mechanisms of a listener, and rejects configurations
// with which no client could authenticate. It serves no connections: node passes the mechanisms to the broker and to the HTTP listeners.
// Start with Builder.Mechanisms in builder.go.
package sasl

import (
	"cmp"
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/text/textfile"
	"github.com/streambus/streambus/node/internal/auth/ldap"
	"github.com/streambus/streambus/node/internal/auth/oidc"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/certs"
	"github.com/streambus/streambus/security/jwks"
	"github.com/streambus/streambus/security/kerberos"
)

// Options are the dependencies of a Builder.
type Options struct {
	Config    *config.Config
	Env       env.Env
	Logger    *slog.Logger
	Replays   *kerberos.ReplayCache    // shared by all listeners of the node
	Listeners []config.Listener        // those that Check validates
	Image     func() *controller.Image // the current metadata; not called before a client authenticates
}

// Builder builds the SASL mechanisms of listeners.
type Builder struct {
	o           Options
	file        security.JAASFile // of sasl.jaas.file
	issuers     []*jwks.Issuer    // to be closed
	providers   map[providerKey]*oidc.Provider
	directories map[string]*ldap.Directory
	local       *localNames
	rules       identityRules
}

// New reads the JAAS file, if one is configured, and checks that the listeners agree on the principals and groups of users.
func New(o Options) (*Builder, error) {
	b := &Builder{o: o, providers: map[providerKey]*oidc.Provider{}, directories: map[string]*ldap.Directory{}}
	const property = "sasl.jaas.file"
	if path := o.Config.String(property); path != "" {
		text, err := textfile.Read(o.Env.FS.ReadFile, path)
		if err == nil {
			b.file, err = security.ParseJAASFile(string(text))
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", property, err)
		}
	}
	b.local = newLocalNames(&b.o, b.file)
	listeners := o.Listeners
	if tools, err := config.ControllerListener(o.Config); err == nil {
		listeners = append(slices.Clip(listeners), tools)
	}
	b.rules = collectIdentityRules(o.Config, listeners)
	if err := cmp.Or(b.rules.check(), checkDirectoryRules(o.Config, listeners)); err != nil {
		return nil, err
	}
	return b, nil
}

// Close stops refreshing the keys of token issuers, and interrupts LDAP queries. A nil Builder may be closed.
func (b *Builder) Close() {
	if b != nil {
		for _, i := range b.issuers {
			i.Close()
		}
		for _, p := range b.providers {
			p.Close()
		}
		for _, d := range b.directories {
			d.Close()
		}
	}
}

// Check returns an error if clients could not authenticate with the configuration next.
func (b *Builder) Check(next *config.Config) error {
	if err := b.checkStaticSettings(next); err != nil {
		return err
	}
	for _, listener := range b.o.Listeners {
		v := next.Listener(listener.Name)
		if listener.SASL() && slices.Contains(v.List("sasl.enabled.mechanisms"), kerberos.Mechanism) {
			if err := b.checkKerberos(listener.Name, v.Mechanism(kerberos.Mechanism)); err != nil {
				return err
			}
		}
		if listener.SASL() && slices.Contains(v.List("sasl.enabled.mechanisms"), security.PlainMechanism) {
			if err := checkPlain(v.Mechanism(security.PlainMechanism), b.file, listener.Name); err != nil {
				return err
			}
		}
	}
	return nil
}

// Mechanisms returns the SASL mechanisms of a listener.
func (b *Builder) Mechanisms(listener config.Listener) ([]broker.LoginMechanism, error) {
	const property = "sasl.enabled.mechanisms"
	v := b.o.Config.Listener(listener.Name)
	var all []broker.LoginMechanism
	for _, name := range v.List(property) {
		if name == kerberos.Mechanism && b.lacksKeytab(listener.Name, v.Mechanism(name)) {
			continue
		}
		begin, err := b.mechanism(listener.Name, name, v.Mechanism(name))
		if err != nil {
			return nil, err
		}
		all = append(all, broker.LoginMechanism{Name: name, Begin: begin, MaxSession: max(v.Mechanism(name).Duration("connections.max.reauth.ms"), 0)})
	}
	if len(all) == 0 {
		return nil, noKeytabError(listener.Name)
	}
	if len(all) < len(v.List(property)) {
		b.o.Logger.Warn("GSSAPI (Kerberos) has no keytab; clients must use another mechanism", "listener", listener.Name)
	}
	return all, nil
}

// mechanism returns the function that begins an authentication by the named mechanism.
func (b *Builder) mechanism(listener, name string, v config.View) (func() security.Mechanism, error) {
	if name == security.PlainMechanism {
		if err := checkPlain(v, b.file, listener); err != nil {
			return nil, err
		}
		users := &plainUsers{view: v, file: b.file, listener: listener}
		directory, err := b.directory(v)
		return func() security.Mechanism { return &plainLogin{users: users, directory: directory} }, err
	}
	if m, ok := security.ScramMechanismNamed(name); ok {
		return b.Scram(m), nil
	}
	if name == kerberos.Mechanism {
		return b.gssapi(listener, v)
	}
	if name == security.OAuthMechanism {
		tokens, err := b.tokenChecker(v, listener)
		return func() security.Mechanism { return &security.OAuth{Tokens: tokens} }, err
	}
	return nil, v.Error("sasl.enabled.mechanisms", name+" is not supported: use one or more of PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER, GSSAPI")
}

// LoginModules returns the JAAS entries of a listener's mechanism in a configuration.
func (b *Builder) LoginModules(c *config.Config, listener, mechanism string) ([]security.LoginModule, error) {
	return loginModules(c.Listener(listener).Mechanism(mechanism), b.file, listener, mechanism)
}

// loginModules returns the JAAS entries that apply to a mechanism of a listener. As in Kafka, sasl.jaas.config applies
// only if it has the prefix of both the listener and the mechanism.
func loginModules(v config.View, file security.JAASFile, listener, mechanism string) ([]security.LoginModule, error) {
	const property = "sasl.jaas.config"
	if !strings.HasSuffix(v.Name(property), "."+strings.ToLower(mechanism)+"."+property) {
		return file.ForListener(listener), nil
	}
	m, err := security.ParseJAASConfig(v.Secret(property).Reveal())
	if err != nil {
		return nil, v.Error(property, err.Error())
	}
	return []security.LoginModule{m}, nil
}

// checkPlain rejects a listener that has neither a directory nor a JAAS entry for users.
func checkPlain(v config.View, file security.JAASFile, listener string) error {
	modules, err := loginModules(v, file, listener, security.PlainMechanism)
	if err != nil || len(v.List(ldapURLs)) > 0 ||
		slices.ContainsFunc(modules, func(m security.LoginModule) bool { return m.Class == security.PlainLoginModule }) {
		return err
	}
	property := "listener.name." + strings.ToLower(listener) + ".plain.sasl.jaas.config"
	return &config.Error{Key: property, Text: fmt.Sprintf("no PLAIN users are configured for listener %s: set %s to %s required user_NAME=\"PASSWORD\";",
		listener, property, security.PlainLoginModule)}
}

// accounts looks up SCRAM users and delegation tokens in the metadata.
func (b *Builder) accounts(m security.ScramMechanism) security.ScramAccounts {
	key := b.o.Config.Secret("delegation.token.secret.key")
	return security.ScramAccounts{Unknown: b.secretForUnknown(b.o.Image()), Find: func(name string, token bool) (security.ScramAccount, bool) {
		image := b.o.Image()
		if !token {
			c := image.ScramCredential(name, m)
			if c == nil {
				return security.ScramAccount{}, false
			}
			return security.ScramAccount{Credential: *c, Principal: security.User(name), Validity: &scramUser{b.o.Image, name, m, c.StoredKey}}, true
		}
		t := image.Token(name)
		if t == nil || key.Reveal() == "" {
			return security.ScramAccount{}, false
		}
		c, err := security.TokenCredential(m, key, name)
		return security.ScramAccount{Credential: c, Principal: t.Owner, Expires: time.UnixMilli(t.Expiry), Validity: &delegationToken{b.o.Image, name}}, err == nil
	}}
}

// secretForUnknown returns the secret from which SCRAM derives its responses for unknown users, so that clients cannot
// find out which users exist. It must be the same on all nodes and unknown to clients, so it is derived from the first
// user's credential. Without users there is nothing to hide.
func (b *Builder) secretForUnknown(image *controller.Image) config.Secret {
	for _, c := range image.ScramCredentials() {
		sum := sha256.Sum256([]byte("unknown users " + c.ServerKey.Reveal()))
		return config.NewSecret(string(sum[:]))
	}
	return config.NewSecret(image.ClusterID())
}

// The class names of Kafka's token validators, relative to oauthPackage.
const (
	jwksValidator       = ".OAuthBearerValidatorCallbackHandler"
	legacyJWKSValidator = ".secured.OAuthBearerValidatorCallbackHandler"
	unsignedValidator   = ".internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler"
	oauthPackage        = "org.apache.kafka.common.security.oauthbearer"
)

// AcceptsUnsignedTokens reports whether a listener uses the validator that is for tests only.
func AcceptsUnsignedTokens(c *config.Config, l config.Listener) bool {
	v := c.Listener(l.Name)
	return l.SASL() && slices.Contains(v.List("sasl.enabled.mechanisms"), security.OAuthMechanism) &&
		strings.HasSuffix(v.Mechanism(security.OAuthMechanism).String("sasl.server.callback.handler.class"), unsignedValidator)
}

// tokenChecker returns the validator of OAUTHBEARER tokens. Kafka accepts unsigned tokens by default; StreamBus does so
// only if that validator is configured explicitly.
func (b *Builder) tokenChecker(v config.View, listener string) (security.TokenChecker, error) {
	const property = "sasl.server.callback.handler.class"
	class := v.String(property)
	switch strings.TrimPrefix(class, oauthPackage) {
	case "", jwksValidator, legacyJWKSValidator:
		return b.openIssuers(v, listener)
	case unsignedValidator:
		b.o.Logger.Warn("unsigned OAUTHBEARER tokens are accepted: "+v.Name(property)+" is for tests only", "listener", listener)
		return b.unsignedChecker(v, listener)
	}
	return nil, v.Error(property, "Java classes can't be loaded, except for Kafka's "+oauthPackage+jwksValidator)
}

// trust returns the CAs of token issuers: issuerCAFile, or ssl.truststore.* among the JAAS options, or nil for the system's.
func (b *Builder) trust(v config.View, listener string) (*tls.Config, error) {
	if roots, err := b.readCAFile(v, issuerCAFile); roots != nil || err != nil {
		return &tls.Config{RootCAs: roots}, err
	}
	modules, err := loginModules(v, b.file, listener, security.OAuthMechanism)
	if err != nil {
		return nil, err
	}
	var settings []string
	for _, property := range []string{"ssl.truststore.location", "ssl.truststore.password", "ssl.truststore.certificates"} {
		if value, ok := security.Option(modules, security.OAuthLoginModule, property); ok {
			settings = append(settings, property+"="+value.Reveal())
		}
	}
	own, _, err := config.Load(config.Sources{Set: settings})
	if err != nil {
		return nil, err
	}
	return certs.Trust(own.Listener(listener), b.o.Env.FS)
}

// unsignedChecker returns a validator of unsigned tokens, which the JAAS options configure.
func (b *Builder) unsignedChecker(v config.View, listener string) (security.TokenChecker, error) {
	modules, err := loginModules(v, b.file, listener, security.OAuthMechanism)
	if err != nil {
		return nil, err
	}
	option := func(name, fallback string) string {
		value, _ := security.Option(modules, security.OAuthLoginModule, "unsecuredValidator"+name)
		return cmp.Or(strings.TrimSpace(value.Reveal()), fallback)
	}
	skew, err := strconv.Atoi(option("AllowableClockSkewMs", "0"))
	if err != nil {
		return nil, v.Error("sasl.jaas.config", "unsecuredValidatorAllowableClockSkewMs must be a number")
	}
	required := requiredClaims(v)
	return &jwks.Unsigned{
		Claims: jwks.Claims{
			Subject: option("PrincipalClaimName", "sub"), Skew: time.Duration(skew) * time.Millisecond,
			Groups: required.Groups, Scope: required.Scope, RequiredScope: required.RequiredScope, RequiredClaim: required.RequiredClaim,
			MissingGroupsAreEmpty: required.MissingGroupsAreEmpty,
		},
		Scope: option("ScopeClaimName", "scope"), RequiredScope: strings.Fields(option("RequiredScope", "")),
	}, nil
}
