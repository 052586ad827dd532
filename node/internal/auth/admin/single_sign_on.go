package admin

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/admin/ui"
	"github.com/streambus/streambus/node/internal/auth/oidc"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/audit"
)

const (
	attemptLifetime = 15 * time.Minute
	// maxReturnPath keeps the attempt's cookie within the 4,096 bytes that browsers store.
	maxReturnPath = 2048
)

// SingleSignOn returns the console's OpenID Connect login, or nil.
func (a *Authenticator) SingleSignOn() ui.SingleSignOn {
	if a.o.Console == nil {
		return nil
	}
	return &singleSignOn{auth: a, client: a.o.Console}
}

// sessionEnded implements oidc.Client.SessionEnded.
func (a *Authenticator) sessionEnded(user security.Principal, reason error) {
	a.o.Logger.Info("single sign-on session ended", "principal", user.String(), "error", reason)
	a.o.Audit(audit.Event{Event: audit.Failed, User: user.Name, Listener: strings.ToUpper(a.o.Listener), Reason: "session refresh failed: " + reason.Error()})
}

// singleSignOn implements ui.SingleSignOn.
type singleSignOn struct {
	auth       *Authenticator
	client     *oidc.Client
	lastLogged atomic.Int64 // Unix seconds
}

func (s *singleSignOn) Origin() string { return s.client.Origin }

// attemptCookie returns the cookie of a running login, expired and without a value.
func (s *singleSignOn) attemptCookie(r *http.Request) *http.Cookie {
	cookie := s.auth.o.Sessions.ExpiredCookie(r)
	cookie.Name += "-login"
	cookie.Secure = strings.HasPrefix(s.client.Origin, "https:")
	if cookie.Secure {
		cookie.Name = "__Host-" + cookie.Name // a sibling domain cannot set it
	}
	return cookie
}

func (s *singleSignOn) Begin(w http.ResponseWriter, r *http.Request, to string) (string, error) {
	if err := s.auth.checkTransport(r); err != nil {
		return "", err
	}
	if len(to) > maxReturnPath {
		to = "/"
	}
	secret := rand.Text()
	cookie := s.attemptCookie(r)
	cookie.Value = secret + "." + base64.RawURLEncoding.EncodeToString([]byte(to))
	cookie.MaxAge = int(attemptLifetime / time.Second)
	http.SetCookie(w, cookie)
	return s.client.LoginURL(oidc.Attempt(secret))
}

func (s *singleSignOn) Finish(w http.ResponseWriter, r *http.Request) (string, error) {
	if err := s.auth.checkTransport(r); err != nil {
		return "", err
	}
	attempt := s.attemptCookie(r)
	var secret, encodedPath string
	if cookie, err := r.Cookie(attempt.Name); err == nil {
		secret, encodedPath, _ = strings.Cut(cookie.Value, ".")
	}
	login, err := s.client.Finish(r.Context(), oidc.Attempt(secret), r.URL.Query())
	if err != nil {
		s.logFailure(err)
		err = forBrowser(err)
	}
	if err := s.auth.report(r, login, err); err != nil {
		return "", err
	}
	session := s.auth.o.Sessions.begin(r, verifiedLogin{login, oidcMechanism})
	session.Secure = attempt.Secure
	http.SetCookie(w, attempt)
	http.SetCookie(w, session)
	to, _ := base64.RawURLEncoding.DecodeString(encodedPath) // the console validates it
	return string(to), nil
}

// forBrowser hides the reason for a failed login, unless it is meant for the user.
func forBrowser(err error) error {
	if errors.Is(err, security.ErrProviderUnavailable) {
		return err
	}
	failure := &security.LoginError{Reason: err.Error(), ForClient: "single sign-on failed: try again, or ask an administrator for the reason in the log"}
	if public, ok := errors.AsType[*security.LoginError](err); ok && public.ForClient != "" {
		failure.ForClient = "single sign-on failed: " + public.ForClient
		failure.User = public.User
	}
	return failure
}

// logFailure writes at most one line per second, because anyone can cause a failure.
func (s *singleSignOn) logFailure(err error) {
	if now := s.auth.o.Now().Unix(); s.lastLogged.Swap(now) != now {
		s.auth.o.Logger.Info("single sign-on failed", "error", err)
	}
}

func (s *singleSignOn) LogoutURL(r *http.Request) string {
	if session, ok := s.auth.o.Sessions.find(r); !ok || session.mechanism != oidcMechanism {
		return ""
	}
	return s.client.LogoutURL()
}
