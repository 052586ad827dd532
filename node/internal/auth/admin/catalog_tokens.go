package admin

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/security"
)

// A token of the Iceberg catalog is a session like the console's, so it ends with its password and works on every node. Its session ID has
// a prefix that no cookie's has, so neither can stand in for the other.
//
// A session ends with its node, and Trino and DuckDB keep a rejected token. So a token is also signed, if possible (catalog_signer.go). The
// session still serves the nodes that cannot verify the signature, because they lack the key or the user.

const (
	catalogSessionPrefix = "catalog-"
	// maxCatalogTokens is per principal and node. It is high because each process of a query engine requests its own token.
	maxCatalogTokens = 1024
)

func (id sessionID) isCatalogToken() bool { return strings.HasPrefix(string(id), catalogSessionPrefix) }

// CatalogTokenIssuer returns a function that verifies a password, and returns a token that only CatalogUser accepts.
func (a *Authenticator) CatalogTokenIssuer(lifetime time.Duration) func(r *http.Request, user, password string) (string, time.Duration, error) {
	return func(r *http.Request, user, password string) (string, time.Duration, error) {
		if err := a.checkTransport(r); err != nil {
			return "", 0, err
		}
		verified, err := a.verifyPassword(r, user, password)
		if err := a.report(r, verified.login, err); err != nil {
			return "", 0, err
		}
		now := a.o.Now()
		secret := a.o.Signer.sign(rand.Text(), verified, now, now.Add(lifetime))
		a.o.Sessions.add(catalogSessionPrefix+idOf(secret), verified, lifetime, maxCatalogTokens)
		return fmt.Sprintf("%d_%s", a.o.Sessions.o.NodeID, secret), lifetime, nil
	}
}

// CatalogUser returns the user of a token from CatalogTokenIssuer.
func (a *Authenticator) CatalogUser(r *http.Request, token string) (rpc.User, error) {
	return a.authenticateBy(r, func(r *http.Request) (*security.Login, error) {
		prefix, secret, _ := strings.Cut(token, "_")
		if login := a.o.Signer.verify(secret, &a.o.Sources, a.o.Now()); login != nil {
			return login, nil
		}
		node, err := strconv.ParseUint(prefix, 10, 31)
		var found verifiedLogin
		if err == nil {
			found, err = a.o.Sessions.lookUpAt(r.Context(), int32(node), catalogSessionPrefix+idOf(secret))
		}
		switch {
		case errors.Is(err, security.ErrProviderUnavailable):
			return nil, err
		case err != nil || !a.o.Sources.offers(found.mechanism):
			return nil, errors.New("the catalog token has expired or was revoked, or the node that issued it has stopped: request a new one")
		}
		return found.login, nil
	})
}
