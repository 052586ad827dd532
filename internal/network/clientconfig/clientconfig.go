// Package clientconfig interprets the settings of a Kafka client that the command line and cluster links share: bootstrap addresses and SASL
// mechanisms with a password. It reads no files and no environment variables, because a broker also applies it to the settings of links.
package clientconfig

import (
	"errors"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// DialTimeout limits one attempt to connect.
const DialTimeout = 5 * time.Second

// SASL names a mechanism and its user.
type SASL struct {
	Mechanism string // in any case; empty means PLAIN
	User      string
	Token     bool // User and the password are the id and the HMAC of a delegation token
}

// Validate rejects a missing user, and a delegation token with a mechanism other than SCRAM.
func (s SASL) Validate() error {
	mechanism := strings.ToUpper(s.Mechanism)
	if s.User == "" && mechanism != "OAUTHBEARER" && mechanism != "GSSAPI" {
		return errors.New("SASL needs a user")
	}
	if s.Token && !strings.HasPrefix(mechanism, "SCRAM-") {
		return errors.New("a delegation token needs the mechanism SCRAM-SHA-256 or SCRAM-SHA-512")
	}
	return nil
}

// WithPassword returns the mechanism, or false if it is unknown or GSSAPI. The password of OAUTHBEARER is the token.
func (s SASL) WithPassword(password string) (sasl.Mechanism, bool) {
	switch strings.ToUpper(s.Mechanism) {
	case "", "PLAIN":
		return plain.Auth{User: s.User, Pass: password}.AsMechanism(), true
	case "SCRAM-SHA-256":
		return scram.Auth{User: s.User, Pass: password, IsToken: s.Token}.AsSha256Mechanism(), true
	case "SCRAM-SHA-512":
		return scram.Auth{User: s.User, Pass: password, IsToken: s.Token}.AsSha512Mechanism(), true
	case "OAUTHBEARER":
		return oauth.Auth{Token: password}.AsMechanism(), true
	}
	return nil, false
}
