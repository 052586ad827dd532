package security

import (
	"fmt"
	"strings"
)

// Principal is who sends requests. Kafka writes it as "User:alice".
type Principal struct {
	Type string // UserType, unless a client logged in by a means of our own
	Name string // may be empty
}

// UserType is the type of all principals that Kafka's logins make.
const UserType = "User"

// IcebergType is the type of the principal whose ACLs apply to a topic's Iceberg table. No client can authenticate as it.
const IcebergType = "Iceberg"

// Anonymous is the principal of a connection that did not have to log in.
var Anonymous = Principal{UserType, "ANONYMOUS"}

// everybody is the principal of ACLs that hold for all.
const everybody = "User:*"

// User returns the principal of a user's name.
func User(name string) Principal { return Principal{UserType, name} }

func (p Principal) String() string { return p.Type + ":" + p.Name }

// ParsePrincipal reads "type:name". The name may contain more colons.
func ParsePrincipal(text string) (Principal, error) {
	kind, name, ok := strings.Cut(text, ":")
	if !ok {
		return Principal{}, fmt.Errorf("expected a string in format principalType:principalName but got %s", text)
	}
	return Principal{kind, name}, nil
}

// ParseSuperUsers reads the value of super.users: principals that are divided by semicolons, because names from certificates have
// commas.
func ParseSuperUsers(text string) (map[Principal]bool, error) {
	users := map[Principal]bool{}
	for part := range strings.SplitSeq(text, ";") {
		if part = strings.TrimSpace(part); part == "" {
			continue
		}
		p, err := ParsePrincipal(part)
		if err != nil {
			return nil, err
		}
		users[p] = true
	}
	return users, nil
}
