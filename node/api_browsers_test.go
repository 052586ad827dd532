package node

import (
	"net/http"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/testing/bubble"
)

func TestOnlyAllowedOriginsCanCallTheAPI(t *testing.T) {
	t.Parallel()
	const app = "https://app.example"
	for _, allowed := range []string{"", app} {
		bubble.Test(t, func(t *testing.T) {
			_, u := startAPI(t, "admin.allowed.origins="+allowed)
			for _, origin := range []string{app, app + ".other.example", "http://app.example", "null"} {
				u.header = http.Header{"Origin": {origin}, "Sec-Fetch-Site": {"cross-site"}}
				for _, request := range []string{"OPTIONS /v1/topics", "POST /v1/topics", "POST /topics"} {
					resp := u.open(request, strings.NewReader(`{"topic":"a"}`))
					resp.Body.Close()
					want := origin == allowed && strings.Contains(request, "/v1/") // never the console
					if got := resp.Header.Get("Access-Control-Allow-Origin"); (got != "") != want || (resp.StatusCode < 300) != want {
						t.Errorf("%s from %s with %q allowed: status %d for the origin %q", request, origin, allowed, resp.StatusCode, got)
					}
				}
			}
		})
	}
}
