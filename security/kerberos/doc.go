// Package kerberos implements SASL/GSSAPI (RFC 4752) over Kerberos 5 (RFC 4120, RFC 4121).
//
// acceptor.go verifies service tickets with a keytab and never contacts a KDC. exchange.go is the server's side of the SASL exchange, and
// replay.go the replay cache. client.go authenticates commands and links. config.go, keytab.go and name.go parse what both sides need.
//
// The server uses gokrb5 only to decode and decrypt. Its service.VerifyAPREQ trusts the realm that the client states in the authenticator,
// and has a global cache and the system clock. Its decoders panic on some malformed input, so the entry points here recover.
package kerberos

// Mechanism is the name of the SASL mechanism.
const Mechanism = "GSSAPI"

// LoginModule is the JAAS class whose options name the principal and its keytab.
const LoginModule = "com.sun.security.auth.module.Krb5LoginModule"
