package sasl

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
)

func TestListenersMustAgreeOnPrincipals(t *testing.T) {
	const (
		base = "listeners=A://127.0.0.1:1,B://127.0.0.1:2 listener.security.protocol.map=A:SASL_PLAINTEXT,B:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT " +
			"inter.broker.listener.name=A admin.listener=127.0.0.1:3 rest.listener=127.0.0.1:4 sasl.enabled.mechanisms=OAUTHBEARER,PLAIN "
		issuer     = "http://127.0.0.1:9"
		discovered = issuerURLs + "=" + issuer + " "
		console    = oidcIssuer + "=" + issuer + " " + oidcClientID + "=console "
		static     = jwksURL + "=" + issuer + "/keys " + expectedIssuer + "=" + issuer + " "
		directory  = "sasl.ldap.urls=ldap://127.0.0.1:9 sasl.ldap.user.search.base=ou=people,dc=example "
		b          = "listener.name.b."
	)
	for settings, want := range map[string]string{ // the text of the error; empty: valid
		discovered + console + subjectClaim + "=email " + groupsClaim + "=groups":                                           "",
		discovered + b + subjectClaim + "=sub " + b + "sasl.oauthbearer.required.scope=x":                                   "",
		discovered + b + issuerURLs + "=http://127.0.0.1:8 " + b + subjectClaim + "=email":                                  "",
		discovered + b + "sasl.enabled.mechanisms=PLAIN " + b + subjectClaim + "=email":                                     "",
		discovered + b + subjectClaim + "=email":                                                                            `listener B takes the user from claim "email" (` + b + subjectClaim,
		discovered + b + "oauthbearer." + groupsClaim + "=roles":                                                            `groups from claim "roles"`,
		discovered + groupsClaim + "=groups " + b + groupsMissing + "=empty":                                                "missing groups claim as empty",
		discovered + "listener.name.controller." + subjectClaim + "=email":                                                  "listener CONTROLLER takes the user",
		discovered + b + issuerURLs + "=partner=" + issuer:                                                                  `the prefix "partner/"`,
		discovered + b + requiredClaim + "=hd=example.com":                                                                  `requires the claim values "hd=example.com"`,
		discovered + requiredClaim + "=a=1,b=2 " + b + requiredClaim + "=b=2,a=1":                                           "",
		discovered + requiredClaim + "=kafka-users":                                                                         "CLAIM=VALUE",
		discovered + console + groupsClaim + "=groups listener.name.admin." + groupsClaim + "=":                             `listener admin takes the groups from claim ""`,
		console + "listener.name.rest." + subjectClaim + "=oid":                                                             `listener rest takes the user from claim "oid"`,
		console + b + issuerURLs + "=partner=" + issuer:                                                                     "prefix",
		console + b + static + b + expectedIssuer + "=" + issuer + " " + b + subjectClaim + "=email":                        `claim "email"`,
		static + b + subjectClaim + "=email":                                                                                `claim "email"`,
		static + b + expectedIssuer + "=other " + b + subjectClaim + "=email":                                               "",
		static + issuerURLs + "=partner=" + issuer:                                                                          "",
		jwksURL + "=file:///keys " + b + subjectClaim + "=email":                                                            `claim "email"`,
		jwksURL + "=file:///keys " + b + jwksURL + "=file:///other " + b + subjectClaim + "=email":                          "",
		directory + b + "sasl.ldap.user.name.attribute=UID " + b + "sasl.ldap.timeout.ms=1":                                 "",
		directory + b + "sasl.ldap.user.name.attribute=mail":                                                                b + "sasl.ldap.user.name.attribute=mail",
		directory + b + "sasl.ldap.user.search.base=dc=example " + b + "sasl.ldap.group.lookup=nested":                      "sasl.ldap.group.lookup=nested",
		directory + b + "sasl.ldap.user.search.base=dc=other " + b + "sasl.ldap.user.name.attribute=cn":                     "",
		directory + "listener.name.admin.sasl.enabled.mechanisms=PLAIN listener.name.admin.sasl.ldap.group.search.base=o=x": "listener admin has",
	} {
		c, _, err := config.Load(config.Sources{Set: strings.Fields(base + settings)})
		if err != nil {
			t.Fatalf("%s: %v", settings, err)
		}
		listeners, err := c.Listeners()
		if err != nil {
			t.Fatal(err)
		}
		_, err = New(Options{Config: c, Env: env.System(), Logger: slog.New(slog.DiscardHandler), Listeners: append(config.HTTPListeners(c), listeners...)})
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s:\n got %v\nwant %q", settings, err, want)
		}
	}
}
