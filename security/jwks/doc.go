// Package jwks validates OAUTHBEARER tokens. It loads the issuer's keys from a URL or a file, and refreshes them when they expire or a token
// has an unknown key ID. It verifies signatures locally and never uses token introspection.
//
// It does the I/O for security.OAuth. Package node opens an Issuer for each listener that needs one.
//
// Read token.go for validation, issuer.go for key retrieval, and signature.go for tokens of unknown keys.
// unsigned.go accepts unsecured tokens, for testing clients.
package jwks
