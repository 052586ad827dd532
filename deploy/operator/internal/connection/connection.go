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
	"net"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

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
}

// AddFlags defines a flag for each setting.
func (s *Settings) AddFlags(flags *flag.FlagSet) {
	flags.StringVar(&s.Bootstrap, "bootstrap", "", "bootstrap servers, separated by commas")
	flags.StringVar(&s.CAFile, "tls-ca", "", "PEM file with the CA certificates; enables TLS")
	flags.StringVar(&s.CertFile, "tls-cert", "", "PEM file with the private key and certificate chain for mutual TLS")
	flags.StringVar(&s.SecretFile, "cluster-secret-file", "", "authenticate with the nodes' cluster.secret.file")
}

// Open returns a client. It does not connect yet.
func (s Settings) Open(extra ...kgo.Opt) (*kgo.Client, error) {
	switch {
	case s.Bootstrap == "":
		return nil, errors.New("--bootstrap is required")
	case s.CertFile != "" && s.CAFile == "":
		return nil, errors.New("--tls-cert needs --tls-ca")
	}
	opts := []kgo.Opt{kgo.SeedBrokers(strings.Split(s.Bootstrap, ",")...), kgo.ClientID("streambus-operator"), kgo.Dialer(s.dial)}
	if s.SecretFile != "" {
		opts = append(opts, kgo.SASL(nodes.ClientMechanism(func() ([]byte, error) { return os.ReadFile(s.SecretFile) })))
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
