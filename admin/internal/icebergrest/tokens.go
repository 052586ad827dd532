package icebergrest

import (
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

const (
	// tokenPrefix distinguishes the catalog's tokens from those of an identity provider.
	tokenPrefix          = "streambus_catalog_"
	maxTokenRequestBytes = 16 << 10
	tokenExchangeGrant   = "urn:ietf:params:oauth:grant-type:token-exchange"
)

// IssueToken verifies a user's password, and returns a bearer token for the catalog. Its errors are shown to the client. A request that
// is rejected whatever its password has ErrClusterAuthorizationFailed.
type IssueToken = func(r *http.Request, user, password string) (token string, lifetime time.Duration, err error)

// NewTokenHandler serves the client credentials grant (RFC 6749, section 4.4), with a user and a password as the client's id and secret.
// A token never yields another one, which would keep a stolen token alive.
func NewTokenHandler(issue IssueToken) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Body = http.MaxBytesReader(w, r.Body, maxTokenRequestBytes)
		if err := r.ParseForm(); err != nil {
			writeOAuthError(w, http.StatusBadRequest, "invalid_request", "the body must be a form of at most 16 KiB")
			return
		}
		user, password, hasPassword := r.BasicAuth()
		if !hasPassword {
			user = r.PostForm.Get("client_id")
			password = r.PostForm.Get("client_secret")
		}
		// Java replaces an expired token by an exchange with Basic authentication.
		switch grant := r.PostForm.Get("grant_type"); {
		case grant != "client_credentials" && (grant != tokenExchangeGrant || !hasPassword):
			writeOAuthError(w, http.StatusBadRequest, "unsupported_grant_type", "use the grant client_credentials; in Java, set token-exchange-enabled=false")
			return
		case user == "" || password == "":
			writeOAuthError(w, http.StatusUnauthorized, "invalid_client", "client_id and client_secret must be a user and its password")
			return
		}
		token, lifetime, err := issue(r, user, password)
		switch {
		case errors.Is(err, kafkaproto.ErrClusterAuthorizationFailed):
			writeOAuthError(w, http.StatusBadRequest, "unauthorized_client", err.Error())
		case errors.Is(err, security.ErrProviderUnavailable):
			w.Header().Set("Retry-After", "5")
			writeOAuthError(w, http.StatusServiceUnavailable, "temporarily_unavailable", err.Error())
		case err != nil:
			writeOAuthError(w, http.StatusUnauthorized, "invalid_client", err.Error())
		default:
			writeOAuth(w, http.StatusOK, object{
				"access_token": tokenPrefix + token, "token_type": "bearer", "expires_in": int64(lifetime / time.Second), "scope": "catalog",
				"issued_token_type": "urn:ietf:params:oauth:token-type:access_token",
			})
		}
	})
}

// TokenOf returns the token from IssueToken that authenticates a request, if there is one.
func TokenOf(r *http.Request) (token string, ok bool) {
	scheme, credential, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	token, ok = strings.CutPrefix(credential, tokenPrefix)
	return token, ok && strings.EqualFold(scheme, "Bearer")
}

func writeOAuthError(w http.ResponseWriter, status int, code, description string) {
	if status == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", `Basic realm="StreamBus", charset="UTF-8"`)
	}
	writeOAuth(w, status, object{"error": code, "error_description": description})
}

func writeOAuth(w http.ResponseWriter, status int, response object) {
	body, _ := json.Marshal(response) // it has only strings and numbers
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_, _ = w.Write(body) // the connection is closed if this fails
}
