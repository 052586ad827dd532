package clustertest

import (
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
)

// startGroupFixture allows everything only to the group "staff", and denies it to "interns". So an access path that
// lost the groups would deny access.
func startGroupFixture(t *testing.T, settings ...string) *authFixture {
	f := startAuthFixture(t, "SASL_SSL", settings...)
	_, deleteErr := f.admin.DeleteACLs(t.Context(), everything().Allow("User:*").AllowHosts())
	_, createErr := f.admin.CreateACLs(t.Context(), everything().Allow("Group:staff").Deny("Group:interns"))
	failOn(t, deleteErr, createErr)
	f.node.CatchUp(t.Context())
	return f
}

func serverTLS(t *testing.T) *tls.Config {
	pair, err := tls.X509KeyPair([]byte(pem(t, "chain.pem")), []byte(pem(t, "key.pem")))
	failOn(t, err)
	return &tls.Config{Certificates: []tls.Certificate{pair}}
}

func (f *authFixture) expectAt(state string, c testCredential, want accessOutcome, ways ...accessPath) {
	f.t.Helper()
	for i, way := range ways {
		if got, _ := way(f.t, c); got != want {
			f.t.Errorf("credential %s, way %d: got %s, want %s", state, i, got, want)
		}
	}
}

func (f *authFixture) expectAllGranted(credentials ...testCredential) (sessions []map[string]func() bool) {
	f.t.Helper()
	for _, c := range credentials {
		sessions = append(sessions, f.expect("still valid", c, accessGranted))
	}
	return sessions
}

// expectDemotion is expectEnd for a user who has lost a group. The console's session continues, without that group.
func (f *authFixture) expectDemotion(c testCredential, sessions map[string]func() bool) {
	f.t.Helper()
	for name, ended := range sessions {
		if name != "console" && !becomesTrue(ended) {
			f.t.Errorf("the session at the %s has outlived the user's group", name)
		}
	}
	f.expect("removed from the group", c, accessDenied)
}

// authenticateUnframed sends a token after version 0 of SaslHandshake. The next request shows the outcome.
func authenticateUnframed(t *testing.T, nc net.Conn, c testCredential) {
	_, message, err := c.mechanism.Authenticate(t.Context(), "")
	_, handshakeErr := exchangeOn[*kmsg.SASLHandshakeResponse](nc, &kmsg.SASLHandshakeRequest{Mechanism: c.mechanism.Name()})
	_, writeErr := nc.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(message))), message...))
	failOn(t, err, handshakeErr, writeErr)
	_, _ = io.ReadFull(nc, make([]byte, 4))
}

func TestNewTokenReplacesTheGroups(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		f, p := startOIDCFixture(t)
		member := p.bearer(nil)
		former := p.bearer(claims{"realm": nil})
		for _, way := range []struct {
			listener     string
			authenticate func(*testing.T, net.Conn, testCredential)
		}{{"CLIENT", authenticateOn}, {"GATEWAY", authenticateOn}, {"GATEWAY", authenticateUnframed}} {
			listener := way.listener
			raw, err := bubble.Dial(t, f.address(listener))
			failOn(t, err)
			nc := tls.Client(raw, f.tlsConfig(t, member))
			defer nc.Close()
			for i, c := range []testCredential{member, former} {
				way.authenticate(t, nc, c)
				response, err := exchangeOn[*kmsg.ListOffsetsResponse](nc, &kmsg.ListOffsetsRequest{Version: 1, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{
					{Topic: "payroll", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: -1}}},
				}})
				if granted := err == nil && response.Topics[0].Partitions[0].ErrorCode == 0; granted != (i == 0) || err != nil && listener == "CLIENT" {
					t.Errorf("%s, token %d: %+v, %v", listener, i, response, err)
				}
			}
		}

		consumers := "https://" + f.node.RESTProxy.Addr().String() + "/consumers/g"
		sendHTTP(t, f.https(t, member, false), http.MethodPost, consumers, `{"name":"one"}`)
		for i, c := range []testCredential{member, former} {
			if got, _ := sendHTTP(t, f.https(t, c, false), http.MethodGet, consumers+"/instances/one/subscription", ""); (got == accessGranted) != (i == 0) {
				t.Errorf("REST consumer, token %d: %s", i, got)
			}
		}

		c, err := kgo.NewClient(kgo.SeedBrokers(f.address("CLIENT")), kgo.SASL(member.mechanism), dialTLS(t, f.tlsConfig(t, member)))
		failOn(t, err)
		defer c.Close()
		if _, err := kadm.NewClient(c).CreateDelegationToken(t.Context(), kadm.CreateDelegationToken{}); !errors.Is(err, kerr.DelegationTokenRequestNotAllowed) {
			t.Errorf("a delegation token, which would shed the groups: %v", err)
		}
	})
}

// A listener that does not verify the issuer cannot be compared with the others before a token names one.
func TestUnverifiedIssuerFollowsTheRuleOfOtherListeners(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		p := startProvider(t)
		f := startGroupFixture(t, "sasl.oauthbearer.ca.file=ca.pem", "sasl.oauthbearer.expected.issuer=", "sasl.oauthbearer.allow.unverified.issuer=true",
			"sasl.oauthbearer.jwks.endpoint.url=", "listener.name.client.sasl.oauthbearer.jwks.endpoint.url="+p.URL+"/keys",
			"listener.name.gateway.sasl.oauthbearer.issuer.urls="+p.URL, "listener.name.gateway.sasl.oauthbearer.groups.claim.name=realm.groups")
		f.expectAt("of a member", p.bearer(nil), accessGranted, f.byKafka("GATEWAY"), f.byAPI, f.byRESTProxy)
		f.expectAt("whose groups the listener would ignore", p.bearer(nil), accessUnauthenticated, f.byKafka("CLIENT"))
		f.expectAt("of an issuer without another rule", p.bearer(claims{"iss": "other"}), accessDenied, f.byKafka("CLIENT"), f.byAPI)
	})
}

func TestInvalidAuthenticationSettingsFailStartup(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		const ldap = "sasl.enabled.mechanisms=PLAIN sasl.ldap.urls=ldap://127.0.0.1:1 "
		for settings, want := range map[string]string{
			ldap: "sasl.ldap.user.search.base",
			ldap + "sasl.ldap.user.search.base=o=x sasl.ldap.bind.dn=cn=x":                        "set together",
			ldap + "sasl.ldap.user.search.base=o=x sasl.ldap.user.search.filter=(uid=alice)":      "must contain {user}",
			"sasl.enabled.mechanisms=OAUTHBEARER sasl.oauthbearer.issuer.urls=http://127.0.0.1:1": "expected.audience",
			"admin.oidc.issuer.url=http://127.0.0.1:1":                                            "admin.oidc.client.id",
			"admin.oidc.issuer.url=file:///issuer admin.oidc.client.id=c":                         "https",
		} {
			base := "listeners=SASL_PLAINTEXT://127.0.0.1:0 admin.listener=127.0.0.1:0 sasl.enabled.mechanisms=SCRAM-SHA-512 "
			if _, err := tryNode(t, env.NewMem(), strings.Fields(base+settings)...); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v, want %q", settings, err, want)
			}
		}
	})
}
