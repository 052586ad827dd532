package rpc

import (
	"net/http"
	"strings"
)

// Scheme returns the scheme of the URL that the client has used, which is https also if a reverse proxy has terminated TLS. The headers that
// say so are not verified. The result may therefore mark a cookie as secure or appear in a link, but must not admit a request.
func Scheme(r *http.Request) string {
	forwarded, _, _ := strings.Cut(r.Header.Get("X-Forwarded-Proto"), ",") // the first proxy's
	own := "https://" + r.Host
	if r.TLS != nil || strings.EqualFold(strings.TrimSpace(forwarded), "https") || r.Header.Get("Origin") == own || strings.HasPrefix(r.Referer(), own+"/") {
		return "https"
	}
	return "http"
}
