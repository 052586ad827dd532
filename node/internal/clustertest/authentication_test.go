package clustertest

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/security"
)

// authFixture is a secured node with every access path. Its ACLs allow everything except to the user "denied", so a
// port that derived another principal from that user's credential would grant access.
type authFixture struct {
	t     *testing.T
	node  *Node
	disk  env.FS
	admin *kadm.Client // on the inter-broker listener

	trusted, withdrawn, foreign testAuthority
	plainUsers                  map[string]string
	tokens                      map[string]kadm.DelegationToken
}

func startAuthFixture(t *testing.T, protocol string, extra ...string) *authFixture {
	f := &authFixture{
		t: t, disk: env.NewMem(), trusted: newTestAuthority(t), withdrawn: newTestAuthority(t), foreign: newTestAuthority(t),
		plainUsers: map[string]string{}, tokens: map[string]kadm.DelegationToken{},
	}
	failOn(t, f.disk.WriteFileAtomic("keys.pem", []byte(pem(t, "chain.pem", "key.pem"))),
		f.disk.WriteFileAtomic("trust.pem", []byte(f.trusted.pem()+f.withdrawn.pem())),
		f.disk.WriteFileAtomic("ca.pem", []byte(pem(t, "ca.pem"))),
		f.disk.WriteFileAtomic("keytab", keytabFor("valid", "removed")),
		f.disk.WriteFileAtomic("/jwks.json", keySetOf(t, f.trusted, f.withdrawn)))
	settings := []string{
		"listeners=INTERNAL://127.0.0.1:0,CLIENT://127.0.0.1:0,GATEWAY://127.0.0.1:0", "inter.broker.listener.name=INTERNAL",
		"listener.security.protocol.map=INTERNAL:SASL_PLAINTEXT,CLIENT:" + protocol + ",GATEWAY:" + protocol,
		"advertised.listeners=GATEWAY://127.0.0.1:1", "listener.name.gateway.gateway=true",
		"admin.listener=127.0.0.1:0", "rest.listener=127.0.0.1:0", "schema.registry.listener=127.0.0.1:0", "admin.metrics.authentication=required",
		"ssl.keystore.location=keys.pem", "ssl.truststore.location=trust.pem", "ssl.client.auth=required",
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER", "listener.name.internal.sasl.enabled.mechanisms=PLAIN",
		"listener.name.internal.plain.sasl.jaas.config=" + security.PlainLoginModule + ` required user_broker="secret";`,
		"sasl.oauthbearer.jwks.endpoint.url=file:///jwks.json", "sasl.oauthbearer.jwks.endpoint.refresh.ms=200",
		"sasl.oauthbearer.expected.audience=kafka", "sasl.oauthbearer.expected.issuer=test", "delegation.token.secret.key=key",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:broker",
		"connection.failed.authentication.delay.ms=0", "group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=1", "broker.session.timeout.ms=60000",
	}
	for _, prefix := range []string{"listener.name.client.", "listener.name.gateway."} {
		settings = append(settings, prefix+"ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/", prefix+"plain.sasl.jaas.config="+security.PlainLoginModule+" required;")
	}
	for _, prefix := range []string{"listener.name.admin.", "listener.name.rest.", "listener.name.registry."} {
		settings = append(settings, prefix+"ssl.keystore.location=keys.pem", prefix+"ssl.client.auth=requested")
	}
	f.node = startNode(t, f.disk, append(settings, extra...)...)
	c := client(t, f.node, kgo.SASL(plainCredential("broker", "secret").mechanism), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MetadataMinAge(50*time.Millisecond))
	f.admin = kadm.NewClient(c)
	produce(t, c, "payroll", "salaries")
	_, err := f.admin.CreateACLs(t.Context(), kadm.NewACLs().Topics("*").Groups("*").Clusters().ResourcePatternType(kadm.ACLPatternLiteral).
		Allow("User:*").Deny("User:denied").Operations(kadm.OpAll))
	failOn(t, err)
	f.node.CatchUp(t.Context())
	return f
}

// setPlain sets a password, or removes the user if it is empty. So does setScram.
func (f *authFixture) setPlain(user, password string) testCredential {
	f.plainUsers[user] = password
	entry := security.PlainLoginModule + " required"
	for name, secret := range f.plainUsers {
		if secret != "" {
			entry += fmt.Sprintf(" user_%s=%q", name, secret)
		}
	}
	entry += ";"
	const property = "listener.name.client.plain.sasl.jaas.config"
	responses, err := f.admin.AlterBrokerConfigs(f.t.Context(), []kadm.AlterConfig{
		{Name: property, Value: &entry}, {Name: "listener.name.gateway.plain.sasl.jaas.config", Value: &entry},
	}, 1)
	failOn(f.t, err)
	if !becomesTrue(func() bool { return f.node.options.Config.Secret(property).Reveal() == entry }) {
		f.t.Fatalf("the users were not changed: %+v", responses)
	}
	return plainCredential(user, password)
}

