package ui

import (
	"errors"
	"net/http"
	"net/url"
	"strings"

	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

const loginPath = "/login"

// isSessionPath reports whether a page is served without authentication. A logout must not be skipped when its session can't be verified.
func isSessionPath(path string) bool {
	return path == loginPath || path == "/logout" || path == oidcLoginPath || path == oidcCallbackPath
}

// mustLogIn reports whether a browser's request failed for lack of authentication. Other clients get the error itself, and send a password
// with each request.
func (v *visit) mustLogIn(err error) bool {
	if isSessionPath(v.r.URL.Path) { // during an outage, a user can still log out, or log in as a local user
		return errors.Is(err, kafkaproto.ErrSaslAuthenticationFailed) || errors.Is(err, security.ErrProviderUnavailable)
	}
	return errors.Is(err, kafkaproto.ErrSaslAuthenticationFailed) && strings.Contains(v.r.Header.Get("Accept"), "text/html") && v.r.Header.Get("Authorization") == ""
}

// loginURL returns the URL of a login that redirects back to this page. A submitted form is lost, so its page is shown again.
func loginURL(r *http.Request) string {
	to := r.URL.RequestURI()
	if r.Method != http.MethodGet {
		from, err := url.Parse(r.Referer())
		if err != nil || from.Host != r.Host {
			from = &url.URL{Path: "/"}
		}
		to = from.RequestURI()
	}
	return buildURL(loginPath, "to", to)
}

// safeRedirectPath returns to if it is a local path, or else "/". This prevents an open redirect after login.
func safeRedirectPath(to string) string {
	u, err := url.Parse(to)
	if err != nil || u.IsAbs() || u.Host != "" || !strings.HasPrefix(to, "/") || strings.HasPrefix(to, "//") || strings.ContainsAny(to, "\\\r\n\t") {
		return "/"
	}
	return to
}

// hasEndedSession reports whether a request has the cookie of a session that is no longer valid. logOut names that cookie.
func hasEndedSession(r *http.Request, logOut func(*http.Request) *http.Cookie) bool {
	_, err := rpc.UserOf(r.Context())
	return logOut != nil && errors.Is(err, kafkaproto.ErrSaslAuthenticationFailed) && len(r.CookiesNamed(logOut(r).Name)) > 0
}

func loginForm(v *visit) error {
	v.Title, v.Bare, v.User = "Log in", true, ""
	v.w.Header().Del("WWW-Authenticate")
	if v.r.Method == http.MethodGet && v.r.URL.Path == loginPath && hasEndedSession(v.r, v.LogOut) {
		v.add("").Notice = &notice{Title: "Your session has ended", Text: "It has expired or was revoked. Log in again to continue."}
	}
	if v.SingleSignOn != nil {
		v.add("").Notice = oidcLoginNotice(v.SingleSignOn, safeRedirectPath(v.get("to")))
	} else if v.LogIn == nil {
		v.add("").Notice = &notice{Title: "Password login is disabled", Text: "Use a client certificate, or configure `admin.oidc.issuer.url`."}
	}
	if v.LogIn == nil {
		return nil
	}
	v.add("").Form = &form{To: loginPath, Post: true, Button: "Log in", Fields: []field{
		{Name: "to", Kind: "hidden", Value: safeRedirectPath(v.get("to"))},
		{Name: "user", Label: "Username", Value: v.get("user"), Required: true, Complete: "username"},
		{Name: "password", Label: "Password", Kind: "password", Required: true, Complete: "current-password"},
	}}
	return nil
}

// logIn starts a session, and redirects to the page that the user came from.
func logIn(v *visit) error {
	if v.LogIn == nil {
		v.status = http.StatusForbidden
		return loginForm(v)
	}
	cookie, err := v.LogIn(v.r, v.r.PostForm.Get("user"), v.r.PostForm.Get("password"))
	if err != nil {
		_ = loginForm(v)
		v.Errors, v.status = append(v.Errors, err.Error()), http.StatusForbidden
		if errors.Is(err, security.ErrProviderUnavailable) {
			v.status = http.StatusServiceUnavailable
		}
		return nil
	}
	http.SetCookie(v.w, cookie)
	v.redirectTo = safeRedirectPath(v.r.PostForm.Get("to"))
	return nil
}

func logOut(v *visit) error {
	provider := ""
	if v.SingleSignOn != nil {
		provider = v.SingleSignOn.LogoutURL(v.r)
	}
	if v.EndSession != nil {
		if err := v.EndSession(v.r); err != nil {
			return kafkaproto.ErrNetworkException.With("logout failed, reload this page to retry: %w", err)
		}
	}
	http.SetCookie(v.w, v.LogOut(v.r))
	if provider != "" {
		v.page = oidcLogoutPage(provider)
		return nil
	}
	v.redirectTo = loginPath
	return nil
}
