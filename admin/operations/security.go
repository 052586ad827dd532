package operations

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"

	"github.com/streambus/streambus/internal/network/clientconfig"
	"github.com/streambus/streambus/internal/text/textfile"
	"github.com/streambus/streambus/security/mskiam"
	"github.com/streambus/streambus/security/nodes"
)

// Mechanisms are the values of SASL.Mechanism.
var Mechanisms = []string{"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER", "GSSAPI", mskiam.Mechanism}

// TLS has the settings of encrypted connections. The zero value means connections without encryption.
type TLS struct {
	Enabled    bool   `yaml:"enabled,omitempty"`
	CA         string `yaml:"ca,omitempty"`          // file with PEM certificates to trust; empty: the system's
	Cert       string `yaml:"cert,omitempty"`        // file with the client's own certificate, for mutual TLS
	Key        string `yaml:"key,omitempty"`         // file with its private key
	ServerName string `yaml:"server-name,omitempty"` // to verify, if it isn't the host of the address
	Insecure   bool   `yaml:"insecure,omitempty"`    // verify nothing
}

// TLSForHost returns the configuration for connections to a host.
type TLSForHost func(host string) *tls.Config

// InUse reports whether to use TLS: if it is enabled, or if any other setting is given.
func (t TLS) InUse() bool {
	return t.Enabled || t.CA != "" || t.Cert != "" || t.Key != "" || t.ServerName != "" || t.Insecure
}

func (f TLSForHost) dial(ctx context.Context, network, address string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	d := tls.Dialer{NetDialer: &net.Dialer{Timeout: clientconfig.DialTimeout}, Config: f(host)}
	return d.DialContext(ctx, network, address)
}

// Config reads the files. It returns nil, nil for connections without encryption.
func (t TLS) Config() (*tls.Config, error) {
	if !t.InUse() {
		return nil, nil
	}
	c := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: t.ServerName, InsecureSkipVerify: t.Insecure}
	if t.CA != "" {
		pem, err := textfile.Read(os.ReadFile, t.CA)
		if err != nil {
			return nil, fmt.Errorf("tls ca: %w", err)
		}
		c.RootCAs = x509.NewCertPool()
		if !c.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("tls ca: %s contains no PEM certificate", t.CA)
		}
	}
	if (t.Cert == "") != (t.Key == "") {
		return nil, Usagef("the client certificate and key must be given together")
	}
	if t.Cert != "" {
		pair, err := textfile.ReadKeyPair(os.ReadFile, t.Cert, t.Key)
		if err != nil {
			return nil, fmt.Errorf("tls certificate: %w", err)
		}
		c.Certificates = []tls.Certificate{pair}
	}
	return c, nil
}

// SASL has the credentials of a client. The zero value means that it does not authenticate.
type SASL struct {
	Mechanism    string `yaml:"mechanism,omitempty"`     // one of Mechanisms; PLAIN if there is a user and no mechanism
	User         string `yaml:"user,omitempty"`          // not with OAUTHBEARER: there the password is a token that names the user
	Token        bool   `yaml:"token,omitempty"`         // user and password are the id and the HMAC of a delegation token
	Password     string `yaml:"password,omitempty"`      // or
	PasswordFile string `yaml:"password-file,omitempty"` // a file that contains only the password; a line end after it is ignored

	Kerberos Kerberos    `yaml:"kerberos,omitempty"` // with GSSAPI, where User is the principal
	AWS      AWS         `yaml:"aws,omitempty"`      // with AWS_MSK_IAM
	OIDC     StoredLogin `yaml:"-"`                  // with OAUTHBEARER, in place of a fixed token; may be nil
}

const oauthMechanism = "OAUTHBEARER"

// StoredLogin supplies the tokens of an earlier interactive login. Its values must be comparable, because those of SASL are compared.
type StoredLogin interface {
	// Auth returns a valid access token. The error wraps a LoginEndedError if only a new login helps.
	Auth(ctx context.Context) (oauth.Auth, error)
	// Profile returns the name under which the login is stored.
	Profile() string
}

// LoginEndedError means that only a new login helps.
type LoginEndedError string

func (e LoginEndedError) Error() string { return string(e) }

