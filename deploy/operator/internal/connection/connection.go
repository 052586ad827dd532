// Package connection opens Kafka clients with the chart's TLS and SASL settings. It reads the mounted Secrets for each new connection, so a
// renewed certificate or a rotated secret needs no restart.
package connection

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/streambus/streambus/internal/text/textfile"
	"github.com/streambus/streambus/security/nodes"
)

const dialTimeout = 5 * time.Second

// Settings say how to reach the cluster.
type Settings struct {
	Bootstrap string // host:port, separated by commas
	CAFile    string // empty: no TLS
	CertFile  string // the private key and certificate chain for mutual TLS
	// SecretFile has the cluster secret. No change of users, ACLs or super.users affects a client that authenticates with it.
	SecretFile string
	User       string // for the chart of 0.5.0, which provides no SecretFile
	UsersDir   string // the mounted Secret of the chart's sasl.secretName
}

// AddFlags defines a flag for each setting.
func (s *Settings) AddFlags(flags *flag.FlagSet) {
	flags.StringVar(&s.Bootstrap, "bootstrap", "", "bootstrap servers, separated by commas")
	flags.StringVar(&s.CAFile, "tls-ca", "", "PEM file with the CA certificates; enables TLS")
	flags.StringVar(&s.CertFile, "tls-cert", "", "PEM file with the private key and certificate chain for mutual TLS")
	flags.StringVar(&s.SecretFile, "cluster-secret-file", "", "authenticate with the nodes' cluster.secret.file")
	flags.StringVar(&s.User, "sasl-user", "", "super user for SCRAM-SHA-512; enables SASL")
	flags.StringVar(&s.UsersDir, "sasl-dir", "", "directory with the file password, or else the file users")
}

// Open returns a client. It does not connect yet.
func (s Settings) Open(extra ...kgo.Opt) (*kgo.Client, error) {
	switch {
	case s.Bootstrap == "":
		return nil, errors.New("--bootstrap is required")
	case s.CertFile != "" && s.CAFile == "":
		return nil, errors.New("--tls-cert needs --tls-ca")
	case s.SecretFile != "" && s.User != "":
		return nil, errors.New("set either --cluster-secret-file or --sasl-user")
	case (s.User == "") != (s.UsersDir == ""):
		return nil, errors.New("set --sasl-user and --sasl-dir together")
	}
	opts := []kgo.Opt{kgo.SeedBrokers(strings.Split(s.Bootstrap, ",")...), kgo.ClientID("streambus-operator"), kgo.Dialer(s.dial)}
	if s.SecretFile != "" {
		opts = append(opts, kgo.SASL(nodes.ClientMechanism(func() ([]byte, error) { return os.ReadFile(s.SecretFile) })))
	}
	if s.User != "" {
		opts = append(opts, kgo.SASL(scram.Sha512(func(context.Context) (scram.Auth, error) {
			password, err := s.password()
			return scram.Auth{User: s.User, Pass: password}, err
		})))
	}
	return kgo.NewClient(append(opts, extra...)...)
}

func (s Settings) dial(ctx context.Context, network, address string) (net.Conn, error) {
	dialer := &net.Dialer{Timeout: dialTimeout}
	if s.CAFile == "" {
		return dialer.DialContext(ctx, network, address)
	}
	authorities, err := textfile.Read(os.ReadFile, s.CAFile)
	if err != nil {
		return nil, err
	}
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	if !config.RootCAs.AppendCertsFromPEM(authorities) {
		return nil, fmt.Errorf("%s contains no PEM certificate", s.CAFile)
	}
	if s.CertFile != "" {
		certificate, err := textfile.ReadKeyPair(os.ReadFile, s.CertFile, s.CertFile)
		if err != nil {
			return nil, fmt.Errorf("load %s: %w", s.CertFile, err)
		}
		config.Certificates = []tls.Certificate{certificate}
	}
	return (&tls.Dialer{NetDialer: dialer, Config: config}).DialContext(ctx, network, address)
}

var initialUser = regexp.MustCompile(`(?m)SCRAM-SHA-512=\[(.*)\]\s*$`)

// password follows the chart's files/password.sh: the key "password" takes precedence over the list of initial users.
func (s Settings) password() (string, error) {
	text, err := textfile.Read(os.ReadFile, filepath.Join(s.UsersDir, "password"))
	if !errors.Is(err, fs.ErrNotExist) {
		return strings.NewReplacer("\r", "", "\n", "").Replace(string(text)), err
	}
	if text, err = textfile.Read(os.ReadFile, filepath.Join(s.UsersDir, "users")); err != nil {
		return "", err
	}
	for _, match := range initialUser.FindAllStringSubmatch(string(text), -1) {
		fields := map[string]string{}
		for field := range strings.SplitSeq(match[1], ",") {
			key, value, _ := strings.Cut(field, "=")
			if len(value) >= 2 && value[0] == '"' && value[len(value)-1] == '"' {
				value = value[1 : len(value)-1]
			}
			fields[key] = value
		}
		if fields["name"] == s.User && fields["password"] != "" {
			return fields["password"], nil
		}
	}
	return "", fmt.Errorf("the Secret of sasl.secretName has no SCRAM-SHA-512 password for %s: add it in the key \"password\"", s.User)
}
