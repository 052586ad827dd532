package debug

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/streambus/streambus/admin/operations"
)

func TestBundleRequestUsesClusterCredentials(t *testing.T) {
	got := ""
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		got = r.Header.Get("Authorization")
		_, _ = io.WriteString(w, "{}")
	}))
	t.Cleanup(server.Close)
	file := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(file, []byte("hush\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for want, login := range map[string]operations.SASL{
		"":                   {},
		"Basic bWU6aHVzaA==": {User: "me", PasswordFile: file},
		"Bearer hush":        {Mechanism: "oauthbearer", PasswordFile: file},
	} {
		got = "nothing"
		if _, err := Bundle(t.Context(), operations.Target{Timeout: 10 * time.Second, SASL: login}, BundleOptions{URL: server.URL}, io.Discard); err != nil || got != want {
			t.Errorf("got %q, want %q, %v", got, want, err)
		}
	}
}