// usesOIDC reports whether the stored login applies. A token or mechanism from flags or the environment overrides it.
func (s SASL) usesOIDC() bool {
	return s.OIDC != nil && s.usesBearerToken() && s.Password == "" && s.PasswordFile == ""
}

// ReadPassword returns the password, or the token with OAUTHBEARER, from wherever it is.
func (s SASL) ReadPassword() (string, error) {
	if s.usesOIDC() {
		auth, err := s.OIDC.Auth(context.Background())
		return auth.Token, err
	}
	password := s.Password
	if password == "" && s.PasswordFile != "" {
		text, err := ReadTextFile(s.PasswordFile)
		if err != nil {
			return "", fmt.Errorf("password of %s: %w", s.User, err)
		}
		password = strings.TrimRight(string(text), "\r\n")
	}
	if password == "" {
		return "", Usagef("no password for user %s: use --sasl-password-file, or set STREAMBUS_SASL_PASSWORD", s.User)
	}
	return password, nil
}

// Login returns the mechanism, or nil, nil if the client does not authenticate. AWS_MSK_IAM needs Target.Login.
func (s SASL) Login() (sasl.Mechanism, error) { return s.login(false) }

func (s SASL) login(encrypted bool) (sasl.Mechanism, error) {
	switch {
	case s == (SASL{}):
		return nil, nil
	case mskiam.Is(s.Mechanism):
		return s.iamLogin(encrypted)
	case s.AWS != (AWS{}):
		return nil, Usagef("AWS settings need --sasl-mechanism %s", mskiam.Mechanism)
	}
	if strings.EqualFold(s.Mechanism, nodes.MechanismName) {
		secret, err := s.readClusterSecret()
		return nodes.ClientMechanism(func() ([]byte, error) { return secret, nil }), err
	}
	settings := clientconfig.SASL{Mechanism: s.Mechanism, User: s.User, Token: s.Token}
	if err := settings.Validate(); err != nil {
		return nil, &UsageError{err}
	}
	if s.UsesKerberos() {
		return s.kerberosLogin()
	}
	if s.Kerberos != (Kerberos{}) {
		return nil, Usagef("Kerberos settings need --sasl-mechanism GSSAPI")
	}
	password, err := s.ReadPassword()
	if err != nil {
		return nil, err
	}
	if s.usesOIDC() {
		return oauth.Oauth(s.OIDC.Auth), nil
	}
	if mechanism, known := settings.WithPassword(password); known {
		return mechanism, nil
	}
	return nil, UnknownName("SASL mechanism", s.Mechanism, Mechanisms)
}

// securityOptions returns the options of a client for TLS and SASL.
func (t Target) securityOptions() ([]kgo.Opt, error) {
	var opts []kgo.Opt
	config, err := t.TLS.Config()
	switch {
	case t.TLSForHost != nil:
		opts = append(opts, kgo.Dialer(t.TLSForHost.dial))
	case err != nil:
		return nil, err
	case config != nil:
		opts = append(opts, kgo.DialTLSConfig(config))
	}
	login, err := t.Login()
	if err != nil {
		return nil, err
	}
	if login != nil {
		opts = append(opts, kgo.SASL(login))
	}
	return opts, nil
}

// explainSecurity adds the remedy to errors that do not suggest it.
func (t Target) explainSecurity(err error) error {
	var unknown x509.UnknownAuthorityError
	if errors.As(err, &unknown) && t.TLS.CA == "" {
		if t.TLSForHost != nil {
			return fmt.Errorf("%w (add the CA certificate to the trust store, ssl.truststore.location)", err)
		}
		return fmt.Errorf("%w (specify the CA certificate with --tls-ca)", err)
	}
	// kgo has an error of its own for a connection that is closed before the authentication.
	if _, early := errors.AsType[*kgo.ErrFirstReadEOF](err); errors.Is(err, io.EOF) && !early && (t.SASL.User != "" || t.SASL.Mechanism != "") && !mskiam.Is(t.SASL.Mechanism) {
		return fmt.Errorf("%w (the broker closed the connection: its LDAP directory or token issuer may be unavailable, try again later)", err)
	}
	return err
}
