package security

import (
	"errors"
	"fmt"
	"time"
)

// Mechanism is the server's side of one login by SASL.
type Mechanism interface {
	// Step takes the client's next message and returns the answer to it. The login goes on until it returns a Login, which the answer
	// goes along with, or an error, which is a *LoginError or wraps ErrProviderUnavailable, and has no answer.
	// A nil answer with a Login means that the mechanism has no last message.
	Step(now time.Time, message []byte) (answer []byte, login *Login, err error)
}

// Login is what a successful login says about the client.
type Login struct {
	Principal Principal
	Expires   time.Time // when the credential ends; zero if it doesn't
	ByToken   bool      // by a delegation token, which may not ask for another one
	TokenID   string    // of that token, after a SASL exchange
	// Credential detects revocation; nil if the mechanism can't. For SASL mechanisms its Check must not block.
	Credential Credential
	Groups     Groups
}

// LoginError says why a login failed.
type LoginError struct {
	Reason    string // for the log
	ForClient string // what the client is told; empty for Kafka's general text, which tells an attacker nothing
	User      string // the claimed name, for the audit log; empty for an unknown user, whose name may be a misplaced password
}

func (e *LoginError) Error() string { return e.Reason }

// WithUser returns err as a *LoginError with the name that the client claimed, or nil if err is nil.
func WithUser(err error, user string) error {
	if err == nil {
		return nil
	}
	named := &LoginError{Reason: err.Error(), User: user}
	if e, ok := errors.AsType[*LoginError](err); ok {
		named.ForClient = e.ForClient
	}
	return named
}

// refused makes an error whose text is for the log alone.
func refused(format string, args ...any) error {
	return &LoginError{Reason: fmt.Sprintf(format, args...)}
}

// refusedPublicly makes an error whose text the client is told.
func refusedPublicly(format string, args ...any) error {
	text := fmt.Sprintf(format, args...)
	return &LoginError{Reason: text, ForClient: text}
}

var errLoginOver = refused("unexpected SASL message after authentication")

// LoginErrorText is what a client is told about a failed login, in Kafka's words. again says that it was logged in before.
func LoginErrorText(err error, mechanism string, again bool) string {
	var e *LoginError
	if errors.As(err, &e) && e.ForClient != "" {
		return e.ForClient
	}
	during := "authentication"
	if again {
		during = "re-authentication"
	}
	return fmt.Sprintf("Authentication failed during %s due to invalid credentials with SASL mechanism %s", during, mechanism)
}
