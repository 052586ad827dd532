package clustertest

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	adminauth "github.com/streambus/streambus/node/internal/auth/admin"
)

// bySASL reports the response to the first token.
func (f *authFixture) bySASL(listener string) accessPath {
	return func(t *testing.T, c testCredential) (accessOutcome, func() bool) {
		raw, err := bubble.Dial(t, f.address(listener))
		failOn(t, err)
		nc := tls.Client(raw, f.tlsConfig(t, c))
		defer nc.Close()
		_, token, err := c.mechanism.Authenticate(t.Context(), "")
		_, handshakeErr := exchangeOn[*kmsg.SASLHandshakeResponse](nc, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: c.mechanism.Name()})
		response, authErr := exchangeOn[*kmsg.SASLAuthenticateResponse](nc, &kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: token})
		failOn(t, err, handshakeErr, authErr)
		if response.ErrorCode == kafkaproto.ErrRequestTimedOut.Num {
			return accessUnavailable, nil
		}
		return accessOutcome(fmt.Sprint("error ", response.ErrorCode)), nil
	}
}

// expectOutage waits until a credential is no longer cached, and then checks that every way in makes the client retry, and grants nothing.
func (f *authFixture) expectOutage(c testCredential) {
	f.t.Helper()
	testwait.Until(f.t, "the credential cannot be verified", func() bool {
		outcome, _ := f.byPath("/metrics")(f.t, c)
		return outcome == accessUnavailable
	})
	f.expectAt("during an outage", c, accessUnavailable, f.bySASL("CLIENT"), f.bySASL("GATEWAY"), f.byAPI, f.byGRPC, f.byRESTProxy, f.bySchemaRegistry,
		f.byPath("/debug/pprof/symbol"), f.byPath("/schema-registry"+payrollConfig), f.byPath("/topics"), f.byPath("/iceberg/v1/config"))
	f.expectAt("during an outage", c, accessUnauthenticated, f.byKafka("CLIENT"), f.byKafka("GATEWAY"))
}

// awaitProviderFinding waits until check is the only finding about identity providers, and names the cause. An empty check stands for none.
func (f *authFixture) awaitProviderFinding(check, cause string) {
	f.t.Helper()
	var checks, details string
	if !becomesTrue(func() bool {
		report, err := f.node.Monitor.Report(f.t.Context(), health.Options{})
		failOn(f.t, err)
		checks, details = "", ""
		for _, finding := range report.Findings {
			if strings.HasPrefix(finding.Check, "identity_provider") {
				checks += finding.Check
				details += fmt.Sprint(finding.Objects)
			}
		}
		return checks == check && strings.Contains(details, cause)
	}) {
		f.t.Fatalf("got the findings %q with %s, want %q with %q", checks, details, check, cause)
	}
}

func TestDirectoryOutageEndsConnectionsAfterTheGrace(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		f, d := startLDAPFixture(t, "sasl.provider.outage.grace.ms=120000")
		alice := d.set("alice", "secret", "staff")
		_, ended := f.byKafka("CLIENT")(t, alice)
		_, stream := sendHTTP(t, f.https(t, alice, false), http.MethodGet, f.adminURL()+"/v1/topics/payroll/records?follow=true", "")
		streamEnded := inBackground(func() bool {
			text, _ := io.ReadAll(stream)
			return strings.Contains(string(text), "try again later") && !strings.Contains(string(text), "127.0.0.1")
		})
		for range 2 { // a successful recheck begins the grace anew
			d.down.Store(false)
			time.Sleep(5 * time.Second)
			d.down.Store(true)
			time.Sleep(110 * time.Second)
			if ended() || streamEnded() {
				t.Fatal("a session has ended within the grace")
			}
		}
		if !becomesTrue(ended) || !becomesTrue(streamEnded) {
			t.Error("a session has outlived the grace")
		}
	})
}

func TestConsoleSessionResumesAfterAnOutage(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		f, d := startLDAPFixture(t)
		alice := d.set("alice", "secret", "staff")
		web := f.https(t, testCredential{}, true)
		web.Jar, _ = cookiejar.New(nil)
		logIn := func(want int) {
			t.Helper()
			response, err := web.PostForm(f.adminURL()+"/login", url.Values{"user": {"alice"}, "password": {"secret"}, "to": {"/console.css"}})
			failOn(t, err)
			if response.Body.Close(); response.StatusCode != want {
				t.Fatalf("the form returned %s, want %d", response.Status, want)
			}
		}
		expectPage := func(path string, want accessOutcome) {
			t.Helper()
			if got, _ := sendHTTP(t, web, http.MethodGet, f.adminURL()+path, ""); got != want {
				t.Errorf("%s: %s, want %s", path, got, want)
			}
		}
		logIn(http.StatusOK)
		d.down.Store(true)
		f.expectOutage(alice)
		expectPage("/topics", accessUnavailable)
		expectPage("/login", accessGranted)
		for range adminauth.MaxFailures + 1 { // retries do not lock the user out
			logIn(http.StatusServiceUnavailable)
		}
		d.down.Store(false)
		f.awaitProviderFinding("", "")
		expectPage("/topics", accessGranted)
		f.expect("after the outage", alice, accessGranted)
	})
}

