// Package mskiam is the client of AWS_MSK_IAM, Amazon MSK's SASL mechanism, for the command line and for links. It wraps franz-go's
// mechanism, which takes the region from an Amazon host name, or else from AWS_REGION or AWS_DEFAULT_REGION.
//
// A login is a presigned request for one broker's host name. It contains no secret key, but anyone who reads it can replay it for 15
// minutes, so New refuses a connection without TLS.
package mskiam

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/aws"
)

// Mechanism is the SASL name.
const Mechanism = "AWS_MSK_IAM"

// Options describe a client.
type Options struct {
	// Credentials returns the current AWS credentials; see objstore.AWSIdentity.
	Credentials func(context.Context) (accessKeyID, secret, sessionToken string, err error)
	TLS         bool // the client's connections are encrypted
	// CheckHost, if it is not nil, can refuse a broker before credentials are loaded or anything is signed.
	CheckHost func(host string) error
}

// New returns the mechanism. It signs each authentication and reauthentication with the current credentials.
func New(o Options) (sasl.Mechanism, error) {
	if !o.TLS {
		return nil, errors.New(Mechanism + " needs TLS, because its login can be replayed: use --tls, or security.protocol=SASL_SSL")
	}
	return &client{o}, nil
}

type client struct{ o Options }

// Name implements sasl.Mechanism.
func (*client) Name() string { return Mechanism }

// Authenticate implements sasl.Mechanism. address is the broker's host, with or without a port.
func (c *client) Authenticate(ctx context.Context, address string) (sasl.Session, []byte, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		host = address
	}
	if c.o.CheckHost != nil {
		if err := c.o.CheckHost(host); err != nil {
			return nil, nil, err
		}
	}
	key, secret, token, err := c.o.Credentials(ctx)
	if err != nil {
		// The cause is not wrapped: callers would mistake a network error of the identity service for one of the broker.
		return nil, nil, errors.New(Mechanism + ": " + err.Error())
	}
	auth := aws.Auth{AccessKey: key, SecretKey: secret, SessionToken: token, UserAgent: "streambus"}
	session, login, err := auth.AsManagedStreamingIAMMechanism().Authenticate(ctx, net.JoinHostPort(host, "0")) // the port is not signed
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w: set AWS_REGION", Mechanism, err)
	}
	return session, login, nil
}

// Is reports whether a mechanism's name, in any case, is Mechanism.
func Is(name string) bool { return strings.EqualFold(name, Mechanism) }
