package clustertest

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
)

type claims = map[string]any

// testProvider is an OpenID Connect provider that issues any token that a test requests. compat-tests uses a real one.
type testProvider struct {
	*httptest.Server
	signer atomic.Pointer[testAuthority]
	down   atomic.Bool
	// pairwise makes it announce that sub differs for each client.
	pairwise atomic.Bool
	grants   sync.Map // the claims of the ID token, by code or refresh token; each is valid once
}

func startProvider(t *testing.T) *testProvider {
	p := &testProvider{}
	p.rotateKey(t)
	p.Server = bubble.HTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch {
		case p.down.Load():
			panic(http.ErrAbortHandler)
		case r.URL.Path == "/keys":
			_, _ = w.Write(keySetOf(t, *p.signer.Load()))
		case r.URL.Path == "/token":
			p.serveToken(w, cmp.Or(r.FormValue("code"), r.FormValue("refresh_token")))
		default:
			_ = json.NewEncoder(w).Encode(claims{
				"issuer": p.URL, "jwks_uri": p.URL + "/keys", "authorization_endpoint": p.URL + "/auth", "token_endpoint": p.URL + "/token",
				"subject_types_supported": map[bool][]string{false: {"public", "pairwise"}, true: {"pairwise"}}[p.pairwise.Load()],
			})
		}
	}))
	p.TLS = serverTLS(t)
	p.StartTLS()
	return p
}

func (p *testProvider) rotateKey(t *testing.T) { p.signer.Store(new(newTestAuthority(t))) }

// Keys of a grant that are not claims of its ID token.
const (
	accessClaims   = "(access token)" // the changes to the claims of the access token; without them it is opaque
	withoutIDToken = "(no ID token)"
)

// serveToken issues the subject as the refresh token.
func (p *testProvider) serveToken(w http.ResponseWriter, grant string) {
	changes, ok := p.grants.LoadAndDelete(grant)
	if !ok {
		http.Error(w, `{"error":"invalid_grant"}`, http.StatusBadRequest)
		return
	}
	all := claims{"aud": "console", "scope": nil}
	maps.Copy(all, changes.(claims))
	response := claims{"access_token": "opaque", "id_token": p.bearer(all).bearer, "refresh_token": all["sub"]}
	if access, ok := all[accessClaims].(claims); ok {
		response["access_token"] = p.bearer(access).bearer
	}
	if all[withoutIDToken] != nil {
		delete(response, "id_token")
	}
	_ = json.NewEncoder(w).Encode(response)
}

// bearer returns a valid token of a member of "staff", with changes.
func (p *testProvider) bearer(changes claims) testCredential {
	all := claims{
		"iss": p.URL, "aud": "kafka", "sub": "alice", "scope": "profile streambus", "realm": claims{"groups": []string{"staff"}},
		"iat": time.Now().Unix(), "exp": time.Now().Add(time.Hour).Unix(),
	}
	maps.Copy(all, changes)
	return p.signer.Load().sign(all)
}

// session logs in to the console. changes apply to the ID token, except that "state" applies to the redirect.
func (p *testProvider) session(f *authFixture, changes claims) testCredential {
	web := f.https(f.t, testCredential{}, false)
	web.Jar, _ = cookiejar.New(nil)
	web.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	response, err := web.Get(f.adminURL() + "/oidc/login")
	failOn(f.t, err)
	response.Body.Close()
	location, err := response.Location()
	failOn(f.t, err)
	query := location.Query()
	all := claims{"nonce": query.Get("nonce"), "state": query.Get("state")}
	maps.Copy(all, changes)
	code := rand.Text()
	p.grants.Store(code, all)
	response, err = web.Get(query.Get("redirect_uri") + "?" + url.Values{"code": {code}, "state": {all["state"].(string)}}.Encode())
	failOn(f.t, err)
	response.Body.Close()
	return testCredential{cookies: web.Jar.Cookies(response.Request.URL)}
}

