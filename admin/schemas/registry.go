// Package schemas gives the console and the REST proxy access to the built-in or an external schema registry, and decodes Avro and
// Protobuf values into trees for the console. It caches schemas and failures and times out early, because a page can always show raw bytes.
//
// Read registry.go first. avro.go and protobuf.go convert decoded values to the types in value.go; search.go renders them for filters.
package schemas

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/streambus/streambus/admin/internal/budget"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/internal/schema/client"
)

const (
	loadTimeout      = 2 * time.Second  // to load one schema
	retryBackoff     = 10 * time.Second // before a failed load is retried
	maxSchemas       = 1000             // in the cache
	maxBytes         = 64 << 20         // estimated memory of the cache
	requestBytes     = 4 << 20          // the same for the cache of one request
	maxResponseBytes = 4 << 20          // bytes of one response
)

// Options configure the connection to an external registry.
type Options struct {
	URLs []string // tried in turn until one responds
	// User and Password are empty if the registry requires no authentication.
	User, Password string
}

// Registry finds schemas by their ids.
type Registry struct {
	client     *client.Client
	builtIn    bool
	timeout    time.Duration // for one schema, including its references
	cacheBytes int
	decoders   *budget.Pool // shared by all searches

	mu           sync.Mutex
	found        map[client.ID]*entry
	bytes        int       // of all schemas in found
	backoffUntil time.Time // no request is sent before this time
}

// entry is a cached schema or load error.
type entry struct {
	ready  chan struct{} // closed when the fields below are set
	schema *Schema
	err    error
	until  time.Time // when a cached error expires
}

// New returns a registry. It sends no request until a schema is needed.
func New(o Options) *Registry {
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true} // a schema is requested once
	return newRegistry(&client.Client{
		URLs: o.URLs, User: o.User, Password: o.Password, HTTP: &http.Client{Transport: transport}, ResponseBytes: maxResponseBytes, Principal: principalOf,
	}, false)
}

// NewBuiltIn returns a registry that calls the built-in registry's handler as the user of each context.
func NewBuiltIn(handler http.Handler) *Registry {
	c := client.InProcess(handler)
	c.Principal = principalOf
	return newRegistry(c, true)
}

// FromClient returns a registry for a client that has the caller's own credentials. timeout limits the loading of one schema.
func FromClient(c *client.Client, timeout time.Duration) *Registry {
	r := newRegistry(c, true)
	r.timeout = cmp.Or(timeout, loadTimeout)
	return r
}

func principalOf(ctx context.Context) string {
	user, _ := rpc.UserOf(ctx) // calls without a user share one principal
	return user.Client.Principal.String()
}

func newRegistry(c *client.Client, builtIn bool) *Registry {
	return &Registry{client: c, builtIn: builtIn, timeout: loadTimeout, cacheBytes: maxBytes, decoders: budget.NewPool(maxDecoders), found: map[client.ID]*entry{}}
}

// BuiltIn reports whether the registry authorizes each caller. An external one sees only the broker's credentials.
func (r *Registry) BuiltIn() bool { return r.builtIn }

// Client returns the registry's REST client.
func (r *Registry) Client() *client.Client { return r.client }

// ForRequest returns the registry for one user's request. Responses of the built-in registry depend on ACLs, so requests share no cache.
func (r *Registry) ForRequest() *Registry {
	if r.builtIn {
		return &Registry{client: r.client, builtIn: true, timeout: r.timeout, cacheBytes: requestBytes, decoders: r.decoders, found: map[client.ID]*entry{}}
	}
	return r
}

// These errors are shown to users who view a record. They do not reveal the registry's address.
var (
	errUnavailable         = client.ErrUnavailable
	errCredentialsRejected = errors.New("the schema registry rejected the credentials in schema.registry.basic.auth.user.info")
	errInvalidResponse     = client.ErrInvalidResponse
	errUnknown             = errors.New("not found in the schema registry")
)

// Lookup returns a schema by id or GUID. Concurrent callers share one load, which takes at most loadTimeout.
func (r *Registry) Lookup(ctx context.Context, id client.ID) (*Schema, error) {
	r.mu.Lock()
	e, now := r.found[id], time.Now()
	if e != nil && (e.until.IsZero() || now.Before(e.until)) {
		r.mu.Unlock()
		select {
		case <-e.ready:
			return e.schema, e.err
		case <-ctx.Done():
			return nil, errUnavailable
		}
	}
	if now.Before(r.backoffUntil) || ctx.Err() != nil {
		r.mu.Unlock()
		return nil, errUnavailable
	}
	if len(r.found) >= maxSchemas || r.bytes >= r.cacheBytes {
		r.found, r.bytes = map[client.ID]*entry{}, 0
	}
	e = &entry{ready: make(chan struct{})}
	r.found[id] = e
	r.mu.Unlock()

	if !r.builtIn {
		ctx = context.WithoutCancel(ctx) // other requests share the result
	}
	schema, size, err := r.fetch(ctx, id)
	r.mu.Lock()
	defer r.mu.Unlock()
	e.schema, e.err = schema, err
	r.bytes += size
	if err != nil {
		e.until = time.Now().Add(retryBackoff)
	}
	if errors.Is(err, client.ErrParseTimeout) && !r.builtIn { // another principal may have a free slot
		delete(r.found, id)
	} else if errors.Is(err, errUnavailable) {
		r.backoffUntil = e.until
	}
	close(e.ready)
	return schema, err
}

// fetch loads a schema with its references, and estimates its memory.
func (r *Registry) fetch(ctx context.Context, id client.ID) (s *Schema, size int, err error) {
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	schema, err := r.client.Load(ctx, id)
	if err != nil {
		return nil, 0, r.publicError(err)
	}
	switch parsed := schema.Parsed.(type) {
	case *client.AvroSchema:
		s, err = avroSchema(parsed)
	case *client.ProtobufSchema:
		s = protobufSchema(parsed)
	default: // JSON needs no schema to be read
		s = &Schema{}
	}
	if err == nil {
		s.parsed = schema
		s.client = r.client
	}
	return s, schema.Size(), err
}

func (r *Registry) publicError(err error) error {
	switch status := client.Status(err); {
	case errors.Is(err, client.ErrParseTimeout):
		return err
	case errors.Is(err, errUnavailable):
		return errUnavailable
	case status == http.StatusNotFound:
		return errUnknown
	case r.builtIn:
		return err
	case status == http.StatusUnauthorized || status == http.StatusForbidden:
		return errCredentialsRejected
	case status != 0 || errors.Is(err, errInvalidResponse):
		return errInvalidResponse
	}
	return err
}
