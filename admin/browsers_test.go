package admin

import (
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/streambus/streambus/admin/rpc"
)

const (
	chromium   = "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0 Safari/537.36"
	firefox    = "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0"
	powerShell = "Mozilla/5.0 (Windows NT 10.0; Microsoft Windows 10.0.19045; en-US) PowerShell/7.4.0"
)

// guardedServer has no users, so a request that passes the guard ends with 401.
func guardedServer(t *testing.T) *Server {
	s := New(Options{
		Logger: slog.New(slog.DiscardHandler), API: rpc.New(rpc.Options{}), RESTProxy: true,
		Metrics:    http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "up 1\n") }),
		Login:      func(*http.Request) (rpc.User, error) { return rpc.User{}, ErrNoLogin },
		MayProfile: func(*http.Request) error { return ErrNoLogin },
		KnownHost:  func(name string) bool { return name == "node.example" },
		Refused:    func(string) {},
	})
	t.Cleanup(s.EndCalls)
	return s
}

func get(t *testing.T, h *http.Server, address string, header http.Header) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	conn, peer := net.Pipe()
	defer peer.Close()
	defer conn.Close()
	r := httptest.NewRequestWithContext(h.ConnContext(t.Context(), conn), http.MethodGet, address, nil)
	r.Header = header
	h.Handler.ServeHTTP(w, r)
	return w
}

func TestOtherOriginsCannotChangeStateWithGET(t *testing.T) {
	s := guardedServer(t)
	senders := []struct {
		header  http.Header
		foreign bool
	}{
		{http.Header{"Sec-Fetch-Site": {"cross-site"}}, true},
		{http.Header{"Sec-Fetch-Site": {"same-site"}}, true},
		{http.Header{"Origin": {"http://other.example"}}, true},
		{http.Header{"User-Agent": {chromium}, "Referer": {"http://other.example/"}}, true},
		{http.Header{"User-Agent": {chromium}, "Referer": {"http://node.example:81/"}}, true},
		{http.Header{"User-Agent": {firefox}}, true},
		{http.Header{"User-Agent": {firefox}, "Referer": {"http://node.example/app"}}, false},
		{http.Header{"User-Agent": {chromium}, "Sec-Fetch-Site": {"same-origin"}}, false},
		{http.Header{"User-Agent": {chromium}, "Sec-Fetch-Site": {"none"}}, false},
		{http.Header{"User-Agent": {powerShell}}, false},
		{http.Header{"User-Agent": {"node"}, "Sec-Fetch-Mode": {"cors"}}, false},
		{http.Header{}, false},
	}
	for _, route := range []struct {
		server  *http.Server
		path    string
		changes bool
	}{
		{s.proxyHTTP, "/consumers/g/instances/i/records", true},
		{s.proxyHTTP, "//consumers/g/instances/i/records/", true},
		{s.proxyHTTP, "/%63onsumers/g/instances/i/records", true},
		{s.proxyHTTP, "/consumers/g/instances/i/subscription", true},
		{s.proxyHTTP, "/topics", false},
		{s.http, "/v1/bundle", true},
		{s.http, "/streambus.v1.BundleService/CollectBundle?encoding=json&message={}", true},
		{s.http, "/v1/topics", false},
		{s.http, "/debug/pprof/profile", true},
		{s.http, "/debug/pprof/trace", true},
		{s.http, "/debug/pprof/mutex?seconds=1", true},
		{s.http, "/debug/pprof/heap?gc=1", true},
		{s.http, "/debug/pprof/goroutineleak", true},
		{s.http, "/debug/pprof/goroutine?debug=1", false},
	} {
		for _, sender := range senders {
			want := http.StatusUnauthorized
			if route.changes && sender.foreign {
				want = http.StatusForbidden
			}
			if w := get(t, route.server, "http://node.example"+route.path, sender.header); w.Code != want {
				t.Errorf("%s with %v: status %d, want %d: %s", route.path, sender.header, w.Code, want, w.Body)
			}
		}
	}
}

func TestOnlyScrapersMayUseAnyHostName(t *testing.T) {
	s := guardedServer(t)
	for path, admitted := range map[string]int{"/metrics": http.StatusOK, "/debug/pprof/heap": http.StatusUnauthorized} {
		for _, host := range []string{"node.example", "localhost:8080", "rebound.example"} {
			for _, agent := range []string{"Prometheus/3.5.0", "", chromium, firefox} {
				want := admitted
				if host == "rebound.example" && strings.HasPrefix(agent, "Mozilla") {
					want = http.StatusForbidden
				}
				if w := get(t, s.http, "http://"+host+path, http.Header{"User-Agent": {agent}}); w.Code != want {
					t.Errorf("%s%s from %q: status %d, want %d", host, path, agent, w.Code, want)
				}
			}
		}
	}
}
