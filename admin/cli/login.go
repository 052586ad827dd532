package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"golang.org/x/oauth2"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/security/openid"
)

const (
	providerTimeout = 15 * time.Second
	// earlyDiscoveryTimeout applies while the access token is still valid. It is well below the 10 seconds that a broker waits for a token.
	earlyDiscoveryTimeout = 3 * time.Second
	// maxRefreshPause limits the time for which a valid access token is used without another attempt, after the provider was unavailable.
	maxRefreshPause = time.Minute
	// defaultTokenLifetime is assumed if a provider omits expires_in.
	defaultTokenLifetime = time.Minute
)

// OIDC is a login at an OpenID Connect provider, as a profile stores it. The client is public: it has no secret.
type OIDC struct {
	Issuer   string `yaml:"issuer"`
	ClientID string `yaml:"client-id"`
	Scope    string `yaml:"scope,omitempty"`    // separated by spaces
	Audience string `yaml:"audience,omitempty"` // of the access token, for providers that take it as a parameter
	CA       string `yaml:"ca,omitempty"`       // file with the provider's CA certificates; empty: the system's

	AccessToken  string    `yaml:"access-token,omitempty"`
	RefreshToken string    `yaml:"refresh-token,omitempty"`
	RefreshAt    time.Time `yaml:"refresh-at,omitempty"`
	Expires      time.Time `yaml:"expires,omitempty"`

	file, profile string // where it was loaded from, and where refreshed tokens are stored
}

// StoredOIDC returns the login that a profile has put into s, or else the zero OIDC.
func StoredOIDC(s operations.SASL) OIDC {
	login, _ := s.OIDC.(OIDC)
	return login
}

// Profile returns the name of the profile that stores the login.
func (o OIDC) Profile() string { return o.profile }

func (o OIDC) discover(ctx context.Context) (*http.Client, *openid.Endpoints, error) {
	trust, err := operations.TLS{CA: o.CA}.Config()
	if err != nil {
		return nil, nil, err
	}
	client := openid.NewClient(&http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: trust, DisableKeepAlives: true}, providerTimeout)
	endpoints, err := openid.Discover(ctx, client, o.Issuer)
	return client, endpoints, err
}

func (o OIDC) config(e *openid.Endpoints) *oauth2.Config {
	return &oauth2.Config{ClientID: o.ClientID, Scopes: strings.Fields(o.Scope), Endpoint: oauth2.Endpoint{
		TokenURL: e.Token, DeviceAuthURL: e.Device, AuthStyle: oauth2.AuthStyleInParams,
	}}
}

// with schedules the refresh for half of the token's lifetime, which is before a connection re-authenticates.
func (o OIDC) with(token *oauth2.Token) OIDC {
	now := time.Now()
	o.AccessToken = token.AccessToken
	o.RefreshToken = token.RefreshToken
	o.Expires = cmp.Or(token.Expiry, now.Add(defaultTokenLifetime))
	o.RefreshAt = now.Add(o.Expires.Sub(now) / 2)
	return o
}

// LogIn runs the device flow (RFC 8628) with PKCE, and returns o with tokens. prompt shows the user where to confirm which code.
func (o OIDC) LogIn(ctx context.Context, prompt func(address, code string)) (OIDC, error) {
	client, endpoints, err := o.discover(ctx)
	if err != nil {
		return o, err
	}
	if endpoints.Device == "" {
		return o, fmt.Errorf("issuer %s does not offer the device flow", o.Issuer)
	}
	ctx = openid.WithClient(ctx, client)
	verifier := oauth2.GenerateVerifier() // a provider without PKCE ignores its parameters
	parameters := []oauth2.AuthCodeOption{oauth2.S256ChallengeOption(verifier)}
	if o.Audience != "" {
		parameters = append(parameters, oauth2.SetAuthURLParam("audience", o.Audience))
	}
	device, err := o.config(endpoints).DeviceAuth(ctx, parameters...)
	if response, ok := errors.AsType[*oauth2.RetrieveError](err); ok && strings.HasSuffix(response.ErrorCode, "_client") {
		return o, fmt.Errorf("login as client %s, which must be public and allow the device flow: %w", o.ClientID, openid.Describe(err))
	}
	if err != nil {
		return o, fmt.Errorf("login as client %s: %w", o.ClientID, openid.Describe(err))
	}
	device.Interval = min(max(device.Interval, 0), 60)
	prompt(cmp.Or(device.VerificationURIComplete, device.VerificationURI), device.UserCode)
	token, err := o.config(endpoints).DeviceAccessToken(ctx, device, oauth2.VerifierOption(verifier))
	if err != nil {
		return o, fmt.Errorf("the login was not confirmed: %w", openid.Describe(err, device.DeviceCode, verifier))
	}
	return o.with(token), nil
}

