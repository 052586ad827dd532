package cli

import (
	"io"
	"strings"

	"github.com/streambus/streambus/admin/operations"
)

// hidden is shown instead of a secret.
const hidden = "********"

// ShownProfile is a profile without its secrets.
type ShownProfile struct {
	Name      string     `json:"name"`
	Current   bool       `json:"current"`
	File      string     `json:"file,omitempty"`
	Bootstrap []string   `json:"bootstrap"`
	ClientID  string     `json:"clientId,omitempty"`
	TLS       *ShownTLS  `json:"tls,omitempty"`
	SASL      *ShownSASL `json:"sasl,omitempty"`
}

// ShownTLS has the names of files, never their content.
type ShownTLS struct {
	CA         string `json:"ca,omitempty"`
	Cert       string `json:"cert,omitempty"`
	Key        string `json:"key,omitempty"`
	ServerName string `json:"serverName,omitempty"`
	Insecure   bool   `json:"insecure"`
}

// ShownSASL has stars instead of a password.
type ShownSASL struct {
	Mechanism    string `json:"mechanism"`
	User         string `json:"user"`
	Token        bool   `json:"token,omitempty"`
	Password     string `json:"password,omitempty"`
	PasswordFile string `json:"passwordFile,omitempty"`

	Kerberos operations.Kerberos `json:"kerberos,omitzero"`
	AWS      operations.AWS      `json:"aws,omitzero"`
	Issuer   string              `json:"issuer,omitempty"` // of streambus login
}

// Show returns a profile without its secrets.
func (p *Profiles) Show(name string) (*ShownProfile, error) {
	if name == "" {
		name = p.Current
	}
	if name == "" {
		return nil, operations.Usagef("no current profile: specify a name")
	}
	profile, err := p.Get(name)
	if err != nil {
		return nil, err
	}
	s := &ShownProfile{Name: name, Current: name == p.Current, File: p.path, Bootstrap: profile.Bootstrap, ClientID: profile.ClientID}
	if t := profile.TLS; t.InUse() {
		s.TLS = &ShownTLS{CA: t.CA, Cert: t.Cert, Key: t.Key, ServerName: t.ServerName, Insecure: t.Insecure}
	}
	if l := profile.SASL; l != (operations.SASL{}) {
		s.SASL = &ShownSASL{Mechanism: l.Mechanism, User: l.User, Token: l.Token, PasswordFile: l.PasswordFile, Kerberos: l.Kerberos, AWS: l.AWS, Issuer: StoredOIDC(l).Issuer}
		if s.SASL.Mechanism == "" {
			s.SASL.Mechanism = operations.Mechanisms[0]
		}
		if l.AWS.ExternalID != "" {
			s.SASL.AWS.ExternalID = hidden
		}
		if l.Password != "" {
			s.SASL.Password = hidden
		}
	}
	return s, nil
}

// WriteTable prints one line for each value.
func (s *ShownProfile) WriteTable(w io.Writer) error {
	t := NewTableWriter(w)
	row := func(name, value string) {
		if value != "" {
			t.Row(name, value)
		}
	}
	row("name", s.Name)
	row("file", s.File)
	row("bootstrap", strings.Join(s.Bootstrap, ","))
	row("client id", s.ClientID)
	if s.TLS != nil {
		row("tls", "on")
		row("tls ca", s.TLS.CA)
		row("tls certificate", s.TLS.Cert)
		row("tls key", s.TLS.Key)
		row("tls server name", s.TLS.ServerName)
		if s.TLS.Insecure {
			row("tls verification", "off")
		}
	}
	if s.SASL != nil {
		row("sasl mechanism", s.SASL.Mechanism)
		row("sasl user", s.SASL.User)
		if s.SASL.Token {
			row("sasl token", "yes")
		}
		row("sasl issuer", s.SASL.Issuer)
		row("sasl password", s.SASL.Password)
		row("sasl password file", s.SASL.PasswordFile)
		row("kerberos keytab", s.SASL.Kerberos.Keytab)
		row("kerberos service", s.SASL.Kerberos.Service)
		row("kerberos config", s.SASL.Kerberos.Config)
		row("kerberos ticket cache", s.SASL.Kerberos.TicketCache)
		row("aws profile", s.SASL.AWS.Profile)
		row("aws role", s.SASL.AWS.RoleARN)
		row("aws session name", s.SASL.AWS.SessionName)
		row("aws external id", s.SASL.AWS.ExternalID)
		row("aws sts region", s.SASL.AWS.STSRegion)
	}
	return t.Flush()
}

// ProfileList is sorted by name.
type ProfileList []*ShownProfile

// List returns all profiles.
func (p *Profiles) List() ProfileList {
	list := ProfileList{}
	for _, name := range p.Names() {
		s, err := p.Show(name)
		if err != nil {
			continue // can't happen: Names has just returned it
		}
		s.File = ""
		list = append(list, s)
	}
	return list
}

// WriteTable prints one line for each profile; a star marks the current one.
func (l ProfileList) WriteTable(w io.Writer) error {
	t := NewTableWriter(w, "", "NAME", "BOOTSTRAP", "TLS", "SASL")
	for _, s := range l {
		star, tls, sasl := "", "-", "-"
		if s.Current {
			star = "*"
		}
		if s.TLS != nil {
			tls = "on"
		}
		if s.SASL != nil {
			sasl = s.SASL.Mechanism
			if s.SASL.User != "" {
				sasl += " as " + s.SASL.User
			}
		}
		t.Row(star, s.Name, strings.Join(s.Bootstrap, ","), tls, sasl)
	}
	return t.Flush()
}