// settings enable the provider for the console and for OAUTHBEARER.
func (p *testProvider) settings() []string {
	return []string{
		"admin.oidc.issuer.url=" + p.URL, "admin.oidc.client.id=console", "admin.oidc.client.secret=secret",
		"sasl.oauthbearer.issuer.urls=" + p.URL, "sasl.oauthbearer.ca.file=ca.pem", "sasl.oauthbearer.groups.claim.name=realm.groups",
	}
}

func startOIDCFixture(t *testing.T, otherIssuers ...string) (*authFixture, *testProvider) {
	p := startProvider(t)
	issuers := p.URL
	for _, other := range otherIssuers {
		issuers += "," + other
	}
	f := startGroupFixture(t, append(p.settings(), "sasl.oauthbearer.issuer.urls="+issuers, "sasl.oauthbearer.required.scope=streambus",
		"admin.password.login.enable=false")...)
	return f, p
}

// invalidClaims make both a bearer token and an ID token invalid.
var invalidClaims = map[string]claims{
	"for another audience":        {"aud": "other"},
	"of another issuer":           {"iss": "https://127.0.0.1:1"},
	"expired":                     {"exp": 1},
	"with a super user's name":    {"sub": "broker"},
	"with malformed groups":       {"realm": claims{"groups": []any{"staff", 7}}},
	"with groups held externally": {"realm": nil, "_claim_names": claims{"realm.groups": "src1"}},
}

func TestAuthenticationMatrixOIDCTokens(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		partner := startProvider(t)
		f, p := startOIDCFixture(t, "partner="+partner.URL)
		for state, changes := range invalidClaims {
			f.expect(state, p.bearer(changes), accessUnauthenticated)
		}
		f.expect("without the scope", p.bearer(claims{"scope": "streambus-other"}), accessUnauthenticated)
		f.expect("of a denied group", p.bearer(claims{"realm": claims{"groups": []string{"staff", "interns"}}}), accessDenied)
		f.expect("of the second issuer's own staff", partner.bearer(nil), accessDenied)
		f.expect("signed by the second issuer for the first", partner.bearer(claims{"iss": p.URL}), accessUnauthenticated)
		password := f.setScram(kadm.ScramSha512, "broker", "secret")
		f.expectAt("password", password, accessGranted, f.byKafka("CLIENT"))
		f.expectAt("password", password, accessUnauthenticated, f.byAPI, f.byGRPC, f.byConsole, f.byRESTProxy, f.bySchemaRegistry)

		old := p.bearer(nil)
		sessions := f.expect("valid", old, accessGranted)
		p.rotateKey(t)
		f.expectEnd("with a rotated key", old, sessions)
		p.down.Store(true)
		f.expect("with the new key, during an outage", p.bearer(nil), accessGranted)
	})
}

func TestAuthenticationMatrixOIDCSessions(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		f, p := startOIDCFixture(t)
		invalid := map[string]claims{
			"with a wrong nonce": {"nonce": "wrong"}, "without a nonce": {"nonce": nil}, "with a wrong state": {"state": "wrong"},
			"for another client":                    {"azp": "other"},
			"with an untrusted audience":            {"aud": []string{"wiki", "console"}},
			"with another user in the access token": {accessClaims: claims{"sub": "alice@example.com"}},
			"with more groups in the access token":  {accessClaims: claims{"realm": claims{"groups": []string{"staff", "interns"}}}},
			"without groups in the access token":    {accessClaims: claims{"realm": nil, "aud": "account"}},
		}
		maps.Copy(invalid, invalidClaims)
		for state, changes := range invalid {
			f.expect(state, p.session(f, changes), accessUnauthenticated)
		}

		for state, changes := range map[string]claims{
			"with a trusted audience":                {"aud": []string{"kafka", "console"}},
			"with an audience and its client":        {"aud": []string{"project", "console"}, "azp": "console"},
			"with the same user in the access token": {accessClaims: claims{}},
			"with an access token of another issuer": {accessClaims: claims{"iss": "graph", "sub": "other"}},
		} {
			f.expectAt(state, p.session(f, changes), accessGranted, f.byPath("/v1/topics/payroll"))
		}

		kept := p.session(f, claims{"sub": "kept"})
		removed := p.session(f, claims{"sub": "removed"})
		demoted := p.session(f, claims{"sub": "demoted"})
		sessions := f.expectAllGranted(kept, removed, demoted)
		p.grants.Store("kept", claims{"sub": "kept"})
		p.grants.Store("demoted", claims{"sub": "demoted", "realm": nil})
		p.rotateKey(t) // which forces a refresh
		f.expectEnd("removed at the provider", removed, sessions[1])
		f.expectDemotion(demoted, sessions[2])
		p.down.Store(true)
		f.expect("new during an outage", p.session(f, nil), accessUnauthenticated)
		f.expect("refreshed before the outage", kept, accessGranted)
		for name, ended := range sessions[0] {
			if ended() {
				t.Errorf("a refresh has ended the stream at the %s", name)
			}
		}
	})
}

