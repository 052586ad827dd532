package admin

import (
	"errors"
	"io"
	"net/http"
	"strings"

	"github.com/streambus/streambus/kafkaproto"
)

// addProbes adds the unauthenticated endpoints for load balancers and orchestrators.
func addProbes(mux *http.ServeMux, o *Options) {
	mux.HandleFunc("GET /healthz", probe(func(*http.Request) error { return o.Alive() }))
	mux.HandleFunc("GET /readyz", probe(func(r *http.Request) error {
		if err := o.Ready(); err != nil || o.CaughtUp == nil || !wantsCaughtUp(r) {
			return err
		}
		return o.CaughtUp()
	}))
	if o.CheckRestart != nil {
		mux.HandleFunc("GET /restartz", probe(func(r *http.Request) error { return o.CheckRestart(r.Context(), r.URL.Query()["ignore"]) }))
	}
}

// wantsCaughtUp accepts the usual spellings of the parameter. Unknown parameters are ignored, so another spelling would silently weaken the probe.
func wantsCaughtUp(r *http.Request) bool {
	for name := range r.URL.Query() {
		switch strings.ToLower(name) {
		case "caught-up", "caught_up", "caughtup":
			return true
		}
	}
	return false
}

// probe responds with ok, or with the error of the check.
func probe(check func(*http.Request) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch err := check(r); {
		case errors.Is(err, kafkaproto.ErrInvalidRequest):
			http.Error(w, err.Error(), http.StatusBadRequest)
		case err != nil:
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		default:
			w.Header().Set("Content-Type", "text/plain; charset=utf-8")
			_, _ = io.WriteString(w, "ok\n")
		}
	}
}