// Revoke invalidates the refresh token, if the provider supports that (RFC 7009).
func (o OIDC) Revoke(ctx context.Context) error {
	if o.RefreshToken == "" {
		return nil
	}
	client, endpoints, err := o.discover(ctx)
	if err != nil || endpoints.Revocation == "" {
		return err
	}
	response, err := client.PostForm(endpoints.Revocation, url.Values{"client_id": {o.ClientID}, "token": {o.RefreshToken}, "token_type_hint": {"refresh_token"}})
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("the provider responded with status %d", response.StatusCode)
	}
	return nil
}

// Auth returns a valid access token. Providers may accept a refresh token only once, so a refresh locks the file and reads it again.
func (o OIDC) Auth(ctx context.Context) (oauth.Auth, error) {
	if time.Now().Before(o.RefreshAt) {
		return oauth.Auth{Token: o.AccessToken}, nil
	}
	var token string
	err := UpdateProfiles(o.file, func(p *Profiles) (err error) {
		profile := p.Profiles[o.profile]
		stored := StoredOIDC(profile.SASL)
		if stored.Issuer != o.Issuer || stored.AccessToken == "" {
			return operations.LoginEndedError("not logged in")
		}
		if !time.Now().Before(stored.RefreshAt) {
			stored, err = stored.refresh(context.WithoutCancel(ctx)) // a cancellation could lose the only valid refresh token
			left := time.Until(stored.Expires)
			if err != nil && left <= 0 {
				return err
			}
			if _, unavailable := errors.AsType[providerError](err); unavailable { // or each connection would wait for a provider that hangs
				stored.RefreshAt = time.Now().Add(min(left/2, maxRefreshPause))
			}
		}
		token = stored.AccessToken
		profile.SASL.OIDC = stored
		p.Profiles[o.profile] = profile
		return nil
	})
	if _, ended := errors.AsType[operations.LoginEndedError](err); ended {
		err = fmt.Errorf("%w: run streambus login --profile %s", err, o.profile)
	}
	return oauth.Auth{Token: token}, err
}

// providerError means that the provider has not decided on a refresh. The login may still be valid.
type providerError struct{ cause error }

func (e providerError) Error() string {
	return "cannot refresh the token, because the identity provider is unavailable: " + e.cause.Error()
}

// Temporary makes kgo retry, so that a running command resumes with the provider.
func (providerError) Temporary() bool { return true }

// refresh returns o unchanged with an error.
func (o OIDC) refresh(ctx context.Context) (OIDC, error) {
	if o.RefreshToken == "" {
		return o, operations.LoginEndedError("the login has expired: the provider issued no refresh token")
	}
	timeout := providerTimeout
	if time.Until(o.Expires) > providerTimeout {
		timeout = earlyDiscoveryTimeout
	}
	discovery, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	client, endpoints, err := o.discover(discovery)
	if err != nil {
		return o, providerError{err}
	}
	token, err := o.config(endpoints).TokenSource(openid.WithClient(ctx, client), &oauth2.Token{RefreshToken: o.RefreshToken}).Token()
	if openid.IsRejection(err) {
		return o, operations.LoginEndedError("the login has expired: " + openid.Describe(err, o.RefreshToken).Error())
	}
	if err != nil {
		return o, providerError{openid.Redact(err)}
	}
	return o.with(token), nil
}

// UpdateProfiles loads, changes and saves the file of profiles, while it excludes other updates.
func UpdateProfiles(path string, change func(*Profiles) error) error {
	if path == "" {
		return operations.Usagef("cannot locate the profile file: specify --config-file")
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	lock, err := os.OpenFile(path+".lock", os.O_RDWR|os.O_CREATE, 0o600) // Save replaces the file itself
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return fmt.Errorf("lock %s: %w", lock.Name(), err)
	}
	p, _, err := LoadProfiles(path) // Save corrects the mode that the warning is about
	if err != nil {
		return err
	}
	if err := change(p); err != nil {
		return err
	}
	return p.Save()
}
