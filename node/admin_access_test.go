package node

import (
	"strings"
	"testing"
)

func TestConsoleURL(t *testing.T) {
	for _, c := range []struct{ configured, bound, want string }{
		{"127.0.0.1:0", "127.0.0.1:81", "http://127.0.0.1:81"},
		{":81", "[::]:81", "http://localhost:81"},
		{"[::1]:81", "[::1]:81", "http://[::1]:81"},
		{"localhost:81", "127.0.0.1:81", "https://localhost:81"},
	} {
		access := httpAccess{settings: &settings{admin: c.configured}}
		if got := access.browserURL(c.bound, strings.HasPrefix(c.want, "https")); got != c.want {
			t.Errorf("%s: got %s, want %s", c.configured, got, c.want)
		}
	}
}