func (f *authFixture) setScram(m kadm.ScramMechanism, user, password string) testCredential {
	var remove []kadm.DeleteSCRAM
	var set []kadm.UpsertSCRAM
	if password == "" {
		remove = append(remove, kadm.DeleteSCRAM{User: user, Mechanism: m})
	} else {
		set = append(set, kadm.UpsertSCRAM{User: user, Mechanism: m, Iterations: 4096, Password: password})
	}
	altered, err := f.admin.AlterUserSCRAMs(f.t.Context(), remove, set)
	failOn(f.t, err, altered.Error())
	f.node.CatchUp(f.t.Context())
	return scramCredential(m, scram.Auth{User: user, Pass: password})
}

// authorityFor returns the authority that is later withdrawn for the user "removed".
func (f *authFixture) authorityFor(user string) testAuthority {
	if user == "removed" {
		return f.withdrawn
	}
	return f.trusted
}

// credentialKind issues and invalidates one kind of credential.
type credentialKind struct {
	protocol string
	issue    func(f *authFixture, user string, expires time.Time) testCredential
	wrong    func(f *authFixture, user string) testCredential
	remove   func(f *authFixture, user string)
	change   func(f *authFixture, user string) // for passwords, which don't expire
	settings []string
}

func scramKind(m kadm.ScramMechanism) credentialKind {
	return credentialKind{
		protocol: "SASL_SSL",
		issue:    func(f *authFixture, user string, _ time.Time) testCredential { return f.setScram(m, user, "secret") },
		wrong: func(_ *authFixture, user string) testCredential {
			return scramCredential(m, scram.Auth{User: user, Pass: "wrong"})
		},
		remove: func(f *authFixture, user string) { f.setScram(m, user, "") },
		change: func(f *authFixture, user string) { f.setScram(m, user, "other") },
	}
}

var credentialKinds = map[string]credentialKind{
	"GSSAPI":        kerberosKind(),
	"SCRAM-SHA-256": scramKind(kadm.ScramSha256),
	"SCRAM-SHA-512": scramKind(kadm.ScramSha512),
	"PLAIN": {
		protocol: "SASL_SSL",
		issue:    func(f *authFixture, user string, _ time.Time) testCredential { return f.setPlain(user, "secret") },
		wrong:    func(_ *authFixture, user string) testCredential { return plainCredential(user, "wrong") },
		remove:   func(f *authFixture, user string) { f.setPlain(user, "") },
		change:   func(f *authFixture, user string) { f.setPlain(user, "other") },
	},
	"OAUTHBEARER": {
		protocol: "SASL_SSL",
		issue: func(f *authFixture, user string, expires time.Time) testCredential {
			return f.authorityFor(user).token(user, expires)
		},
		wrong: func(f *authFixture, user string) testCredential {
			return f.foreign.token(user, time.Now().Add(time.Hour))
		},
		remove: func(f *authFixture, _ string) {
			failOn(f.t, f.disk.WriteFileAtomic("/jwks.json", keySetOf(f.t, f.trusted)))
		},
	},
	"delegation token": {
		protocol: "SASL_SSL",
		issue: func(f *authFixture, user string, expires time.Time) testCredential {
			token, err := f.admin.CreateDelegationToken(f.t.Context(), kadm.CreateDelegationToken{
				Owner: &kadm.Principal{Type: "User", Name: user}, Renewers: []kadm.Principal{{Type: "User", Name: "broker"}}, MaxLifetime: time.Until(expires),
			})
			failOn(f.t, err)
			f.node.CatchUp(f.t.Context())
			f.tokens[user] = token
			return tokenCredential(token.TokenID, token.HMAC)
		},
		wrong: func(f *authFixture, user string) testCredential {
			return tokenCredential(f.tokens[user].TokenID, []byte("wrong"))
		},
		remove: func(f *authFixture, user string) {
			_, err := f.admin.ExpireDelegationToken(f.t.Context(), f.tokens[user].HMAC, -time.Millisecond)
			failOn(f.t, err)
		},
	},
	"certificate": {
		protocol: "SSL",
		issue: func(f *authFixture, user string, expires time.Time) testCredential {
			return f.authorityFor(user).certificate(user, expires)
		},
		wrong: func(f *authFixture, user string) testCredential {
			return f.foreign.certificate(user, time.Now().Add(time.Hour))
		},
		remove: func(f *authFixture, _ string) {
			failOn(f.t, f.disk.WriteFileAtomic("trust.pem", []byte(f.trusted.pem())))
			f.node.reloadTLS()
		},
	},
}

