// Package openid discovers the endpoints of an OpenID Connect provider, and limits the requests to them. Nodes and `streambus login` share
// it. It validates no tokens: security/jwks does. Read openid.go.
package openid

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"
)

const maxResponseBytes = 1 << 20

// Endpoints are a provider's URLs. Those that it lacks are empty.
type Endpoints struct {
	Authorization string `json:"authorization_endpoint"`
	Token         string `json:"token_endpoint"`
	Device        string `json:"device_authorization_endpoint"`
	Keys          string `json:"jwks_uri"`
	Revocation    string `json:"revocation_endpoint"`
	EndSession    string `json:"end_session_endpoint"`

	// SubjectTypes has "public" if a user can have the same sub for all clients.
	SubjectTypes []string `json:"subject_types_supported"`
}

// Discover fetches an issuer's configuration, which must name the same issuer.
func Discover(ctx context.Context, client *http.Client, issuer string) (*Endpoints, error) {
	provider, err := oidc.NewProvider(WithClient(ctx, client), issuer)
	var e Endpoints
	if err == nil {
		err = provider.Claims(&e)
	}
	if err != nil {
		return nil, fmt.Errorf("OpenID Connect discovery at %s: %w", issuer, shortened{err})
	}
	for _, endpoint := range []string{e.Authorization, e.Token, e.Device, e.Keys, e.Revocation, e.EndSession} {
		if err := CheckURL(endpoint); endpoint != "" && err != nil {
			return nil, fmt.Errorf("endpoint %.200q of issuer %s: %w", endpoint, issuer, err)
		}
	}
	return &e, nil
}

// shortened limits the text of an error that may quote a whole response.
type shortened struct{ err error }

func (s shortened) Error() string { return fmt.Sprintf("%.300s", s.err) }
func (s shortened) Unwrap() error { return s.err }

// CheckURL rejects a URL that would expose tokens to the network.
func CheckURL(text string) error {
	if u, err := url.Parse(text); err == nil && u.Hostname() != "" && u.User == nil {
		address, _ := netip.ParseAddr(u.Hostname())
		if u.Scheme == "https" || u.Scheme == "http" && (address.IsLoopback() || u.Hostname() == "localhost") {
			return nil
		}
	}
	return errors.New("expected an https URL without credentials (http is allowed only on loopback)")
}

// NewClient returns a client that applies CheckURL, follows no redirects and limits the size of responses.
func NewClient(transport http.RoundTripper, timeout time.Duration) *http.Client {
	return &http.Client{Timeout: timeout, Transport: limited{transport}, CheckRedirect: func(*http.Request, []*http.Request) error {
		return http.ErrUseLastResponse
	}}
}

type limited struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (l limited) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := CheckURL(r.URL.String()); err != nil {
		return nil, err
	}
	response, err := l.next.RoundTrip(r)
	if err == nil {
		response.Body = http.MaxBytesReader(nil, response.Body, maxResponseBytes)
	}
	return response, err
}

// WithClient makes package oauth2 use a client.
func WithClient(ctx context.Context, client *http.Client) context.Context {
	return context.WithValue(ctx, oauth2.HTTPClient, client)
}

// IsRejection reports whether an error of package oauth2 is the provider's decision. Any other error may pass: the provider is
// unreachable or overloaded, or a proxy has responded in its place.
func IsRejection(err error) bool {
	response, ok := errors.AsType[*oauth2.RetrieveError](err)
	if !ok {
		return false
	}
	switch status := response.Response.StatusCode; {
	case status >= 500, status == http.StatusTooManyRequests, response.ErrorCode == "temporarily_unavailable", response.ErrorCode == "server_error":
		return false
	default:
		return response.ErrorCode != "" || status == http.StatusBadRequest || status == http.StatusUnauthorized
	}
}

// Describe is Redact with the provider's description of the error, from which it removes the secrets of the request.
func Describe(err error, secrets ...string) error {
	response, ok := errors.AsType[*oauth2.RetrieveError](err)
	if !ok || response.ErrorDescription == "" {
		return Redact(err)
	}
	description := response.ErrorDescription
	for _, secret := range secrets {
		if secret != "" {
			description = strings.ReplaceAll(description, secret, "[hidden]")
		}
	}
	return fmt.Errorf("%w: %.300q", Redact(err), description)
}

// Redact removes the response body, which may repeat a secret, from an error of package oauth2.
func Redact(err error) error {
	if rejected, ok := errors.AsType[*oauth2.RetrieveError](err); ok {
		return fmt.Errorf("the provider responded with status %d and error %.100q", rejected.Response.StatusCode, rejected.ErrorCode)
	}
	return err
}
