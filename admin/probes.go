package admin

import (
	"errors"
	"io"
	"net/http"
	"regexp"
	"strings"

	"github.com/streambus/streambus/kafkaproto"
)

// addProbes adds the unauthenticated endpoints for load balancers and orchestrators.
func addProbes(mux *http.ServeMux, o *Options) {
	mux.HandleFunc("GET /healthz", probe(func(*http.Request) error { return o.Alive() }))
	mux.HandleFunc("GET /readyz", probe(func(r *http.Request) error {
		caughtUp, err := wantsCaughtUp(r)
		if err != nil {
			return err
		}
		if err := o.Ready(); err != nil || o.CaughtUp == nil || !caughtUp {
			return err
		}
		return o.CaughtUp()
	}))
	if o.CheckRestart != nil {
		mux.HandleFunc("GET /restartz", withWorkSlot(probe(func(r *http.Request) error { return o.CheckRestart(r.Context(), r.URL.Query()["ignore"]) })))
	}
}

// resemblesCaughtUp matches misspellings of the parameter, in lower case.
var resemblesCaughtUp = regexp.MustCompile(`augh|ught|catch|^c.*up$`)

// wantsCaughtUp accepts the usual spellings of the parameter, and rejects a misspelling, which would silently weaken the probe. Unrelated
// parameters are ignored: load balancers that add a cache buster would otherwise take every node out of service.
func wantsCaughtUp(r *http.Request) (wanted bool, err error) {
	for name := range r.URL.Query() {
		switch lower := strings.ToLower(name); {
		case lower == "caught-up", lower == "caught_up", lower == "caughtup":
			wanted = true
		case resemblesCaughtUp.MatchString(lower):
			return false, kafkaproto.ErrInvalidRequest.With("unknown parameter %q: use /readyz?caught-up", name)
		}
	}
	return wanted, nil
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