// tryAll uses a credential on every access path. It returns the open sessions, and the outcomes other than want.
func (f *authFixture) tryAll(c testCredential, want accessOutcome) (sessions map[string]func() bool, unexpected []string) {
	sessions = map[string]func() bool{}
	for name, way := range map[string]accessPath{
		"Kafka listener": f.byKafka("CLIENT"), "gateway": f.byKafka("GATEWAY"), "admin API": f.byAPI, "gRPC": f.byGRPC, "REST proxy": f.byRESTProxy,
		"console": f.byConsole, "metrics": f.byPath("/metrics"), "profiles": f.byPath("/debug/pprof/symbol"),
		"schema registry": f.bySchemaRegistry, "schema registry on the admin port": f.byPath("/schema-registry" + payrollConfig),
	} {
		want := want
		kafka := name == "Kafka listener" || name == "gateway"
		if c.kafkaOnly && !kafka || c.cookies != nil && (kafka || name == "REST proxy" || name == "schema registry") {
			want = accessUnauthenticated
		}
		if outcome, ended := way(f.t, c); outcome != want {
			unexpected = append(unexpected, fmt.Sprintf("%s: %s", name, outcome))
		} else if ended != nil && outcome == accessGranted {
			sessions[name] = ended
		}
	}
	return sessions, unexpected
}

func (f *authFixture) expect(state string, c testCredential, want accessOutcome) map[string]func() bool {
	f.t.Helper()
	sessions, unexpected := f.tryAll(c, want)
	if len(unexpected) > 0 {
		f.t.Errorf("credential %s: got %q, want %s", state, unexpected, want)
	}
	return sessions
}

func (f *authFixture) expectEnd(state string, c testCredential, sessions map[string]func() bool) {
	f.t.Helper()
	for name, ended := range sessions {
		if !becomesTrue(ended) {
			f.t.Errorf("credential %s: the session at the %s did not end", state, name)
		}
	}
	f.expect(state, c, accessUnauthenticated)
}

// expectExpiry retries with a longer lifetime if the machine was too slow to open all sessions in time.
func (f *authFixture) expectExpiry(kind credentialKind) {
	for lifetime := 4 * time.Second; ; lifetime *= 2 {
		expires := time.Now().Add(lifetime).Truncate(time.Second)
		c := kind.issue(f, "expired", expires)
		sessions, unexpected := f.tryAll(c, accessGranted)
		if time.Until(expires) < 100*time.Millisecond && lifetime < time.Minute {
			continue
		}
		if len(unexpected) > 0 {
			f.t.Errorf("credential not yet expired: %q", unexpected)
		}
		time.Sleep(time.Until(expires))
		f.expectEnd("expired", c, sessions)
		return
	}
}

// The matrix covers every access path, with every kind of credential in every state.
func TestAuthenticationMatrix(t *testing.T) {
	t.Parallel()
	for name, kind := range credentialKinds {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			bubble.Test(t, func(t *testing.T) {
				f := startAuthFixture(t, kind.protocol, kind.settings...)
				later := time.Now().Add(time.Hour)
				valid := f.expect("valid", kind.issue(f, "valid", later), accessGranted)
				f.expect("missing", testCredential{}, accessUnauthenticated)
				f.expect("wrong", kind.wrong(f, "valid"), accessUnauthenticated)
				f.expect("denied by ACL", kind.issue(f, "denied", later), accessDenied)
				for state, invalidate := range map[string]func(*authFixture, string){"removed": kind.remove, "changed": kind.change} {
					if invalidate != nil {
						c := kind.issue(f, state, later)
						sessions := f.expect("not yet "+state, c, accessGranted)
						invalidate(f, state)
						f.expectEnd(state, c, sessions)
					}
				}
				if kind.change == nil {
					f.expectExpiry(kind)
				}
				for name, ended := range valid {
					if ended() {
						t.Errorf("the session of a valid credential has ended at the %s", name)
					}
				}
			})
		})
	}
}

func TestHTTPRejectsInterBrokerUsers(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		f := startAuthFixture(t, "SASL_SSL", "sasl.enabled.mechanisms=PLAIN", "listener.name.internal.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512,OAUTHBEARER")
		f.expect("of a client", f.setPlain("alice", "secret"), accessGranted)
		f.expect("of PLAIN", plainCredential("broker", "secret"), accessUnauthenticated)
		f.expect("of SCRAM", f.setScram(kadm.ScramSha512, "replica", "secret"), accessUnauthenticated)
		f.expect("of OAUTHBEARER", f.trusted.token("broker", time.Now().Add(time.Hour)), accessUnauthenticated)
	})
}

