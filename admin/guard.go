package admin

import (
	"errors"
	"net"
	"net/http"
	"net/netip"
	"strings"

	"github.com/streambus/streambus/admin/internal/budget"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// retryAfterOutage is the Retry-After header, in seconds, of a request whose credential cannot be verified.
const retryAfterOutage = "5"

// guard authenticates API requests. It passes a failure on in the context, so that each handler rejects the request in its own protocol.
type guard struct {
	login      func(*http.Request) (rpc.User, error)
	knownHost  func(name string) bool
	onRejected func(reason string)
	challenge  func(*http.Request) string
	origins    http.CrossOriginProtection
	next       http.Handler
	// hostOptional admits a request without a Host header. Browsers always send one.
	hostOptional bool
	// changesState selects the requests that are checked like writes even if their method is GET or HEAD. It may be nil.
	changesState func(*http.Request) bool
}

func newGuard(o *Options, login func(*http.Request) (rpc.User, error), next http.Handler) *guard {
	g := &guard{login: login, knownHost: o.KnownHost, onRejected: o.Refused, challenge: o.challenge, next: next}
	if g.knownHost == nil {
		g.knownHost = func(string) bool { return false }
	}
	if g.onRejected == nil {
		g.onRejected = func(string) {}
	}
	return g
}

// newConfluentGuard is newGuard for the schema registry and the REST proxy, whose load balancers check them with HTTP/1.0 and no Host.
func newConfluentGuard(o *Options, login func(*http.Request) (rpc.User, error), next http.Handler) *guard {
	g := newGuard(o, login, next)
	g.hostOptional = true
	return g
}

// challenge returns the WWW-Authenticate header for an unauthenticated request. A Basic challenge makes a browser open its password
// dialog, so it is not sent for the requests of a page's scripts, or if passwords are disabled.
func (o *Options) challenge(r *http.Request) string {
	if mode := r.Header.Get("Sec-Fetch-Mode"); o.LogIn == nil || mode != "" && mode != "navigate" {
		return `Bearer realm="StreamBus"`
	}
	return `Basic realm="StreamBus", charset="UTF-8"`
}

// ServeHTTP implements http.Handler.
func (g *guard) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ctx := r.Context()
	request := budget.Of(ctx)
	user, err := g.admit(r)
	var rejected ErrRefused
	switch {
	case err == nil:
		if err := request.Admit(user.Principal, user.Credential); err != nil {
			ctx = rpc.WithRefusal(ctx, err)
		} else {
			ctx = rpc.WithUser(ctx, user)
		}
	case errors.As(err, &rejected):
		ctx = rpc.WithRefusal(ctx, kafkaproto.ErrClusterAuthorizationFailed.With("%s", rejected))
	case errors.Is(err, security.ErrProviderUnavailable):
		w.Header().Set("Retry-After", retryAfterOutage)
		ctx = rpc.WithRefusal(ctx, budget.ErrUnverified)
	default:
		w.Header().Set("WWW-Authenticate", g.challenge(r))
		ctx = rpc.WithRefusal(ctx, kafkaproto.ErrSaslAuthenticationFailed.With("%w", err))
	}
	g.next.ServeHTTP(w, r.WithContext(rpc.WithInterrupt(ctx, request.InterruptRead)))
}

func (g *guard) admit(r *http.Request) (rpc.User, error) {
	if err := g.checkOrigin(r); err != nil {
		return rpc.User{}, err
	}
	return g.login(r)
}

// checkOrigin rejects requests that a page of another site may have sent. Such a page can make a browser call any address (CSRF), even
// under a host name that the site resolves to that address (DNS rebinding).
func (g *guard) checkOrigin(r *http.Request) error {
	name := hostName(r.Host)
	isLocal := name == "localhost" || strings.HasSuffix(name, ".localhost")
	if (r.Host != "" || !g.hostOptional) && !isAddress(name) && !isLocal && !g.knownHost(name) {
		g.onRejected("host")
		return ErrRefused("the Host header " + name + " is not allowed: add it to admin.hosts, or use an IP address")
	}
	err := g.origins.Check(r)
	if g.changesState != nil && g.changesState(r) {
		err = checkAsWrite(&g.origins, r)
	}
	if err != nil {
		g.onRejected("origin")
		return ErrRefused("cross-origin write rejected: " + err.Error())
	}
	return nil
}

// checkBrowser is checkOrigin for the endpoints of scrapers, which reach a node under any name that their service discovery knows.
func (g *guard) checkBrowser(r *http.Request) error {
	if !isBrowser(r) && r.Header.Get("Origin") == "" {
		return nil
	}
	return g.checkOrigin(r)
}

func hostName(host string) string {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	return strings.ToLower(strings.TrimSuffix(strings.Trim(host, "[]"), "."))
}

func isAddress(name string) bool {
	_, err := netip.ParseAddr(name)
	return err == nil
}
