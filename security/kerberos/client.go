package kerberos

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/jcmturner/gokrb5/v8/client"
	"github.com/jcmturner/gokrb5/v8/config"
	"github.com/jcmturner/gokrb5/v8/credentials"
	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/types"
	"github.com/twmb/franz-go/pkg/sasl"
	saslkerberos "github.com/twmb/franz-go/pkg/sasl/kerberos"
)

// ClientOptions are a client's credentials: a keytab, else a password, else a ticket cache.
type ClientOptions struct {
	Config      string // result of Config.ClientText
	Service     string // first component of the brokers' principals
	Principal   string // optional with a ticket cache
	Keytab      []byte
	Password    string
	TicketCache string // path of a file; read for each connection, so that a later kinit counts
}

// initiator gets a ticket for each connection. A lasting gokrb5 client would need a goroutine that renews tickets, and an owner to stop it.
type initiator struct {
	o      ClientOptions
	config *config.Config
}

// NewClient returns the mechanism for a Kafka client. It checks the credentials as far as it can without a KDC.
func NewClient(o ClientOptions) (_ sasl.Mechanism, err error) {
	defer recoverAs(errMalformedConfig, &err)
	c, err := config.NewFromString(o.Config)
	if err != nil && !errors.As(err, &config.UnsupportedDirective{}) {
		return nil, fmt.Errorf("%w: %w", errMalformedConfig, err)
	}
	c.LibDefaults.DefaultTktEnctypeIDs = aesTypes
	c.LibDefaults.DefaultTGSEnctypeIDs = aesTypes
	i := &initiator{o, c}
	if _, err := i.newKDCClient(); err != nil {
		return nil, err
	}
	return i, nil
}

func (i *initiator) newKDCClient() (*client.Client, error) {
	if i.o.Keytab == nil && i.o.Password == "" {
		c, err := i.fromTicketCache()
		if err != nil {
			return nil, fmt.Errorf("ticket cache %s: %w (run kinit, or use a keytab)", i.o.TicketCache, err)
		}
		return c, nil
	}
	name, err := ParseName(i.o.Principal, i.config.LibDefaults.DefaultRealm)
	if err != nil {
		return nil, err
	}
	noFAST := client.DisablePAFXFAST(true) // Active Directory does not negotiate it
	if i.o.Keytab == nil {
		return client.NewWithPassword(name.withoutRealm(), name.Realm, i.o.Password, i.config, noFAST), nil
	}
	table, err := parseKeytab(i.o.Keytab)
	if err != nil {
		return nil, fmt.Errorf("keytab: %w", err)
	}
	keys, err := keysOf(table, name)
	if err != nil {
		return nil, fmt.Errorf("keytab: %w", err)
	}
	narrowed := *i.config
	narrowed.LibDefaults.DefaultTktEnctypeIDs = requestedTypes(keys)
	return client.NewWithKeytab(name.withoutRealm(), name.Realm, table, &narrowed, noFAST), nil
}

// requestedTypes returns the encryption types that a client with these keys lists for the KDC. The KDC may know more keys than the keytab,
// and encrypts its response with a listed type, so the keytab's types come first. It also picks the session key from the list, and most
// realms allow only the SHA-1 types for that.
func requestedTypes(keys []types.EncryptionKey) []int32 {
	ids := slices.DeleteFunc(slices.Clone(aesTypes), func(id int32) bool {
		return !slices.ContainsFunc(keys, func(k types.EncryptionKey) bool { return k.KeyType == id })
	})
	if slices.Contains(ids, etypeID.AES256_CTS_HMAC_SHA1_96) || slices.Contains(ids, etypeID.AES128_CTS_HMAC_SHA1_96) {
		return ids
	}
	return append(ids, etypeID.AES256_CTS_HMAC_SHA1_96, etypeID.AES128_CTS_HMAC_SHA1_96)
}

func (i *initiator) fromTicketCache() (_ *client.Client, err error) {
	defer recoverAs(errMalformedReply, &err)
	cache, err := credentials.LoadCCache(i.o.TicketCache)
	if err != nil {
		return nil, err
	}
	owner := Name{cache.GetClientPrincipalName().NameString, cache.GetClientRealm()}
	if !slices.Contains([]string{"", owner.String(), owner.withoutRealm()}, i.o.Principal) {
		return nil, fmt.Errorf("it belongs to %s, not to %s", owner, i.o.Principal)
	}
	return client.NewFromCCache(cache, i.config)
}

// Name implements sasl.Mechanism.
func (*initiator) Name() string { return Mechanism }

// Authenticate implements sasl.Mechanism. address is the broker's host, with or without a port.
func (i *initiator) Authenticate(ctx context.Context, address string) (_ sasl.Session, _ []byte, err error) {
	defer recoverAs(errMalformedReply, &err)
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		host = address
	}
	host = strings.ToLower(host)
	kdc, err := i.newKDCClient()
	if err != nil {
		return nil, nil, err
	}
	defer kdc.Destroy()
	session, token, err := saslkerberos.Auth{Client: kdc, Service: i.o.Service}.AsMechanism().Authenticate(ctx, net.JoinHostPort(host, "0"))
	if err != nil {
		return nil, nil, fmt.Errorf("cannot get a Kerberos ticket for %s/%s: %w", i.o.Service, host, err)
	}
	return session, token, nil
}
