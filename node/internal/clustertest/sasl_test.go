package clustertest

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
)

const plainUsers = "listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_admin=\"a-secret\" user_bob=\"b-secret\";"

// issuerOfTokens serves a key, and returns its URL and a function that signs a token for a user.
func issuerOfTokens(t *testing.T) (url string, token func(user string) string) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	keys, err := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: key.Public(), KeyID: "k"}}})
	if err != nil {
		t.Fatal(err)
	}
	server := bubble.HTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(keys) }))
	server.Start()
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: key}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return server.URL, func(user string) string {
		claims, _ := json.Marshal(map[string]any{"sub": user, "exp": time.Now().Add(time.Hour).Unix(), "iat": time.Now().Unix(), "aud": "kafka", "iss": "i"})
		signed, err := signer.Sign(claims)
		if err != nil {
			t.Fatal(err)
		}
		text, _ := signed.CompactSerialize()
		return text
	}
}

func TestClientsAuthenticateWithEachMechanism(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		url, token := issuerOfTokens(t)
		n := startNode(t, env.NewMem(), "listeners=SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER,GSSAPI",
			plainUsers, "sasl.oauthbearer.jwks.endpoint.url="+url, "sasl.oauthbearer.expected.audience=kafka", "sasl.oauthbearer.expected.issuer=i",
			"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin;User:carol;User:dave",
			"delegation.token.secret.key=x", "connection.failed.authentication.delay.ms=0")
		with := func(m sasl.Mechanism) *kadm.Client {
			return kadm.NewClient(client(t, n, kgo.SASL(m), kgo.RequestRetries(0), kgo.RetryTimeout(5*time.Second)))
		}
		describe := func(who string, a *kadm.Client) error {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			_, err := a.CreateTopic(ctx, 1, 1, nil, "topic-of-"+who)
			return err
		}
		admin := with(plain.Auth{User: "admin", Pass: "a-secret"}.AsMechanism())
		if err := describe("admin", admin); err != nil {
			t.Fatal(err)
		}
		for _, m := range []kadm.ScramMechanism{kadm.ScramSha256, kadm.ScramSha512} {
			set, err := admin.AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{{User: "carol", Mechanism: m, Iterations: 4096, Password: "c-secret"}})
			if err != nil || set.Error() != nil {
				t.Fatal(err, set.Error())
			}
		}
		carol := scram.Auth{User: "carol", Pass: "c-secret"}
		asDave := oauth.Auth{Token: token("dave")}
		for who, m := range map[string]sasl.Mechanism{"carol256": carol.AsSha256Mechanism(), "carol512": carol.AsSha512Mechanism(), "dave": asDave.AsMechanism()} {
			if err := describe(who, with(m)); err != nil {
				t.Errorf("%s: %v", who, err)
			}
		}
		made, err := with(carol.AsSha512Mechanism()).CreateDelegationToken(t.Context(), kadm.CreateDelegationToken{})
		if err != nil {
			t.Fatal(err)
		}
		byToken := scram.Auth{User: made.TokenID, Pass: base64.StdEncoding.EncodeToString(made.HMAC), IsToken: true}
		if err := describe("token", with(byToken.AsSha256Mechanism())); err != nil {
			t.Errorf("with a token: %v", err)
		}
		for want, m := range map[string]sasl.Mechanism{
			"AUTHORIZATION_FAILED": plain.Auth{User: "bob", Pass: "b-secret"}.AsMechanism(),
			"Invalid username":     plain.Auth{User: "bob", Pass: "x"}.AsMechanism(),
			"invalid credentials":  scram.Auth{User: "carol", Pass: "x"}.AsSha256Mechanism(),
			"invalid_token":        oauth.Auth{Token: "a.b.c"}.AsMechanism(),
		} {
			if err := describe("none", with(m)); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%v, want %s", err, want)
			}
		}
	})
}

func TestPlainUsersChangeWithoutRestart(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := startNode(t, env.NewMem(), "listeners=SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=PLAIN", plainUsers, "connection.failed.authentication.delay.ms=0")
		as := func(user, password string) *kadm.Client {
			return kadm.NewClient(client(t, n, kgo.SASL(plain.Auth{User: user, Pass: password}.AsMechanism()), kgo.RetryTimeout(5*time.Second)))
		}
		key := strings.SplitN(plainUsers, "=", 2)[0]
		set := func(value string) error {
			results, err := as("admin", "a-secret").AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{{Name: key, Value: &value}}, 1)
			if err != nil {
				t.Fatal(err)
			}
			return results[0].Err
		}
		if err := set("nonsense"); err == nil {
			t.Error("nonsense is taken")
		}
		if err := set(`org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="a-secret" user_eve="e-secret";`); err != nil {
			t.Fatal(err)
		}
		testwait.NoError(t, func() error {
			_, err := as("eve", "e-secret").ListBrokers(t.Context())
			return err
		})
		if _, err := as("bob", "b-secret").ListBrokers(t.Context()); err == nil {
			t.Error("a removed user logs in")
		}
	})
}

func TestUnusableSASLListenerIsRejected(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for _, row := range []struct {
			settings []string
			want     string
		}{
			{nil, "has no usable SASL mechanism: set listener.name.sasl_plaintext.sasl.enabled.mechanisms to one or more of PLAIN"},
			{[]string{"sasl.enabled.mechanisms=PLAIN"}, "set listener.name.sasl_plaintext.plain.sasl.jaas.config to org.apache.kafka.common.security.plain.PlainLoginModule required user_NAME"},
			{[]string{"sasl.enabled.mechanisms=PLAIN", "sasl.jaas.file=none"}, "sasl.jaas.file: "},
			{[]string{"sasl.enabled.mechanisms=PLAIN", plainUsers, "controller.quorum.bootstrap.servers=127.0.0.1:1,127.0.0.1:2"}, "brokers can't authenticate to each other"},
			{[]string{"sasl.enabled.mechanisms=MINE"}, "sasl.enabled.mechanisms: MINE is not supported"},
			{[]string{"sasl.enabled.mechanisms=OAUTHBEARER"}, "set sasl.oauthbearer.jwks.endpoint.url"},
			{[]string{"sasl.enabled.mechanisms=OAUTHBEARER", "sasl.oauthbearer.jwks.endpoint.url=file:///x"}, "set sasl.oauthbearer.expected.audience, or sasl.oauthbearer.allow.unverified.audience=true"},
			{[]string{"sasl.enabled.mechanisms=OAUTHBEARER", "listener.name.sasl_plaintext.oauthbearer.sasl.server.callback.handler.class=com.example.Mine"}, "Java classes can't be loaded"},
		} {
			n, err := tryNode(t, env.NewMem(), append(row.settings, "listeners=SASL_PLAINTEXT://127.0.0.1:0")...)
			if err == nil {
				stopNode(t, n)
			}
			if err == nil || !strings.Contains(err.Error(), row.want) {
				t.Errorf("%v: %v, want %s", row.settings, err, row.want)
			}
		}
	})
}