func TestOIDCSessionEndsWithItsToken(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		f, p := startOIDCFixture(t)
		var session testCredential
		outcome := func() accessOutcome {
			outcome, _ := f.byPath("/v1/topics")(t, session)
			return outcome
		}
		testwait.Until(t, "a short session has begun", func() bool {
			session = p.session(f, claims{"exp": time.Now().Unix() + 2})
			return outcome() == accessGranted
		})
		testwait.Until(t, "it has ended", func() bool {
			time.Sleep(100 * time.Millisecond) // each attempt costs a TLS handshake
			return outcome() == accessUnauthenticated
		})
	})
}

func TestOIDCSessionRefresh(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		p := startProvider(t)
		f := startGroupFixture(t, append(p.settings(), "audit.file=audit.log")...)
		const lifetime = 10 * time.Second
		begin := func(user string, access any) testCredential {
			return p.session(f, claims{"sub": user, "exp": time.Now().Add(lifetime).Unix(), accessClaims: access})
		}
		opaque := begin("opaque", nil)
		demoted := begin("demoted", claims{"sub": "demoted"})
		renamed := begin("renamed", claims{"sub": "renamed"})
		diverged := begin("diverged", claims{"sub": "diverged"})
		removed := begin("removed", nil)
		topic := f.byPath("/v1/topics/payroll")
		all := []testCredential{opaque, demoted, renamed, diverged, removed}
		for _, c := range all {
			f.expectAt("new", c, accessGranted, topic)
		}

		p.down.Store(true)
		time.Sleep(lifetime)
		for _, c := range all {
			f.expectAt("expired during an outage", c, accessUnavailable, topic)
		}
		p.grants.Store("opaque", claims{"sub": "opaque", withoutIDToken: true})
		p.grants.Store("demoted", claims{"sub": "demoted", withoutIDToken: true, accessClaims: claims{"sub": "demoted", "realm": nil}})
		p.grants.Store("renamed", claims{"sub": "renamed", withoutIDToken: true, accessClaims: claims{"sub": "other"}})
		p.grants.Store("diverged", claims{"sub": "diverged", accessClaims: claims{"sub": "diverged", "realm": nil}})
		p.down.Store(false)
		time.Sleep(2 * time.Second)
		f.expectAt("refreshed without an ID token", opaque, accessGranted, topic)
		f.expectAt("without its group in the access token", demoted, accessDenied, topic)
		for _, c := range []testCredential{renamed, diverged, removed} {
			f.expectAt("whose refresh has failed", c, accessUnauthenticated, topic, topic)
		}

		for _, path := range []string{"/topics", "/v1/topics", "/metrics"} {
			for mode, want := range map[string]string{"cors": "Bearer", "navigate": "Basic"} {
				request, err := http.NewRequest(http.MethodGet, f.adminURL()+path, nil)
				failOn(t, err)
				request.Header.Set("Sec-Fetch-Mode", mode)
				response, err := f.https(t, removed, false).Do(request)
				failOn(t, err)
				response.Body.Close()
				if got := response.Header.Get("WWW-Authenticate"); !strings.HasPrefix(got, want) {
					t.Errorf("%s, mode %s: the challenge is %q, want %s", path, mode, got, want)
				}
			}
		}
		for _, c := range []testCredential{removed, opaque, {}} {
			_, body := sendHTTP(t, f.https(t, c, false), http.MethodGet, f.adminURL()+"/login", "")
			page, err := io.ReadAll(body)
			failOn(t, err)
			if got, want := strings.Contains(string(page), "Your session has ended"), slices.Equal(c.cookies, removed.cookies); got != want {
				t.Errorf("the login page reports an ended session: %v, want %v", got, want)
			}
		}

		f.node.Audit.Close()
		log, err := f.disk.ReadFile("audit.log")
		failOn(t, err)
		for _, reason := range []string{"claim sub has changed", "claim realm.groups differs", "session refresh failed: the provider responded with status 400"} {
			if strings.Count(string(log), reason) != 1 {
				t.Errorf("want %q once in the audit log:\n%s", reason, log)
			}
		}
	})
}

