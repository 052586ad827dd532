package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// ignoreProperty lists the protective settings that the operator has chosen to run without.
const ignoreProperty = "unsafe.ignore.properties"

// protection describes a property that operators rely on for security or to keep data, and of which only some values are supported.
type protection struct {
	supported []string // besides the empty value
	loss      string   // why other values are unsupported, and what ignoring them means
}

const (
	noJava        = "Java classes can't be loaded, so "
	kafkaSecurity = "org.apache.kafka.common.security."
	// checkRevocation is a system property of Java, found in KAFKA_OPTS.
	checkRevocation = "com.sun.net.ssl.checkRevocation"
)

// protections are the protective properties, by their names without a listener prefix.
var protections = map[string]protection{
	"alter.config.policy.class.name": {loss: noJava + "only topic.policy.* would check config changes"},
	"create.topic.policy.class.name": {loss: noJava + "only topic.policy.* would check new topics"},
	"client.quota.callback.class":    {loss: noJava + "only the quotas stored in the cluster would apply"},
	"security.providers":             {loss: noJava + "the built-in TLS and SASL implementations would be used"},
	"ssl.provider":                   {[]string{"SunJSSE"}, noJava + "the built-in TLS implementation would be used"},
	"ssl.trustmanager.algorithm":     {[]string{"PKIX", "SunPKIX", "SunX509", "X509", "X.509"}, noJava + "the trust store alone would validate certificates"},
	"principal.builder.class":        {[]string{kafkaSecurity + "authenticator.DefaultKafkaPrincipalBuilder"}, noJava + "clients would have different principals"},
	"log.cleaner.enable":             {[]string{"true"}, "compaction is always on, so compacted topics would lose their older records"},
	"rsm.config.encryption.enabled":  {[]string{"false"}, noJava + "tiered topics would be uploaded unencrypted"},
	checkRevocation:                  {[]string{"false"}, "CRLs and OCSP are not supported, so revoked certificates would be accepted"},
	"sasl.oauthbearer.jwt.validator.class": {
		[]string{kafkaSecurity + "oauthbearer.DefaultJwtValidator", kafkaSecurity + "oauthbearer.BrokerJwtValidator"},
		noJava + "only signature, expiry, issuer and audience of tokens would be validated",
	},
	"sasl.server.callback.handler.class": {
		[]string{
			kafkaSecurity + "authenticator.SaslServerCallbackHandler",
			kafkaSecurity + "plain.internals.PlainServerCallbackHandler",
			kafkaSecurity + "scram.internals.ScramServerCallbackHandler",
			kafkaSecurity + "oauthbearer.OAuthBearerValidatorCallbackHandler",
			kafkaSecurity + "oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
			kafkaSecurity + "oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler",
		},
		noJava + "the built-in checks would authenticate clients, with JAAS values as PLAIN passwords",
	},
}

// baseName returns a property's name without the prefix of a listener or mechanism.
func baseName(name string) string {
	if k, ok := ofListener(name); ok {
		return k.Name
	}
	return name
}

// checkProtective rejects an unsupported value of a protective property.
func checkProtective(s setting) error {
	p, ok := protections[baseName(s.key)]
	text := strings.TrimSpace(s.text)
	if !ok || text == "" || slices.ContainsFunc(p.supported, func(v string) bool { return strings.EqualFold(v, text) }) {
		return nil
	}
	return &Error{Key: s.key, Value: cmp.Or(s.written, text), Source: s.source,
		Reason: fmt.Sprintf("%s; remove the setting, or accept that with %s=%s", p.loss+builtInEquivalent(text), ignoreProperty, s.key)}
}

// mayIgnore reports whether a name is allowed in ignoreProperty. A TLS listener rejects ssl.engine.factory.class when it opens.
func mayIgnore(name string) bool {
	_, ok := protections[baseName(name)]
	return ok || baseName(name) == "ssl.engine.factory.class"
}

// isIgnored reports whether the value of ignoreProperty covers a property. A name without a prefix covers all listeners.
func isIgnored(ignored []string, name string) bool {
	return mayIgnore(name) && (slices.Contains(ignored, name) || slices.Contains(ignored, baseName(name)))
}

// dropIgnored removes the settings that ignoreProperty lists, with a warning for each.
func dropIgnored(settings []setting) (kept []setting, warnings []Warning) {
	var ignored []string
	if i := slices.IndexFunc(settings, func(s setting) bool { return s.key == ignoreProperty }); i >= 0 {
		ignored = splitList(strings.TrimSpace(settings[i].text))
	}
	for _, s := range settings {
		if isIgnored(ignored, s.key) {
			warnings = append(warnings, Warning{Key: s.key, Text: fmt.Sprintf("it is ignored, because %s lists it (%s)", ignoreProperty, s.source)})
		} else {
			kept = append(kept, s)
		}
	}
	return kept, warnings
}

// checkProtection rejects a foreign authorizer. It can't be ignored, because every client could then do everything.
func (c *Config) checkProtection() error {
	if class := c.String("authorizer.class.name"); class != "" && !slices.Contains(authorizers, class) {
		return c.bad("authorizer.class.name", "only Kafka's built-in authorizer is supported: "+authorizers[0]+builtInEquivalent(class))
	}
	for _, name := range c.List(ignoreProperty) {
		if !mayIgnore(name) {
			return c.bad(ignoreProperty, name+" is not one of the protective settings that can be ignored")
		}
	}
	return nil
}

// withoutEffect explains the settings without effect whose absence an operator may notice.
var withoutEffect = map[string]string{"early.start.listeners": "all listeners open at the same time"}

// authorizers are the ACL authorizers of all Kafka releases, newest first. The older ones kept their ACLs in ZooKeeper, and are treated like
// the first.
var authorizers = []string{
	"org.apache.kafka.metadata.authorizer.StandardAuthorizer", // since 3.2
	"kafka.security.authorizer.AclAuthorizer",                 // 2.4 to 3.9
	"kafka.security.auth.SimpleAclAuthorizer",                 // 0.9 to 2.8
}

// withoutAuthorizer warns about settings of an authorizer where there is none, and about one that Kafka no longer has.
func withoutAuthorizer(c *Config) []Warning {
	class := c.String("authorizer.class.name")
	if slices.Contains(authorizers[1:], class) {
		return []Warning{{Key: "authorizer.class.name", Text: "it selects the built-in authorizer, which has ZooKeeper's ACLs only if an import or a link has copied them. " +
			"Keep this value while you may go back to Kafka; afterwards use " + authorizers[0]}}
	}
	var warnings []Warning
	for _, key := range []string{"super.users", "allow.everyone.if.no.acl.found"} {
		if class == "" && c.Origin(key) != OriginDefault {
			warnings = append(warnings, Warning{Key: key, Text: "an authorizer setting, but authorizer.class.name is unset, so all access is allowed"})
		}
	}
	return warnings
}
