package ui

import (
	"errors"
	"net/http"
	"net/url"

	"github.com/streambus/streambus/security"
)

const (
	oidcLoginPath    = "/oidc/login"
	oidcCallbackPath = "/oidc/callback"
)

// SingleSignOn is the login at an OpenID Connect provider. Its errors are shown to unauthenticated users.
type SingleSignOn interface {
	// Origin is the scheme and host to which the provider redirects. A login must begin there, because it depends on a cookie.
	Origin() string
	// Begin returns the provider's login page. to is a path of the console.
	Begin(w http.ResponseWriter, r *http.Request, to string) (location string, err error)
	// Finish handles the provider's redirect, sets the session's cookie, and returns the path that Begin was given.
	Finish(w http.ResponseWriter, r *http.Request) (to string, err error)
	// LogoutURL returns the provider's logout page if it has one and the request's session began there, or else "".
	LogoutURL(r *http.Request) string
}

func beginOIDCLogin(v *visit) error {
	return oidcRedirect(v, func() (string, error) { return v.SingleSignOn.Begin(v.w, v.r, safeRedirectPath(v.get("to"))) })
}

func finishOIDCLogin(v *visit) error {
	return oidcRedirect(v, func() (string, error) {
		to, err := v.SingleSignOn.Finish(v.w, v.r)
		return safeRedirectPath(to), err
	})
}

func oidcRedirect(v *visit, step func() (location string, err error)) error {
	if v.SingleSignOn == nil {
		v.redirectTo = loginPath
		return nil
	}
	location, err := step()
	if err != nil {
		v.Errors = append(v.Errors, err.Error())
		v.status = http.StatusForbidden
		if errors.Is(err, security.ErrProviderUnavailable) {
			v.status = http.StatusServiceUnavailable
		}
		return loginForm(v)
	}
	v.redirectTo = location
	return nil
}

// oidcLoginNotice has a link and not a form, because the content security policy forbids a form to redirect to another site.
func oidcLoginNotice(sso SingleSignOn, to string) *notice {
	return &notice{Title: "Single sign-on", Text: "Use your organization's account.",
		Link: link{"Log in with SSO", sso.Origin() + oidcLoginPath + "?to=" + url.QueryEscape(to)}}
}

func oidcLogoutPage(provider string) page {
	return page{Title: "Logged out", Bare: true, Parts: []*part{
		{Notice: &notice{Title: "Your console session has ended", Text: "You are still logged in at your identity provider.",
			Link: link{"Log out there too", provider}}},
		{Lines: []line{{Pieces: []link{{"Log in again", loginPath}}}}},
	}}
}
