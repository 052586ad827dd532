package cli

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/streambus/streambus/admin/operations"
)

// startIssuer serves discovery, and passes the other requests to respond.
func startIssuer(t *testing.T, respond func(*http.Request) (status int, body map[string]any)) OIDC {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		base := "http://" + r.Host
		status, body := http.StatusOK, map[string]any{"issuer": base, "token_endpoint": base + "/token", "device_authorization_endpoint": base + "/device"}
		if r.Method == http.MethodPost && r.ParseForm() == nil {
			status, body = respond(r)
		}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		_ = json.NewEncoder(w).Encode(body)
	}))
	t.Cleanup(server.Close)
	return OIDC{Issuer: server.URL, ClientID: "cli"}
}

func TestDeviceFlowSendsPKCEAndTheAudience(t *testing.T) {
	t.Parallel()
	var device atomic.Pointer[url.Values]
	login := startIssuer(t, func(r *http.Request) (int, map[string]any) {
		if r.URL.Path == "/device" {
			device.Store(&r.Form)
			return http.StatusOK, map[string]any{"device_code": "d", "interval": 1}
		}
		sum := sha256.Sum256([]byte(r.Form.Get("code_verifier")))
		if d := device.Load(); d.Get("code_challenge_method") != "S256" || d.Get("code_challenge") != base64.RawURLEncoding.EncodeToString(sum[:]) {
			return http.StatusBadRequest, map[string]any{"error": "invalid_grant"}
		}
		return http.StatusOK, map[string]any{"access_token": "for-" + device.Load().Get("audience")}
	})
	login.Audience = "streambus"
	if login, err := login.LogIn(t.Context(), func(string, string) {}); err != nil || login.AccessToken != "for-streambus" {
		t.Errorf("token %q: %v", login.AccessToken, err)
	}
}

func TestOnlyARejectedRefreshEndsTheLogin(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		status int
		code   string
		ends   bool
	}{{400, "invalid_grant", true}, {403, "invalid_grant", true}, {401, "", true}, {503, "", false}, {429, "slow_down", false}, {404, "", false}} {
		login := startIssuer(t, func(r *http.Request) (int, map[string]any) {
			return c.status, map[string]any{"error": c.code, "error_description": "no session for " + r.Form.Get("refresh_token")}
		})
		login.RefreshToken = "refresh-secret"
		_, err := login.refresh(t.Context())
		_, ended := errors.AsType[operations.LoginEndedError](err)
		if err == nil || ended != c.ends || ended != strings.Contains(err.Error(), "no session") || strings.Contains(err.Error(), login.RefreshToken) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestValidTokenServesWhileTheProviderIsUnavailable(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		<-r.Context().Done()
	}))
	defer server.Close()
	login := OIDC{
		Issuer: server.URL, AccessToken: "valid", RefreshToken: "refresh", Expires: time.Now().Add(time.Hour),
		file: filepath.Join(t.TempDir(), "profiles.yaml"), profile: "prod",
	}
	if err := UpdateProfiles(login.file, func(p *Profiles) error {
		p.Profiles = map[string]Profile{login.profile: {SASL: operations.SASL{OIDC: login}}}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if auth, err := login.Auth(t.Context()); err != nil || auth.Token != "valid" {
			t.Fatalf("token %q: %v", auth.Token, err)
		}
	}
	if requests.Load() > 1 {
		t.Errorf("%d connections waited for the provider, want only the first", requests.Load())
	}
}
