package admin

import (
	"net/http"
	"strings"

	"github.com/streambus/streambus/internal/config"
)

// Clients of the schema registry and the REST proxy were written for Confluent's servers, which ignore credentials unless they require
// them. Some always send an empty name and password, and others still have the credentials of an earlier server.

// servesConfluentAPI reports whether a request is for the schema registry or the REST proxy.
func (a *Authenticator) servesConfluentAPI(r *http.Request) bool {
	return a.o.Listener != config.AdminHTTP || strings.HasPrefix(r.URL.Path, "/schema-registry/")
}

// isVoid reports whether rejecting the Authorization header of a request would protect nothing. That holds for empty credentials and, if
// none are required, for those of no existing user. The password of an existing user protects that user's consumers, quota and audit trail.
func (a *Authenticator) isVoid(r *http.Request) bool {
	user, password, isBasic := r.BasicAuth()
	if isBasic && user == "" && password == "" {
		return true
	}
	// Any other source of users, such as LDAP or an issuer of tokens, makes credentials required.
	return !a.o.Required() && !(isBasic && a.o.Sources.hasScramUser(user))
}

// withoutVoidCredentials returns the request that is to be authenticated.
func (a *Authenticator) withoutVoidCredentials(r *http.Request) *http.Request {
	if r.Header.Get("Authorization") == "" || !a.servesConfluentAPI(r) || !a.isVoid(r) {
		return r
	}
	r = r.Clone(r.Context())
	r.Header.Del("Authorization")
	return r
}
