// Package admin authenticates HTTP requests: the admin API, gRPC, the console and the REST proxy. It has no users or rules of its own. It
// passes passwords, tokens and certificates to the mechanisms of the Kafka listeners, so each yields the same security.Login at every port.
// It never authorizes. Package node creates one Authenticator for each HTTP listener. Start with authenticator.go; sources.go selects the
// listeners whose users are accepted, passwords.go and throttle.go limit guessing, and sessions.go has the console's cookies.
// tokens.go verifies bearer tokens, and single_sign_on.go begins a session with OpenID Connect. admission.go has the credentials that the
// schema registry and the REST proxy ignore.
package admin

import (
	"errors"
	"log/slog"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"time"

	adminhttp "github.com/streambus/streambus/admin"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/node/internal/auth/ldap"
	"github.com/streambus/streambus/node/internal/auth/oidc"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/audit"
)

// Options configure an Authenticator.
type Options struct {
	Listener string // as in listener.name.NAME.*
	Sources  Sources
	Sessions *Sessions      // nil: cookies are ignored
	Console  *oidc.Client   // nil: no single sign-on
	Signer   *CatalogSigner // required for catalog tokens
	Logger   *slog.Logger
	// Required reports whether requests without a credential are rejected.
	Required func() bool
	Now      func() time.Time
	// Audit receives successful and failed authentications.
	Audit func(audit.Event)
}

// Authenticator authenticates the requests of one HTTP listener.
type Authenticator struct {
	o         Options
	passwords *passwords
	directory *ldap.Directory // may be nil
	// directoryPasswords has its own queues and locks, so that local users never wait for the directory.
	directoryPasswords *passwords

	mu      sync.Mutex
	audited map[security.Client]time.Time // every request authenticates, so successes are logged once per auditInterval
}

const auditInterval = 10 * time.Minute

// failureLogInterval is the minimum time between two log lines about failed authentications from one address.
const failureLogInterval = 10 * time.Second

// maxLoggedBytes limits a text in such a line, which may quote the request.
const maxLoggedBytes = 255

// UnverifiedDetail marks the audit event of a credential that was neither accepted nor rejected.
const UnverifiedDetail = "identity provider unavailable"

// New returns an authenticator.
func New(o Options) *Authenticator {
	a := &Authenticator{o: o, passwords: newPasswords(&o.Sources, o.Now), audited: map[security.Client]time.Time{}}
	if a.directory = o.Sources.anyDirectory(); a.directory != nil {
		a.directoryPasswords = newPasswords(&o.Sources, o.Now)
		a.directoryPasswords.external = true
	}
	if o.Console != nil {
		o.Console.SessionEnded = a.sessionEnded
	}
	return a
}

// User returns the caller of a request: ANONYMOUS if it has no credential and none is required.
func (a *Authenticator) User(r *http.Request) (rpc.User, error) {
	r = a.withoutVoidCredentials(r)
	user, err := a.Authenticate(r)
	if err != nil && r.Header.Get("Authorization") == "" && !hasCertificate(r) && !a.o.Required() {
		return rpc.User{Client: security.Client{Principal: security.Anonymous, Address: remoteAddress(r)}}, nil
	}
	return user, err
}

// Authenticate is like User, but always requires a credential.
func (a *Authenticator) Authenticate(r *http.Request) (rpc.User, error) {
	return a.authenticateBy(r, a.verify)
}

func (a *Authenticator) authenticateBy(r *http.Request, verify func(*http.Request) (*security.Login, error)) (rpc.User, error) {
	if err := a.checkTransport(r); err != nil {
		return rpc.User{}, err
	}
	login, err := verify(r)
	if err == nil {
		err = login.Check(a.o.Now())
	}
	if err := a.report(r, login, err); err != nil {
		return rpc.User{}, err
	}
	return rpc.User{Client: security.Client{Principal: login.Principal, Groups: login.Groups, Address: remoteAddress(r)}, LoggedIn: true, Credential: login}, nil
}

// LogIn verifies a password and returns the cookie of a new session.
func (a *Authenticator) LogIn(r *http.Request, user, password string) (*http.Cookie, error) {
	if err := a.checkTransport(r); err != nil {
		return nil, err
	}
	verified, err := a.verifyPassword(r, user, password)
	if err := a.report(r, verified.login, err); err != nil {
		return nil, err
	}
	return a.o.Sessions.begin(r, verified), nil
}

// AcceptsPasswords reports whether LogIn can succeed.
func (a *Authenticator) AcceptsPasswords() bool { return !a.o.Sources.NoPasswords }

