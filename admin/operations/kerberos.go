package operations

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/security/kerberos"
	"github.com/streambus/streambus/security/mskiam"
)

// Kerberos has the settings of the mechanism GSSAPI. Without a keytab or a password, the client uses the ticket cache of kinit.
type Kerberos struct {
	Keytab      string `yaml:"keytab,omitempty" json:"keytab,omitempty"`
	Service     string `yaml:"service,omitempty" json:"service,omitempty"`          // of the brokers' principals; empty: kafka
	Config      string `yaml:"config,omitempty" json:"config,omitempty"`            // empty: KRB5_CONFIG, else /etc/krb5.conf
	TicketCache string `yaml:"ticket-cache,omitempty" json:"ticketCache,omitempty"` // empty: KRB5CCNAME, else the system's default
}

// UsesKerberos reports whether the mechanism is GSSAPI.
func (s SASL) UsesKerberos() bool { return strings.EqualFold(s.Mechanism, kerberos.Mechanism) }

func (s SASL) kerberosLogin() (sasl.Mechanism, error) {
	o, err := s.kerberosOptions()
	if err != nil {
		return nil, err
	}
	return kerberos.NewClient(o)
}

// kerberosOptions reads the files that the settings name.
func (s SASL) kerberosOptions() (kerberos.ClientOptions, error) {
	k := s.Kerberos
	o := kerberos.ClientOptions{Principal: s.User, Service: cmp.Or(k.Service, "kafka")}
	config, err := kerberos.ReadConfig(env.System().FS, k.Config)
	if err != nil {
		return o, fmt.Errorf("krb5.conf: %w", err)
	}
	o.Config = config.ClientText()
	switch {
	case k.Keytab == "" && s.Password == "" && s.PasswordFile == "":
		o.TicketCache, err = ticketCacheFile(cmp.Or(k.TicketCache, os.Getenv("KRB5CCNAME"), config.DefaultTicketCache(), "/tmp/krb5cc_%{uid}"))
	case s.User == "":
		err = Usagef("a keytab or password needs its Kerberos principal: set --sasl-user")
	case k.Keytab != "":
		o.Keytab, err = os.ReadFile(k.Keytab)
	default:
		o.Password, err = s.ReadPassword()
	}
	return o, err
}

func ticketCacheFile(name string) (string, error) {
	if kind, _, typed := strings.Cut(name, ":"); typed && kind != "FILE" && !strings.Contains(kind, "/") {
		return "", fmt.Errorf("ticket cache %s is not a file: set KRB5CCNAME=FILE:PATH and run kinit, or use a keytab", name)
	}
	return strings.ReplaceAll(strings.TrimPrefix(name, "FILE:"), "%{uid}", strconv.Itoa(os.Getuid())), nil
}

var errLinkTicketCache = Usagef("a link needs a Kerberos keytab or password, because tickets from kinit expire: set --sasl-keytab in its profile")

// readLinkCredentials stores the secrets of a link.
func readLinkCredentials(a *LinkAccess, s SASL) (err error) {
	if mskiam.Is(s.Mechanism) {
		a.AWS, err = s.AWS.forLink()
		return err
	}
	if !s.UsesKerberos() {
		a.Password, err = s.ReadPassword()
		return err
	}
	o, err := s.kerberosOptions()
	if o.TicketCache != "" {
		return errLinkTicketCache
	}
	a.Password = o.Password
	a.Kerberos = &LinkKerberos{Keytab: o.Keytab, Service: o.Service, Config: o.Config}
	return err
}