func TestAuthenticationMatrixRequiredClaim(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		p := startProvider(t)
		f := startGroupFixture(t, append(p.settings(), "sasl.oauthbearer.required.claim=hd=example.com,roles=producer")...)
		f.expect("of the domain", p.bearer(claims{"hd": "example.com"}), accessGranted)
		f.expect("with the role", p.bearer(claims{"roles": []string{"other", "producer"}}), accessGranted)
		f.expect("of another domain", p.bearer(claims{"hd": "example.org"}), accessUnauthenticated)
		f.expect("of the JWKS URL, without the claims", f.trusted.token("alice", time.Now().Add(time.Hour)), accessUnauthenticated)
		f.expect("of a session in the domain", p.session(f, claims{"hd": "example.com"}), accessGranted)
		f.expect("of a session without the claims", p.session(f, nil), accessUnauthenticated)
	})
}

func TestHTTPAcceptsTheScopeAndAudienceOfAnyClientListener(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		p := startProvider(t)
		f := startGroupFixture(t, append(p.settings(), "sasl.oauthbearer.required.scope=streambus", "listener.name.gateway.sasl.oauthbearer.required.scope=",
			"listener.name.gateway.sasl.oauthbearer.expected.audience=console", "listener.name.rest.sasl.oauthbearer.required.scope=streambus")...)
		application := p.bearer(claims{"aud": "console", "scope": nil})
		f.expectAt("of an application", application, accessGranted, f.byKafka("GATEWAY"), f.byAPI, f.bySchemaRegistry)
		f.expectAt("of an application", application, accessUnauthenticated, f.byKafka("CLIENT"), f.byRESTProxy)
		f.expect("with one listener's audience and the other's scope", p.bearer(claims{"scope": nil}), accessUnauthenticated)
		for marker, value := range (claims{"nonce": "n", "at_hash": "h", "typ": "ID", "token_use": "id"}) {
			f.expect("that is an ID token by "+marker, p.bearer(claims{"aud": "console", "scope": nil, marker: value}), accessUnauthenticated)
		}
		f.expectAt("with a nonce and a scope", p.bearer(claims{"aud": "console", "nonce": "n"}), accessGranted, f.byKafka("GATEWAY"), f.byAPI)
	})
}

func TestPairwiseSubjectIsRejectedAtTheConsole(t *testing.T) {
	t.Parallel()
	for setting, want := range map[string]accessOutcome{
		"sasl.oauthbearer.sub.claim.name=sub":        accessUnauthenticated,
		"sasl.oauthbearer.sub.claim.name=oid":        accessGranted,
		"sasl.oauthbearer.expected.audience=console": accessGranted,
	} {
		bubble.Run(t, setting, func(t *testing.T) {
			p := startProvider(t)
			p.pairwise.Store(true)
			f := startGroupFixture(t, append(p.settings(), setting)...)
			f.expectAt("of a session", p.session(f, claims{"oid": "1"}), want, f.byPath("/v1/topics/payroll"))
		})
	}
}
