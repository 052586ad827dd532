package admin

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestReadinessAcceptsSpellingsOfCaughtUp(t *testing.T) {
	mux := http.NewServeMux()
	addProbes(mux, &Options{Ready: func() error { return nil }, CaughtUp: func() error { return errors.New("behind") }})
	for query, want := range map[string]int{
		"": 200, "t=1": 200, "caught-up": 503, "caughtUp=true": 503, "caught_up": 503,
		"cought-up": 400, "caugt-up": 400, "caught": 400, "caught-pu=true": 400, "catchUp": 400, "caught%20up": 400,
	} {
		w := httptest.NewRecorder()
		if mux.ServeHTTP(w, httptest.NewRequest("GET", "/readyz?"+query, nil)); w.Code != want {
			t.Errorf("%q: status %d, want %d", query, w.Code, want)
		}
	}
}
