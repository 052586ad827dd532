package rest

import (
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/config/icebergconfig"
	"github.com/streambus/streambus/internal/system/env"
)

func TestOAuthTokenIsCachedAndRenewed(t *testing.T) {
	var issued atomic.Int64
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/v1/oauth/tokens" && r.PostFormValue("client_secret") == "s:3" && r.PostFormValue("scope") == "all":
			fmt.Fprintf(w, `{"access_token":"t%d","expires_in":60}`, issued.Add(1))
		case r.Header.Get("Authorization") != fmt.Sprint("Bearer t", issued.Load()):
			w.WriteHeader(http.StatusUnauthorized)
		case r.RequestURI == "/v1/config?warehouse=a%26b":
			fmt.Fprint(w, `{"defaults":{"prefix":"main%7Cw/x"},"overrides":{"namespace-separator":"%2E"}}`)
		case r.RequestURI == "/v1/main%7Cw/x/namespaces/a%2Eb%20c/tables/orders":
			fmt.Fprint(w, `{"metadata":{}}`)
		}
	}))
	defer server.Close()
	ca := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	clock := env.NewFakeClock(time.Unix(0, 0))
	e := env.System()
	e.Clock = clock
	c, err := New(e, Config{URL: server.URL + "/", Warehouse: "a&b", Namespace: "a.b c", Credential: "id:s:3", Scope: "all", CAFile: ca})
	if err != nil {
		t.Fatal(err)
	}
	load := func(want int64) {
		t.Helper()
		if _, err := c.Load(t.Context(), icebergconfig.Name{Namespace: "a.b c", Table: "orders"}); err != nil || issued.Load() != want {
			t.Fatalf("%d tokens, want %d; error %v", issued.Load(), want, err)
		}
	}
	load(1)
	load(1)
	clock.Advance(time.Minute)
	load(2)
	issued.Add(1) // revokes the token
	load(4)
}

func TestFailuresAreReportedWithoutSecrets(t *testing.T) {
	const secret = "made-up-secret"
	for want, handler := range map[string]http.HandlerFunc{
		"HTTP 404": http.NotFound,
		"HTTP 307": func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, "/other", http.StatusTemporaryRedirect)
		},
		"exceeds": func(w http.ResponseWriter, _ *http.Request) { w.Write(make([]byte, maxResponseBytes+1)) },
		"[redacted]": func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost {
				http.Error(w, `{"error":"`+r.PostFormValue("client_secret")+`"}`, http.StatusBadRequest)
			} else {
				http.Error(w, `{"error":{"message":"`+r.Header.Get("Authorization")+`"}}`, http.StatusForbidden)
			}
		},
	} {
		server := httptest.NewServer(handler)
		defer server.Close()
		for _, config := range []Config{{URL: server.URL, Namespace: "n", Token: secret}, {URL: server.URL, Namespace: "n", Credential: "id:" + secret}} {
			c, err := New(env.System(), config)
			if err != nil {
				t.Fatal(err)
			}
			_, err = c.Load(t.Context(), icebergconfig.Name{Namespace: "a.b c", Table: "orders"})
			if text := fmt.Sprint(err); !strings.Contains(text, want) || strings.Contains(text, secret) || errors.Is(err, NotFound) {
				t.Errorf("got %v, want %s", err, want)
			}
		}
	}
}

func TestInvalidConfigIsRejected(t *testing.T) {
	const address = "http://127.0.0.1"
	for _, config := range []Config{
		{URL: "http://user:made-up@127.0.0.1", Namespace: "n"},
		{URL: address, Namespace: "a..b"},
		{URL: address, Namespace: "n", Credential: "made-up"},
		{URL: address, Namespace: "n", Credential: "id:made-up", Token: "made-up"},
		{URL: address, Namespace: "n", SigV4: SigV4{Service: "glue", Credential: "id:made-up"}},
		{URL: address, Namespace: "n", SigV4: SigV4{Region: "r", Credential: "id:made-up"}},
		{URL: address, Namespace: "n", SigV4: SigV4{"glue", "r", "made-up"}},
		{URL: address, Namespace: "n", SigV4: SigV4{"glue", "r", "id:made-up"}, Token: "made-up"},
		{URL: address, Namespace: "n", TokenURL: address},
		{URL: address, Namespace: "n", CAFile: filepath.Join(t.TempDir(), "missing")},
	} {
		if _, err := New(env.System(), config); err == nil || strings.Contains(err.Error(), "made-up") {
			t.Errorf("%+v: got %v", config, err)
		}
	}
}