func TestHTTPRejectsInterBrokerCertificates(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		authority := newTestAuthority(t)
		f := &authFixture{node: startNode(t, env.NewMem(), append(withTLS(t), "ssl.truststore.certificates="+authority.pem(),
			"listeners=SSL://127.0.0.1:0,SASL_SSL://127.0.0.1:0", "inter.broker.listener.name=SSL", "sasl.enabled.mechanisms=SCRAM-SHA-512",
			"admin.listener=127.0.0.1:0", "listener.name.admin.ssl.keystore.key="+pem(t, "key.pem"))...)}
		for path, want := range map[string]accessOutcome{"/healthz": accessGranted, "/v1/topics": accessUnauthenticated} {
			if got, _ := f.byPath(path)(t, authority.certificate("broker", time.Now().Add(time.Hour))); got != want {
				t.Errorf("%s: %s, want %s", path, got, want)
			}
		}
	})
}

func TestHTTPListenerWithOwnUsers(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startRESTProxy(t, "cluster.scram.users=SCRAM-SHA-512=[name=alice,password=secret]", "listener.name.rest.sasl.enabled.mechanisms=PLAIN",
			"listener.name.rest.plain.sasl.jaas.config="+security.PlainLoginModule+` required user_sensor="secret";`)
		u.password = "secret"
		for user, status := range map[string]int{"": 401, "alice": 401, "sensor": 200} {
			u.user = user
			u.expect("GET /topics", "", status, "")
		}
	})
}

func TestLogoutEndsCopiesOfTheCookie(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t, "listeners=SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=PLAIN", plainUsers)
		console := &url.URL{Scheme: "http", Host: u.address}
		b := newBrowser(t)
		b.visit(console.String()+"/login", "user", "bob", "password", "b-secret")
		u.header = http.Header{"Cookie": {b.Jar.Cookies(console)[0].String()}}
		u.expect("GET /v1/topics", "", 200, "topics")
		b.visit(console.String()+"/logout", "x", "")
		u.expect("GET /v1/topics", "", 401, "log in")
	})
}

func TestHTTPBudgetsLeaveCapacityForOtherUsers(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n, rest := startRESTProxy(t, "listeners=SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=PLAIN", plainUsers)
		bob := apiUser{t: t, address: rest.address, user: "bob", password: "b-secret"}
		admin := apiUser{t: t, address: rest.address, user: "admin", password: "a-secret"}
		for range 128 {
			bob.must("POST /consumers/g", "")
		}
		bob.expect("POST /consumers/g", "", 429, "too many consumers")
		admin.must("POST /consumers/g", "")
		emptyRecords := `{"records":[` + strings.Repeat("{},", 300_000) + "{}]}"
		bob.expect("POST /topics/orders", emptyRecords, 413, "list elements")

		bob.address = n.AdminAddr()
		admin.address = n.AdminAddr()
		bob.expect("POST /v1/batches", emptyRecords, 413, "list elements")
		for contentType, body := range map[string]string{"application/json": emptyRecords, "application/proto": strings.Repeat("\x12\x00", 300_000)} {
			bob.header = http.Header{"Content-Type": {contentType}}
			bob.expect("POST /streambus.v1.RecordService/Produce", body, 400, "list elements")
		}
		admin.must("POST /v1/topics", `{"topic":"orders"}`)
		admin.must("POST /v1/topics/orders/records", "one")
		for range 64 {
			stream := bob.open("GET /v1/topics/orders/records?follow=true", nil)
			defer stream.Body.Close()
		}
		bob.expect("GET /v1/topics/orders/records", "", 429, "too many streams")
		admin.expect("GET /v1/topics/orders/records", "", 200, "one")
	})
}

// An unknown name may be a password in the wrong field.
func TestFailedAuthenticationNamesOnlyExistingUsers(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		f := startAuthFixture(t, "SASL_SSL", "audit.file=audit.log")
		for user, name := range map[string]string{"bob": "PLAIN", "carol": "SCRAM-SHA-256"} {
			kind := credentialKinds[name]
			kind.issue(f, user, time.Time{})
			for _, way := range []accessPath{f.byKafka("CLIENT"), f.byAPI} {
				way(t, kind.wrong(f, user))
				way(t, kind.wrong(f, "misplaced-password"))
			}
		}
		f.node.Audit.Close()
		log, err := f.disk.ReadFile("audit.log")
		failOn(t, err)
		for text, want := range map[string]int{`"user":"bob"`: 2, `"user":"carol"`: 2, "misplaced-password": 0} {
			if got := strings.Count(string(log), text); got != want {
				t.Errorf("%s occurs %d times, want %d:\n%s", text, got, want, log)
			}
		}
	})
}
