package wire

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/streambus/streambus/internal/network/clientconfig"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security/kerberos"
	"github.com/streambus/streambus/security/mskiam"
)

// LinkAccess holds the addresses and credentials with which brokers connect to another cluster. It carries the contents
// of files rather than their paths, because the files are on the machine that runs the command line.
type LinkAccess struct {
	Bootstrap  []string `json:"bootstrap"`
	TLS        bool     `json:"tls,omitempty"`
	CA         []byte   `json:"ca,omitempty"`
	Cert       []byte   `json:"cert,omitempty"`
	Key        []byte   `json:"key,omitempty"`
	ServerName string   `json:"server_name,omitempty"`
	Insecure   bool     `json:"insecure,omitempty"`
	Mechanism  string   `json:"mechanism,omitempty"`
	User       string   `json:"user,omitempty"`
	Token      bool     `json:"token,omitempty"`
	Password   string   `json:"password,omitempty"`

	Kerberos *LinkKerberos `json:"kerberos,omitempty"`
	AWS      LinkAWS       `json:"aws,omitzero"`

	// IAMHosts is the property link.iam.hosts of the node that connects. It is never sent or stored.
	IAMHosts []string `json:"-"`
}

// LinkKerberos holds the GSSAPI settings, with the contents of their files.
type LinkKerberos struct {
	Keytab  []byte `json:"keytab,omitempty"`
	Service string `json:"service"`
	Config  string `json:"config"`
}

// Options returns the options of a link's client. It reads no files that a request names.
func (a *LinkAccess) Options() ([]kgo.Opt, error) {
	seeds, err := clientconfig.Addresses(a.Bootstrap, clientconfig.ProtocolOf(a.TLS, a.Mechanism != "" || a.User != ""))
	if err != nil {
		return nil, err
	}
	opts := []kgo.Opt{kgo.SeedBrokers(seeds...), kgo.ClientID(kafkaproto.LinkClient), kgo.DialTimeout(clientconfig.DialTimeout)}
	mechanism, err := a.SASL()
	if mechanism != nil {
		opts = append(opts, kgo.SASL(mechanism))
	}
	if err != nil || !a.TLS {
		return opts, err
	}
	c := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: a.ServerName, InsecureSkipVerify: a.Insecure}
	if a.CA != nil {
		if c.RootCAs = x509.NewCertPool(); !c.RootCAs.AppendCertsFromPEM(a.CA) {
			return nil, errors.New("tls ca: no PEM certificate")
		}
	}
	if a.Cert != nil {
		c.Certificates = make([]tls.Certificate, 1)
		c.Certificates[0], err = tls.X509KeyPair(a.Cert, a.Key)
	}
	return append(opts, kgo.DialTLSConfig(c)), err
}

// SASL returns the link's SASL mechanism, or nil. It never falls back to the broker's own krb5.conf or ticket cache.
func (a *LinkAccess) SASL() (sasl.Mechanism, error) {
	if mskiam.Is(a.Mechanism) {
		return a.iamLogin()
	}
	settings := clientconfig.SASL{Mechanism: a.Mechanism, User: a.User, Token: a.Token}
	if settings == (clientconfig.SASL{}) && a.Password == "" {
		return nil, nil
	}
	if strings.EqualFold(a.Mechanism, kerberos.Mechanism) {
		k := a.Kerberos
		if k == nil || k.Keytab == nil && a.Password == "" {
			return nil, errors.New("a link needs a Kerberos keytab or password")
		}
		return kerberos.NewClient(kerberos.ClientOptions{Config: k.Config, Service: k.Service, Principal: a.User, Keytab: k.Keytab, Password: a.Password})
	}
	if err := settings.Validate(); err != nil {
		return nil, err
	}
	if a.Password == "" {
		return nil, fmt.Errorf("no password for user %s", a.User)
	}
	mechanism, known := settings.WithPassword(a.Password)
	if !known {
		return nil, fmt.Errorf("unknown SASL mechanism %.40q", a.Mechanism)
	}
	return mechanism, nil
}
