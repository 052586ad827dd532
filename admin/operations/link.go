package operations

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/text/textfile"
	"github.com/streambus/streambus/migration/link/wire"
)

// The request of AskLink, and its parts.
type (
	LinkRequest  = wire.LinkRequest
	LinkUser     = wire.LinkUser
	LinkSettings = wire.LinkSettings
	LinkAccess   = wire.LinkAccess
	LinkKerberos = wire.LinkKerberos
)

// LinkAccess reads the files that the target names. It rejects TLSForHost, because the brokers need the certificates themselves, and
// those cannot be extracted from a tls.Config.
func (t Target) LinkAccess() (*LinkAccess, error) {
	if t.SASL.usesOIDC() {
		return nil, Usagef("a link cannot refresh the token of streambus login: give it credentials of its own")
	}
	if t.TLSForHost != nil {
		return nil, Usagef("a link cannot use TLSForHost: name PEM files in the target's TLS settings instead")
	}
	a := &LinkAccess{
		TLS: t.TLS.InUse(), ServerName: t.TLS.ServerName, Insecure: t.TLS.Insecure, Mechanism: t.SASL.Mechanism, User: t.SASL.User, Token: t.SASL.Token,
	}
	_, err := t.securityOptions()
	if err == nil {
		a.Bootstrap, err = t.Addresses()
	}
	if err == nil && t.SASL != (SASL{}) {
		err = readLinkCredentials(a, t.SASL)
	}
	for to, file := range map[*[]byte]string{&a.CA: t.TLS.CA, &a.Cert: t.TLS.Cert, &a.Key: t.TLS.Key} {
		if err == nil && file != "" {
			*to, err = textfile.Read(os.ReadFile, file)
		}
	}
	return a, err
}

// CallLink sends a request about links, and decodes the response into result.
func CallLink(ctx context.Context, to kmsg.Requestor, request, result any) error {
	return extension.Link.Do(ctx, to, request, result)
}

// AskLink sends a request to the first bootstrap address that responds, once. It uses no broker that the metadata names: those of a standby
// may belong to the other cluster.
func AskLink(ctx context.Context, t Target, r LinkRequest) (*LinkAnswer, error) {
	client, err := t.connect(ctx, kgo.RequestTimeoutOverhead(max(t.timeout(), minOverhead)))
	if err != nil {
		return nil, err
	}
	defer client.Close()
	response := &LinkAnswer{}
	for _, seed := range client.SeedBrokers() {
		if _, err = kmsg.NewPtrDescribeClusterRequest().RequestWith(ctx, seed); err == nil {
			err = explainLostResponse(r, CallLink(ctx, seed, r, response))
			break
		}
	}
	if err != nil {
		return nil, fmt.Errorf("link %s: %w", strings.Replace(r.Op, "back-copy", "back --copy", 1), err)
	}
	return response, nil
}

// explainLostResponse says that a command may have taken effect, if its connection has failed or timed out.
func explainLostResponse(r LinkRequest, err error) error {
	_, isNet := errors.AsType[net.Error](err)
	lost := isNet || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, context.Canceled)
	if !lost || r.DryRun || r.Op == "describe" {
		return err
	}
	return fmt.Errorf("the broker has not responded, so the outcome is unknown: see `streambus link describe %s`: %w", r.Name, err)
}

// LinkAnswer is the response to every command about links.
type LinkAnswer wire.LinkResponse