func TestSlowDirectoryUserDelaysNoOtherUser(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		f, d := startLDAPFixture(t, "sasl.ldap.timeout.ms=3000")
		f.expectAt("slow", d.set("slow", "secret", "staff"), accessUnavailable, f.bySASL("CLIENT"), f.byAPI)
		f.awaitProviderFinding("", "")
		before := d.hanging.Load()
		slow := make(chan accessOutcome)
		const attempts = 20 // of each kind: more than the directory's concurrent queries
		for i := range attempts {
			for _, way := range []accessPath{f.bySASL("CLIENT"), f.byPath("/metrics")} {
				go func() {
					outcome, _ := way(t, plainCredential("slow", fmt.Sprint("password-", i)))
					slow <- outcome
				}()
			}
		}
		testwait.Until(t, "the slow user's queries hang", func() bool { return d.hanging.Load() >= before+2 })
		began := time.Now()
		f.expectAt("of another user", d.set("alice", "secret", "staff"), accessGranted, f.byKafka("CLIENT"))
		f.expectAt("of another user at the same address", d.set("bob", "secret", "staff"), accessGranted, f.byPath("/metrics"))
		if waited := time.Since(began); waited > time.Second { // virtual time
			t.Errorf("other users waited %v for the slow one", waited)
		}
		for range 2 * attempts {
			if outcome := <-slow; outcome != accessUnavailable {
				t.Errorf("the slow user: %s", outcome)
			}
		}
	})
}

func TestQueuedLoginsDoNotPostponeARevocation(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		f, d := startLDAPFixture(t)
		alice := d.set("alice", "secret", "staff")
		_, ended := f.byKafka("CLIENT")(t, alice)
		var logins sync.WaitGroup
		logIn := func(password string) {
			mechanisms := f.node.listener("CLIENT").Options.Login
			plain := mechanisms[slices.IndexFunc(mechanisms, func(m broker.LoginMechanism) bool { return m.Name == "PLAIN" })]
			// The time is after that of any cached result.
			logins.Go(func() { _, _, _ = plain.Begin().Step(time.Now().Add(time.Minute), []byte("\x00alice\x00"+password)) })
		}
		logIn("slow-1")
		logIn("slow-2")
		testwait.Until(t, "the user's queries hang", func() bool { return d.hanging.Load() == 2 })
		logIn("secret")
		time.Sleep(5 * time.Second)
		if ended() {
			t.Error("the connection has ended, although its password is valid")
		}
		d.set("alice", "changed", "staff")
		if !becomesTrue(ended) {
			t.Error("the connection has outlived its password")
		}
		f.node.SASL.Close()
		logins.Wait()
	})
}

func TestHealthNamesFailingProviders(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		f, d := startLDAPFixture(t, "sasl.ldap.bind.dn=service", "sasl.ldap.bind.password=secret", "super.users=User:broker;User:local")
		local := f.setPlain("local", "secret")
		expectMetric := func(want string) {
			t.Helper()
			_, body := sendHTTP(t, f.https(t, local, false), http.MethodGet, f.adminURL()+"/metrics", "")
			if page, _ := io.ReadAll(body); !strings.Contains(string(page), "streambus_identity_provider_"+want) {
				t.Errorf("the metrics lack %s", want)
			}
		}
		directory := fmt.Sprintf(`{kind="ldap",provider="ldaps://%s"`, d.listener.Addr())
		d.set("service", "rotated")
		f.awaitProviderFinding("identity_provider_unavailable", "Invalid Credentials") // without any login
		expectMetric("up" + directory + "} 0")
		expectMetric("failing" + directory + `,reason="bind"} 1`)
		d.set("service", "secret")
		f.awaitProviderFinding("", "")
		expectMetric("up" + directory + "} 1")
		failOn(t, f.disk.WriteFileAtomic("/jwks.json", []byte("not JSON")))
		f.awaitProviderFinding("identity_provider_degraded", "jwks.json")
		expectMetric(`up{kind="issuer",provider="file:///jwks.json"} 1`)
	})
}

func TestIssuerWithoutKeysMakesClientsRetry(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		f := startAuthFixture(t, "SASL_SSL", "sasl.oauthbearer.jwks.endpoint.url=file:///later.json")
		token := f.trusted.token("alice", time.Now().Add(time.Hour))
		f.expectOutage(token)
		f.awaitProviderFinding("identity_provider_unavailable", "later.json")
		failOn(t, f.disk.WriteFileAtomic("/later.json", keySetOf(t, f.trusted)))
		f.awaitProviderFinding("", "")
		f.expect("after the outage", token, accessGranted)
	})
}
