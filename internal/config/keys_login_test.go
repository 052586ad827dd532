package config

import (
	"strings"
	"testing"
)

func TestPluginErrorsNameTheEquivalent(t *testing.T) {
	const handler = "listener.name.client.plain.sasl.server.callback.handler.class="
	for setting, want := range map[string]string{
		handler + "io.strimzi.kafka.oauth.server.JaasServerOauthValidatorCallbackHandler":                "sasl.oauthbearer.issuer.urls",
		handler + "io.strimzi.kafka.oauth.server.plain.JaasServerOauthOverPlainValidatorCallbackHandler": "move its clients to OAUTHBEARER",
		handler + "io.confluent.kafka.server.plugins.auth.token.TokenBearerValidatorCallbackHandler":     "sasl.oauthbearer.issuer.urls",
		handler + "io.confluent.security.auth.provider.ldap.LdapAuthenticateCallbackHandler":             "sasl.ldap.urls",
		"authorizer.class.name=io.strimzi.kafka.oauth.server.authorizer.KeycloakAuthorizer":              "Group:NAME",
	} {
		if _, _, err := Load(Sources{Set: []string{setting}}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", setting, err, want)
		}
	}
}

func TestLoginPropertiesAreStatic(t *testing.T) {
	c, warnings, err := Load(Sources{Set: []string{
		"admin.oidc.issuer.url=https://127.0.0.1:1", "sasl.oauthbearer.groups.claim.name=groups", "listener.name.admin.sasl.oauthbearer.required.scope=api",
	}})
	if err != nil || len(warnings) > 0 {
		t.Fatal(err, warnings)
	}
	set := map[string]string{"listener.name.admin.plain.sasl.ldap.urls": "ldap://127.0.0.1:1"}
	if c.CheckDynamic(set, true) == nil || len(c.SetDynamic(Dynamic{Broker: set})) != 1 {
		t.Error("a dynamic config can replace the directory")
	}
}
