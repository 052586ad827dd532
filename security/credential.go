package security

import (
	"errors"
	"time"
)

// Credential is the password, token or certificate with which a client has authenticated. Connections, streams and sessions keep it and
// check it periodically, so that none of them outlives it.
type Credential interface {
	// Check returns an error once the credential has been removed or changed, or has expired. It is safe for concurrent use.
	Check(now time.Time) error
}

// Errors of Credential.Check.
var (
	ErrCredentialRevoked = errors.New("credential was removed or changed")
	ErrCredentialExpired = errors.New("credential has expired")
)

// ErrProviderUnavailable means that a credential is neither accepted nor rejected, because the directory or token issuer that decides is
// unavailable. Mechanism.Step and Credential.Check wrap it with the cause, which is for the log only. Clients are told to retry.
var ErrProviderUnavailable = errors.New("cannot verify the credential: the directory or token issuer is unavailable, try again later")

// Check implements Credential: it checks both the expiry of the login and its credential.
func (l *Login) Check(now time.Time) error {
	if !l.Expires.IsZero() && !now.Before(l.Expires) {
		return ErrCredentialExpired
	}
	if l.Credential == nil {
		return nil
	}
	return l.Credential.Check(now)
}
