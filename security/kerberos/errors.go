package kerberos

import "errors"

var (
	errMalformedToken  = errors.New("malformed Kerberos token")
	errMalformedKeytab = errors.New("not a keytab, or corrupt")
	errMalformedConfig = errors.New("malformed krb5.conf")
	errMalformedReply  = errors.New("malformed ticket cache or KDC response")
	errReplay          = errors.New("the authenticator is a replay")
)

// recoverAs, when deferred, turns a panic in one of gokrb5's decoders into the error malformed.
func recoverAs(malformed error, err *error) {
	if recover() != nil {
		*err = malformed
	}
}
