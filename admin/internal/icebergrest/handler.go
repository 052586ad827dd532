// Package icebergrest serves the built-in catalog of Iceberg topics with the read-only part of Iceberg's REST catalog API. Package admin
// authenticates the requests and applies the HTTP budgets. The catalog hands out metadata, and never credentials for the warehouse.
//
// handler.go has the routes, endpoints.go implements them with the topics' ACLs, and errors.go has Iceberg's error model. names.go maps
// the clients' identifiers to tables, and tokens.go exchanges passwords for tokens.
package icebergrest

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/audit"
)

// Prefix is the catalog's path on the admin listener.
const Prefix = "/iceberg"

// TokenRoute is the catalog's OAuth 2 token endpoint.
const TokenRoute = "POST /iceberg/v1/oauth/tokens"

// warehouseTimeout bounds the object store requests of one HTTP request.
const warehouseTimeout = 30 * time.Second

// Catalog reads the tables in the warehouse. A table's topic is the part of its name before the first "~".
type Catalog interface {
	// Tables returns the sorted names.
	Tables(context.Context) ([]string, error)
	// Load returns fs.ErrNotExist if there is no such table.
	Load(ctx context.Context, name string) (location string, metadata []byte, err error)
	// ClientConfig returns the properties with which clients reach the object store.
	ClientConfig() map[string]string
}

// Rights reports whether a client may perform an operation on a resource or, if name is empty, on any of that type.
type Rights = func(operation kmsg.ACLOperation, on kmsg.ACLResourceType, name string) bool

// Options are the node's parts of the handler.
type Options struct {
	Catalog Catalog
	Rights  func(security.Client) Rights
	Audit   func(audit.Event)
	// Failed receives the errors of Catalog. Clients do not, because an object's key may name a topic that ACLs hide.
	Failed func(error)
}

// endpoint returns a value to encode as JSON, or nil for no content.
type endpoint func(*call) (any, error)

// routes are the endpoints that /v1/config advertises.
var routes = []struct {
	pattern string
	serve   endpoint
}{
	{"GET /iceberg/v1/namespaces", (*call).listNamespaces},
	{"GET /iceberg/v1/namespaces/{namespace}", (*call).loadNamespace},
	{"HEAD /iceberg/v1/namespaces/{namespace}", (*call).namespaceExists},
	{"GET /iceberg/v1/namespaces/{namespace}/tables", (*call).listTables},
	{"GET /iceberg/v1/namespaces/{namespace}/tables/{table}", (*call).loadTable},
	{"HEAD /iceberg/v1/namespaces/{namespace}/tables/{table}", (*call).tableExists},
	{"POST /iceberg/v1/namespaces/{namespace}/tables/{table}/metrics", (*call).dropMetrics},
	{"GET /iceberg/v1/namespaces/{namespace}/views", (*call).listViews},
}

// New returns the handler for the paths below Prefix. o is nil on a node without a catalog. caller returns the authenticated client of a
// request, or an error with one of Kafka's codes.
func New(o *Options, caller func(context.Context) (security.Client, error)) http.Handler {
	handle := func(serve endpoint) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			who, err := caller(r.Context())
			if err != nil {
				writeError(w, err)
				return
			}
			ctx, cancel := context.WithTimeout(r.Context(), warehouseTimeout)
			defer cancel()
			result, err := serve(&call{o: o, request: r.WithContext(ctx), who: who})
			if err != nil {
				writeError(w, err)
				return
			}
			writeResult(w, r, result)
		}
	}
	if o == nil {
		return handle(func(*call) (any, error) { return nil, errNoCatalog })
	}
	mux := http.NewServeMux()
	for _, route := range routes {
		mux.Handle(route.pattern, handle(route.serve))
	}
	mux.Handle("GET /iceberg/v1/config", handle((*call).config))
	mux.HandleFunc(TokenRoute, rejectTokenRequest)
	mux.Handle("/", handle((*call).unsupported))
	return mux
}

// WithoutPlaceholderToken removes the header that PyIceberg sends when it has no credentials, so that such a request counts as
// unauthenticated instead of having an invalid token.
func WithoutPlaceholderToken(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") == "Bearer None" {
			r = r.Clone(r.Context())
			r.Header.Del("Authorization")
		}
		next.ServeHTTP(w, r)
	})
}

func writeResult(w http.ResponseWriter, r *http.Request, result any) {
	if result == nil {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	body, err := json.Marshal(result)
	if err != nil {
		writeError(w, err)
		return
	}
	etag := fmt.Sprintf(`"%x"`, sha256.Sum256(body))
	w.Header().Set("ETag", etag)
	if strings.Contains(r.Header.Get("If-None-Match"), etag) {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	writeJSON(w, http.StatusOK, body)
}

// writeJSON uses a single write, so that the budget charges the whole body to the caller.
func writeJSON(w http.ResponseWriter, status int, body []byte) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "private, no-cache")
	w.WriteHeader(status)
	_, _ = w.Write(body) // the connection is closed if this fails
}
