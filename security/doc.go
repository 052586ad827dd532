// Package security implements authentication, authorization and quota selection: principals, ACLs, SASL mechanisms and principal mapping. It
// behaves like Apache Kafka, except where a comment says "not as Kafka".
//
// The package is pure: it has no goroutine, lock, clock, randomness or socket. Expensive work happens when a rule changes or a client
// authenticates, never per request. The controller keeps its values in the metadata image, and the broker evaluates them.
//
// Read rules.go and authorizer.go for ACLs, login.go for SASL, and principal_mapping.go for certificate names.
//
// Subpackages, which may do I/O:
//   - audit writes the audit log.
//   - certs loads and reloads TLS keystores.
//   - jwks validates OAUTHBEARER tokens against the issuer's keys.
//   - jwt reads the claims of a token, and openid discovers the endpoints of its issuer.
//   - mskiam is the client of Amazon MSK's SASL mechanism.
//   - kerberos verifies GSSAPI tickets with a keytab, and obtains tickets for the CLI and links.
//   - nodes has the handshakes with which nodes authenticate each other.
package security
