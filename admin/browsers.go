package admin

import (
	"errors"
	"net/http"
	"net/url"
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

// isBrowser reports whether a browser has sent a request. It looks for an engine's name, because other clients such as PowerShell claim to be
// Mozilla too. A page cannot change the User-Agent of a request to another origin without a preflight.
func isBrowser(r *http.Request) bool {
	agent := r.UserAgent()
	return r.Header.Get("Sec-Fetch-Site") != "" || strings.Contains(agent, "AppleWebKit/") || strings.Contains(agent, "Gecko/")
}

var errUnknownPage = errors.New("this request changes state, so a browser must send it from a page of this origin, with its Referer")

// checkAsWrite rejects a request from a page of another origin, whatever its method.
func checkAsWrite(origins *http.CrossOriginProtection, r *http.Request) error {
	write := *r
	write.Method = http.MethodPost
	if err := origins.Check(&write); err != nil {
		return err
	}
	// A GET, such as that of an image, has no Origin header. Browsers send Sec-Fetch-Site only over HTTPS and to loopback addresses, and a
	// page can suppress its Referer, but not forge it.
	if r.Header.Get("Sec-Fetch-Site") != "" || r.Header.Get("Origin") != "" || !isBrowser(r) {
		return nil
	}
	page, err := url.Parse(r.Referer())
	if err != nil || page.Host != r.Host {
		return errUnknownPage
	}
	return nil
}

// collectsBundle reports whether a request of the API collects a support bundle, which profiles every node.
func collectsBundle(r *http.Request) bool {
	return r.URL.Path == "/v1/bundle" || r.URL.Path == v1.BundleServiceCollectBundleProcedure
}

// usesConsumer reports whether a request of the REST proxy is for a consumer. A poll moves the consumer and confirms its previous records, and
// every other request postpones its expiry.
func usesConsumer(r *http.Request) bool {
	return strings.HasPrefix(strings.TrimLeft(r.URL.Path, "/"), "consumers/")
}