func (a *Authenticator) verifyPassword(r *http.Request, user, password string) (verifiedLogin, error) {
	if !a.AcceptsPasswords() {
		return verifiedLogin{}, errors.New("password login is disabled: use single sign-on, a bearer token or a client certificate")
	}
	passwords := a.passwords
	if a.directory != nil && a.directory.Handles(user) {
		passwords = a.directoryPasswords
	}
	return passwords.verify(r.Context(), remoteAddress(r), user, password)
}

func (a *Authenticator) checkTransport(r *http.Request) error {
	if r.TLS == nil && !remoteAddress(r).IsLoopback() {
		return adminhttp.ErrRefused("remote password authentication requires https: set listener.name." + a.o.Listener + ".ssl.keystore.location")
	}
	return nil
}

// verify authenticates a request by its Authorization header, or else its cookie, or else its certificate.
func (a *Authenticator) verify(r *http.Request) (*security.Login, error) {
	now := a.o.Now()
	if user, password, ok := r.BasicAuth(); ok {
		verified, err := a.verifyPassword(r, user, password)
		return verified.login, err
	}
	if header := r.Header.Get("Authorization"); header != "" {
		scheme, token, _ := strings.Cut(header, " ")
		if !strings.EqualFold(scheme, "Bearer") {
			return nil, errors.New("unsupported Authorization header: use Basic or Bearer")
		}
		return a.o.Sources.verifyToken(now, token)
	}
	if a.o.Sessions != nil {
		session, err := a.o.Sessions.lookUp(r)
		if err == nil && a.o.Sources.offers(session.mechanism) {
			return session.login, nil
		}
		if errors.Is(err, security.ErrProviderUnavailable) {
			return nil, err
		}
	}
	if hasCertificate(r) {
		return a.o.Sources.verifyCertificate(now, r.TLS.PeerCertificates, a.o.Listener)
	}
	return nil, adminhttp.ErrNoLogin
}

// report audits the outcome of an authentication, and returns the error for the client.
func (a *Authenticator) report(r *http.Request, login *security.Login, err error) error {
	if _, lockedOut := errors.AsType[adminhttp.ErrRefused](err); lockedOut || errors.Is(err, adminhttp.ErrNoLogin) {
		return err // no credential was checked
	}
	from := remoteAddress(r)
	// The path is cloned, because the audit log retains the event and the path shares its memory with the query.
	event := audit.Event{Event: audit.LoggedIn, Host: from.String(), Listener: strings.ToUpper(a.o.Listener), API: strings.Clone(r.URL.Path)}
	if err == nil {
		if a.auditDue(security.Client{Principal: login.Principal, Groups: login.Groups, Address: from}, auditInterval) {
			event.Principal = login.Principal.String()
			event.Groups = login.Groups.String()
			a.o.Audit(event)
		}
		return nil
	}
	event.Event = audit.Failed
	event.Reason = err.Error()
	unverified := errors.Is(err, security.ErrProviderUnavailable)
	if private, ok := errors.AsType[*security.LoginError](err); ok {
		event.User = private.User
		err = errors.New(private.ForClient)
	}
	if unverified {
		event.Detail = UnverifiedDetail
		err = security.ErrProviderUnavailable // without the cause, which has internal addresses
	}
	a.o.Audit(event)
	if !unverified && a.o.Logger != nil {
		due := a.auditDue(security.Client{Address: from}, failureLogInterval)
		if due {
			a.o.Logger.Warn("HTTP authentication failed", "peer", event.Host, "listener", event.Listener,
				"user", audit.Truncate(event.User, maxLoggedBytes), "reason", audit.Truncate(event.Reason, maxLoggedBytes))
		}
	}
	return err
}

func (a *Authenticator) auditDue(client security.Client, interval time.Duration) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := a.o.Now()
	if last, ok := a.audited[client]; ok && now.Sub(last) < interval {
		return false
	}
	if len(a.audited) >= maxEntries {
		clear(a.audited)
	}
	a.audited[client] = now
	return true
}

func hasCertificate(r *http.Request) bool { return r.TLS != nil && len(r.TLS.VerifiedChains) > 0 }

// remoteAddress returns the client's IP address. For a connection that is not TCP it returns the zero address, which is
// not loopback.
func remoteAddress(r *http.Request) netip.Addr {
	address, _ := netip.ParseAddrPort(r.RemoteAddr)
	return address.Addr().Unmap().WithZone("")
}
