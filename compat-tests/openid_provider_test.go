package compat

import (
	"cmp"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"
)

type tokenClaims = map[string]any

// openIDProvider confirms every login at once, for the user that the test has set. Like Keycloak with a strict client, it requires
// PKCE. Like Auth0, it gives a device an opaque token unless it requests an audience.
type openIDProvider struct {
	*httptest.Server

	mu         sync.Mutex
	key        ed25519.PrivateKey
	keyID      string
	id, access tokenClaims
	grants     map[string]url.Values // the authorization request, by code
	// refreshStatus is that of the response to a refresh; 0 grants it.
	refreshStatus   int
	failedRefreshes int
}

var base64URL = base64.RawURLEncoding.EncodeToString

func startOpenIDProvider(t *testing.T) *openIDProvider {
	p := &openIDProvider{grants: map[string]url.Values{}}
	p.replaceKey()
	p.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p.mu.Lock()
		defer p.mu.Unlock()
		r.ParseForm()
		if r.URL.Path == "/authorize" {
			http.Redirect(w, r, r.Form.Get("redirect_uri")+"?"+url.Values{"code": {p.grant(r.Form)}, "state": r.Form["state"]}.Encode(), http.StatusFound)
			return
		}
		status, response := p.respond(r)
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		json.NewEncoder(w).Encode(response)
	}))
	t.Cleanup(p.Close)
	return p
}

func (p *openIDProvider) locked(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
}

func (p *openIDProvider) replaceKey() {
	p.locked(func() {
		_, p.key, _ = ed25519.GenerateKey(nil)
		p.keyID = rand.Text()
	})
}

// setUser sets the claims of the next login's ID token and access token.
func (p *openIDProvider) setUser(id, access tokenClaims) {
	p.locked(func() {
		p.id = id
		p.access = access
		p.refreshStatus = 0
	})
}

func (p *openIDProvider) grant(request url.Values) (code string) {
	code = rand.Text()
	p.grants[code] = request
	return code
}

func (p *openIDProvider) respond(r *http.Request) (status int, response tokenClaims) {
	base := "http://" + r.Host
	switch r.URL.Path {
	case "/keys":
		return http.StatusOK, tokenClaims{"keys": []tokenClaims{{"kty": "OKP", "crv": "Ed25519", "kid": p.keyID, "x": base64URL(p.key.Public().(ed25519.PublicKey))}}}
	case "/device":
		if r.Form.Get("client_id") != "cli" {
			return http.StatusBadRequest, tokenClaims{"error": "invalid_request", "error_description": "Client is disabled"}
		}
		return http.StatusOK, tokenClaims{"device_code": p.grant(r.Form), "user_code": "CODE", "verification_uri": base, "expires_in": 600, "interval": 1}
	case "/token":
		return p.issue(base, r.Form)
	}
	return http.StatusOK, tokenClaims{
		"issuer": base, "jwks_uri": base + "/keys", "authorization_endpoint": base + "/authorize", "token_endpoint": base + "/token",
		"device_authorization_endpoint": base + "/device",
	}
}

func (p *openIDProvider) issue(issuer string, form url.Values) (status int, response tokenClaims) {
	code := cmp.Or(form.Get("code"), form.Get("device_code"), form.Get("refresh_token"))
	request := p.grants[code]
	challenge := sha256.Sum256([]byte(form.Get("code_verifier")))
	switch refresh := form.Has("refresh_token"); {
	case refresh && p.refreshStatus != 0:
		p.failedRefreshes++
		return p.refreshStatus, tokenClaims{"error": map[bool]string{true: "invalid_grant"}[p.refreshStatus < 500]}
	case !refresh && (request.Get("code_challenge_method") != "S256" || request.Get("code_challenge") != base64URL(challenge[:])):
		return http.StatusBadRequest, tokenClaims{"error": "invalid_grant", "error_description": "PKCE verification failed"}
	}
	response = tokenClaims{
		"token_type": "Bearer", "refresh_token": code, "expires_in": cmp.Or(p.access["lifetime"], 3600), "access_token": "opaque",
		"id_token": p.sign(issuer, tokenClaims{"aud": request.Get("client_id"), "nonce": request.Get("nonce")}, p.id),
	}
	if request.Has("redirect_uri") || request.Has("audience") {
		response["access_token"] = p.sign(issuer, tokenClaims{"aud": cmp.Or(request.Get("audience"), "streambus")}, p.access)
	}
	return http.StatusOK, response
}

// sign makes a token that lasts an hour, or the seconds in the claim lifetime.
func (p *openIDProvider) sign(issuer string, claims, more tokenClaims) string {
	claims["iss"] = issuer
	claims["iat"] = time.Now().Unix()
	claims["exp"] = time.Now().Unix() + int64(cmp.Or(more["lifetime"], 3600).(int))
	maps.Copy(claims, more)
	payload, _ := json.Marshal(claims)
	text := base64URL([]byte(`{"alg":"EdDSA","kid":"`+p.keyID+`"}`)) + "." + base64URL(payload)
	return text + "." + base64URL(ed25519.Sign(p.key, []byte(text)))
}

func (p *openIDProvider) accessToken(claims tokenClaims) (token string) {
	p.locked(func() { token = p.sign(p.URL, tokenClaims{"aud": "streambus"}, claims) })
	return token
}

// newWebSession returns a client with cookies.
func newWebSession() *http.Client {
	jar, _ := cookiejar.New(nil)
	return &http.Client{Jar: jar, Timeout: waitTimeout}
}

type bearerTransport string

func (token bearerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+string(token))
	return http.DefaultTransport.RoundTrip(r)
}

func bearerClient(token string) *http.Client {
	return &http.Client{Transport: bearerTransport(token), Timeout: waitTimeout}
}

func httpCall(t *testing.T, client *http.Client, method, address, body string) (status int, text string) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, address, strings.NewReader(body))
	noError(t, err)
	if body != "" {
		request.Header.Set("Content-Type", "application/json")
	}
	response, err := client.Do(request)
	noError(t, err)
	defer response.Body.Close()
	page, err := io.ReadAll(response.Body)
	noError(t, err)
	return response.StatusCode, string(page)
}

// runWithProfiles returns the output of a command, whether it fails or not.
func runWithProfiles(file, words string) string {
	out, _ := withProfiles(file, words).CombinedOutput()
	return strings.TrimSpace(string(out))
}
