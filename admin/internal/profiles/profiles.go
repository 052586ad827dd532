// Package profiles serves the runtime's profiles under /debug/pprof/, with the routes and parameters that `go tool pprof` expects.
// It replaces net/http/pprof, whose import registers the same routes, without authentication, on the default mux of every program that
// embeds StreamBus. The caller authenticates requests.
package profiles

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"html"
	"io"
	"net/http"
	"runtime"
	"runtime/pprof"
	"runtime/trace"
	"strconv"
	"strings"
	"time"

	"github.com/google/pprof/profile"

	"github.com/streambus/streambus/internal/system/env"
)

// Prefix is the path under which Serve expects requests.
const Prefix = "/debug/pprof/"

const plainText = "text/plain; charset=utf-8"

// ChangesState reports whether a request starts a profiler or a garbage collection.
func ChangesState(r *http.Request) bool {
	name := strings.TrimPrefix(r.URL.Path, Prefix)
	query := r.URL.Query()
	return name == "profile" || name == "trace" || name == "goroutineleak" || query.Has("seconds") || query.Has("gc")
}

// Serve handles a GET request for a path under Prefix.
func Serve(w http.ResponseWriter, r *http.Request) {
	seconds := cmp.Or(r.FormValue("seconds"), "0")
	duration, err := time.ParseDuration(seconds + "s")
	if err != nil || duration < 0 || strings.Trim(seconds, "0123456789.") != "" {
		http.Error(w, "seconds must be a positive number", http.StatusBadRequest)
		return
	}
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Content-Type", "application/octet-stream")
	switch name := strings.TrimPrefix(r.URL.Path, Prefix); name {
	case "":
		serveIndex(w)
	case "symbol":
		serveSymbols(w, r.URL.RawQuery)
	case "profile":
		if err = pprof.StartCPUProfile(w); err == nil {
			env.Sleep(r.Context(), env.System().Clock, cmp.Or(duration, 30*time.Second))
			pprof.StopCPUProfile()
		}
	case "trace":
		if err = trace.Start(w); err == nil {
			env.Sleep(r.Context(), env.System().Clock, cmp.Or(duration, time.Second))
			trace.Stop()
		}
	default:
		err = serveNamed(w, r, name, duration)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}

func serveIndex(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	fmt.Fprintln(w, `<!doctype html><title>Profiles</title><ul><li><a href="profile">profile</a> (CPU)<li><a href="trace">trace</a>`)
	for _, p := range pprof.Profiles() {
		fmt.Fprintf(w, "<li><a href=\"./%[1]s?debug=1\">%[1]s</a> (%[2]d)\n", html.EscapeString(p.Name()), p.Count())
	}
	fmt.Fprintln(w, "</ul>")
}

// serveSymbols names the functions at program counters that are separated by plus signs.
func serveSymbols(w http.ResponseWriter, counters string) {
	w.Header().Set("Content-Type", plainText)
	fmt.Fprintln(w, "num_symbols: 1") // pprof only checks that this is not 0
	for counter := range strings.SplitSeq(counters, "+") {
		pc, err := strconv.ParseUint(counter, 0, 64)
		if f := runtime.FuncForPC(uintptr(pc)); err == nil && f != nil {
			fmt.Fprintf(w, "%#x %s\n", pc, f.Name())
		}
	}
}

func serveNamed(w http.ResponseWriter, r *http.Request, name string, duration time.Duration) error {
	p := pprof.Lookup(name)
	debug, _ := strconv.Atoi(r.FormValue("debug")) // anything else selects the binary format
	switch {
	case p == nil:
		http.Error(w, "unknown profile", http.StatusNotFound)
		return nil
	case duration > 0 && debug != 0:
		http.Error(w, "seconds and debug can't be combined", http.StatusBadRequest)
		return nil
	case duration > 0:
		if s := samplers[name]; s != nil {
			s.acquire()
			defer s.release()
		}
		return writeDelta(r.Context(), w, p, duration)
	case debug != 0:
		w.Header().Set("Content-Type", plainText)
	}
	if gc, _ := strconv.Atoi(r.FormValue("gc")); gc > 0 && name == "heap" {
		runtime.GC()
	}
	return p.WriteTo(w, debug)
}

// writeDelta writes the change of a profile over a period.
func writeDelta(ctx context.Context, w io.Writer, p *pprof.Profile, duration time.Duration) error {
	before, err := snapshot(p)
	if err != nil {
		return err
	}
	env.Sleep(ctx, env.System().Clock, duration)
	after, err := snapshot(p)
	if err != nil {
		return err
	}
	before.Scale(-1)
	delta, err := profile.Merge([]*profile.Profile{before, after})
	if err != nil {
		return err
	}
	delta.DurationNanos = after.TimeNanos - before.TimeNanos
	return delta.Write(w)
}

func snapshot(p *pprof.Profile) (*profile.Profile, error) {
	var data bytes.Buffer
	if err := p.WriteTo(&data, 0); err != nil {
		return nil, err
	}
	return profile.Parse(&data)
}
