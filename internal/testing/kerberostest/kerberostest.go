// Package kerberostest issues Kerberos tickets for tests that run without a KDC. It opens no socket, panics on errors, and is never
// imported by production code. Start with NewTicket, give the broker the result of Keytab, and use the Ticket as a client's SASL mechanism.
package kerberostest

import (
	"context"
	"encoding/asn1"
	"time"

	"github.com/jcmturner/gokrb5/v8/gssapi"
	"github.com/jcmturner/gokrb5/v8/iana/chksumtype"
	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/iana/flags"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"
	"github.com/twmb/franz-go/pkg/sasl"
)

// Service is the principal that tickets are for by default.
const Service = "kafka/localhost@EXAMPLE.COM"

// Ticket describes a service ticket and how a client presents it. It is a sasl.Mechanism.
type Ticket struct {
	Client, Service string
	ServicePassword string // the service's key is derived from it
	EncryptionType  int32
	Start, End      time.Time
	Invalid, Mutual bool
	Authenticator   func(*types.Authenticator) // edits the authenticator; may be nil
}

// NewTicket returns a ticket for Service that is valid for an hour.
func NewTicket(client string, now time.Time) Ticket {
	return Ticket{
		Client: client, Service: Service, ServicePassword: "first", EncryptionType: etypeID.AES256_CTS_HMAC_SHA1_96, Start: now, End: now.Add(time.Hour),
	}
}

// Keytab returns a keytab with the service keys of the tickets.
func Keytab(tickets ...Ticket) []byte { return must(serviceKeys(tickets...).Marshal()) }

func serviceKeys(tickets ...Ticket) *keytab.Keytab {
	table := keytab.New()
	for i, t := range tickets {
		name, realm := types.ParseSPNString(t.Service)
		must(table, table.AddEntry(name.PrincipalNameString(), realm, t.ServicePassword, time.Unix(1, 0), uint8(i+1), t.EncryptionType))
	}
	return table
}

// Token returns the client's first message and the session key.
func (t Ticket) Token() ([]byte, types.EncryptionKey) {
	client, clientRealm := types.ParseSPNString(t.Client)
	service, realm := types.ParseSPNString(t.Service)
	options := types.NewKrbFlags()
	if t.Invalid {
		types.SetFlag(&options, flags.Invalid)
	}
	ticket, key, err := messages.NewTicket(client, clientRealm, service, realm, options, serviceKeys(t), t.EncryptionType, 1,
		t.Start.UTC(), t.Start.UTC(), t.End.UTC(), t.End.UTC())
	must(ticket, err)
	auth := must(types.NewAuthenticator(clientRealm, client))
	auth.Cksum = types.Checksum{CksumType: chksumtype.GSSAPI, Checksum: []byte{0: 16, 23: 0}}
	if t.Authenticator != nil {
		t.Authenticator(&auth)
	}
	req := must(messages.NewAPReq(ticket, key, auth))
	if t.Mutual {
		types.SetFlag(&req.APOptions, flags.APOptionMutualRequired)
	}
	body := append(must(asn1.Marshal(asn1.ObjectIdentifier(gssapi.OIDKRB5.OID()))), 1, 0)
	body = append(body, must(req.Marshal())...)
	return must(asn1.Marshal(asn1.RawValue{Class: asn1.ClassApplication, IsCompound: true, Bytes: body})), key
}

// NoSecurityLayer is the payload of a client's last message, up to the authorization id.
const NoSecurityLayer = "\x01\x00\x00\x00"

// Wrap returns a client's last message.
func Wrap(key types.EncryptionKey, payload string) []byte {
	return must(must(gssapi.NewInitiatorWrapToken([]byte(payload), key)).Marshal())
}

// Name implements sasl.Mechanism.
func (Ticket) Name() string { return "GSSAPI" }

// Authenticate implements sasl.Mechanism, without mutual authentication.
func (t Ticket) Authenticate(context.Context, string) (sasl.Session, []byte, error) {
	token, key := t.Token()
	return session{key}, token, nil
}

type session struct{ key types.EncryptionKey }

func (s session) Challenge([]byte) (bool, []byte, error) {
	return true, Wrap(s.key, NoSecurityLayer), nil
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
