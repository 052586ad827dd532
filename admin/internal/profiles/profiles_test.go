package profiles

import (
	"fmt"
	"net/http/httptest"
	"reflect"
	"runtime/pprof"
	"strings"
	"testing"

	"github.com/google/pprof/profile"

	"github.com/streambus/streambus/internal/testing/testwait"
)

func get(path string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	Serve(w, httptest.NewRequest("GET", Prefix+path, nil))
	return w
}

func TestRoutes(t *testing.T) {
	for _, c := range []struct {
		path   string
		status int
		body   string
	}{
		{"", 200, "goroutine?debug=1"},
		{"heap?gc=1&debug=1", 200, "HeapAlloc"},
		{"goroutine?debug=2", 200, "TestRoutes"},
		{"profile?seconds=0.01", 200, "\x1f\x8b"},
		{"trace?seconds=0.01", 200, " trace\x00"},
		{fmt.Sprintf("symbol?x+%#x", reflect.ValueOf(Serve).Pointer()), 200, "profiles.Serve"},
		{"cmdline", 404, "unknown profile"}, // it could show passwords
		{"heap?seconds=1m", 400, "positive number"},
		{"heap?seconds=1&debug=1", 400, "combined"},
	} {
		if w := get(c.path); w.Code != c.status || !strings.Contains(w.Body.String(), c.body) {
			t.Errorf("%s: got %d %.80q, want %d with %q", c.path, w.Code, w.Body, c.status, c.body)
		}
	}
}

var custom = pprof.NewProfile("custom")

func TestDeltaOmitsEarlierSamples(t *testing.T) {
	custom.Add(t, 0)
	defer custom.Remove(t)
	for path, want := range map[string]int{"custom": 1, "custom?seconds=0.01": 0} {
		if p, err := profile.Parse(get(path).Body); err != nil || len(p.Sample) != want {
			t.Errorf("%s: got %v, %v, want %d samples", path, p, err, want)
		}
	}
}

func TestLeakedGoroutinesAreListed(t *testing.T) {
	go func() { <-make(chan struct{}) }()
	testwait.Until(t, "the leak", func() bool { return strings.Contains(get("goroutineleak?debug=1").Body.String(), t.Name()) })
}
