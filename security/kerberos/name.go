package kerberos

import (
	"fmt"
	"slices"
	"strings"
)

// Name is a Kerberos principal name, such as kafka/host@REALM.
type Name struct {
	Components []string
	Realm      string
}

// ParseName parses NAME[/INSTANCE][@REALM].
func ParseName(text, defaultRealm string) (Name, error) {
	local, realm, hasRealm := strings.Cut(text, "@")
	if !hasRealm {
		realm = defaultRealm
	}
	name := Name{Components: strings.Split(local, "/"), Realm: realm}
	if slices.Contains(name.Components, "") || strings.Contains(realm, "@") {
		return Name{}, fmt.Errorf("invalid Kerberos principal %q: write NAME@REALM or SERVICE/HOST@REALM", text)
	}
	if realm == "" {
		return Name{}, fmt.Errorf("principal %q has no realm: append @REALM, or set default_realm in krb5.conf", text)
	}
	return name, nil
}

func (n Name) String() string { return n.withoutRealm() + "@" + n.Realm }

func (n Name) withoutRealm() string { return strings.Join(n.Components, "/") }

func (n Name) equal(o Name) bool {
	return n.Realm == o.Realm && slices.Equal(n.Components, o.Components)
}
