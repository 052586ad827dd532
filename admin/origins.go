package admin

import (
	"net/http"
	"slices"
)

// exposedHeaders are the response headers that a page of another origin may read.
const exposedHeaders = "Grpc-Status, Grpc-Message, Grpc-Status-Details-Bin, Retry-After, Warning, WWW-Authenticate"

// allowOrigins lets the pages of some origins call the handler behind a guard (CORS). A preflight request has no credentials, so it is
// answered before the guard.
func allowOrigins(origins []string, g *guard) http.Handler {
	if len(origins) == 0 {
		return g
	}
	for _, origin := range origins {
		_ = g.origins.AddTrustedOrigin(origin) // package config has rejected malformed ones
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		header := w.Header()
		header.Add("Vary", "Origin")
		origin := r.Header.Get("Origin")
		if !slices.Contains(origins, origin) {
			g.ServeHTTP(w, r)
			return
		}
		header.Set("Access-Control-Allow-Origin", origin)
		header.Set("Access-Control-Allow-Credentials", "true") // an EventSource cannot send an Authorization header of its own
		if r.Method != http.MethodOptions {
			header.Set("Access-Control-Expose-Headers", exposedHeaders)
			g.ServeHTTP(w, r)
			return
		}
		header.Set("Access-Control-Allow-Methods", "GET, POST, PUT, PATCH, DELETE")
		header.Set("Access-Control-Allow-Headers", r.Header.Get("Access-Control-Request-Headers"))
		header.Set("Access-Control-Max-Age", "600")
		w.WriteHeader(http.StatusNoContent)
	})
}
