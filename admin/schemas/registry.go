// Package schemas decodes records in the schema registry wire format: a zero byte, a schema ID and the encoded value. It fetches schemas from
// the configured registry and caches them. Timeouts are short, because the console can always show the raw bytes.
//
// Read registry.go first. avro.go and protobuf.go decode values into the types of value.go.
package schemas

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"
)

const (
	answerTime    = 2 * time.Second  // for which a registry is waited for
	retryTime     = 10 * time.Second // before what has failed is tried again
	maxSchemas    = 1000             // that are kept
	maxBytes      = 8 << 20          // of their texts
	longestSchema = 1 << 20          // bytes of one answer
	maxReferences = 100              // other schemas that one may need
)

// Options say where the registry is.
type Options struct {
	URLs []string // the next is asked if one does not answer
	// User and Password are empty if the registry asks for none.
	User, Password string
}

// Registry finds schemas by their ids.
type Registry struct {
	o       Options
	client  *http.Client
	timeout time.Duration // for one schema, with all that it refers to

	mu     sync.Mutex
	found  map[uint32]*entry
	bytes  int       // of all texts in found
	silent time.Time // until then the registry is not asked
}

// entry is a schema, or why there is none.
type entry struct {
	ready  chan struct{} // closed when the fields below are set
	schema *Schema
	err    error
	until  time.Time // an error is good so long
}

// New returns a registry. It is asked only when a schema is needed.
func New(o Options) *Registry {
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true} // a schema is asked for once
	return &Registry{o: o, client: &http.Client{Transport: transport}, timeout: answerTime, found: map[uint32]*entry{}}
}

// Errors that are meant for who looks at a record. They say nothing of the registry's address.
var (
	errSilent  = errors.New("the schema registry is unreachable")
	errRefused = errors.New("the schema registry rejected the credentials in schema.registry.basic.auth.user.info")
	errRubbish = errors.New("invalid response from the schema registry")
	errUnknown = errors.New("not found in the schema registry")
)

// Find returns a schema. Whoever asks first for one waits until the registry has answered, for answerTime at most; the others wait with him.
func (r *Registry) Find(ctx context.Context, id uint32) (*Schema, error) {
	r.mu.Lock()
	e, now := r.found[id], time.Now()
	if e != nil && (e.until.IsZero() || now.Before(e.until)) {
		r.mu.Unlock()
		select {
		case <-e.ready:
			return e.schema, e.err
		case <-ctx.Done():
			return nil, errSilent
		}
	}
	if now.Before(r.silent) || ctx.Err() != nil {
		r.mu.Unlock()
		return nil, errSilent
	}
	if len(r.found) >= maxSchemas || r.bytes >= maxBytes {
		r.found, r.bytes = map[uint32]*entry{}, 0
	}
	e = &entry{ready: make(chan struct{})}
	r.found[id] = e
	r.mu.Unlock()

	schema, size, err := r.fetch(context.WithoutCancel(ctx), id) // the others want it even if the first has gone
	r.mu.Lock()
	defer r.mu.Unlock()
	e.schema, e.err = schema, err
	r.bytes += size
	if err != nil {
		e.until = time.Now().Add(retryTime)
	}
	if errors.Is(err, errSilent) {
		r.silent = e.until
	}
	close(e.ready)
	return schema, err
}

// answer is what the registry says of a schema.
type answer struct {
	Schema     string
	SchemaType string // empty: AVRO
	References []struct {
		Name, Subject string
		Version       int
	}
}

// file is a schema that another one refers to by a name.
type file struct{ name, text string }

// fetch asks for a schema and for all that it refers to. size is that of their texts.
func (r *Registry) fetch(ctx context.Context, id uint32) (s *Schema, size int, err error) {
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	a, err := r.ask(ctx, fmt.Sprintf("/schemas/ids/%d", id))
	if err != nil {
		return nil, 0, err
	}
	files, err := r.references(ctx, a, map[string]bool{})
	if err != nil {
		return nil, 0, err
	}
	size = len(a.Schema)
	for _, f := range files {
		size += len(f.text)
	}
	switch a.SchemaType {
	case "", "AVRO":
		s, err = avroSchema(files, a.Schema)
	case "PROTOBUF":
		s, err = protobufSchema(ctx, files, a.Schema)
	default: // JSON needs no schema to be read
		s = &Schema{}
	}
	if err != nil {
		err = fmt.Errorf("invalid schema: %w", err)
	}
	return s, size, err
}

// references returns the schemas that a needs, each behind those that it needs itself.
func (r *Registry) references(ctx context.Context, a *answer, seen map[string]bool) (files []file, err error) {
	for _, ref := range a.References {
		if seen[ref.Name] {
			continue
		}
		if seen[ref.Name] = true; len(seen) > maxReferences {
			return nil, fmt.Errorf("more than %d schema references", maxReferences)
		}
		other, err := r.ask(ctx, fmt.Sprintf("/subjects/%s/versions/%d", url.PathEscape(ref.Subject), ref.Version))
		if err != nil {
			return nil, err
		}
		its, err := r.references(ctx, other, seen)
		if err != nil {
			return nil, err
		}
		files = append(append(files, its...), file{ref.Name, other.Schema})
	}
	return files, nil
}

// ask makes a request of the first registry that answers.
func (r *Registry) ask(ctx context.Context, path string) (a *answer, err error) {
	for _, address := range r.o.URLs {
		if a, err = r.askOne(ctx, strings.TrimSuffix(address, "/")+path); !errors.Is(err, errSilent) {
			return a, err
		}
	}
	return nil, err
}

func (r *Registry) askOne(ctx context.Context, address string) (*answer, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, http.NoBody)
	if err != nil {
		return nil, errSilent
	}
	req.Header.Set("Accept", "application/vnd.schemaregistry.v1+json, application/json")
	if r.o.User != "" {
		req.SetBasicAuth(r.o.User, r.o.Password)
	}
	resp, err := r.client.Do(req)
	if err != nil {
		return nil, errSilent
	}
	defer resp.Body.Close()
	switch {
	case resp.StatusCode == http.StatusNotFound:
		return nil, errUnknown
	case resp.StatusCode == http.StatusUnauthorized || resp.StatusCode == http.StatusForbidden:
		return nil, errRefused
	case resp.StatusCode >= http.StatusInternalServerError:
		return nil, errSilent
	}
	text, err := io.ReadAll(io.LimitReader(resp.Body, longestSchema+1))
	if err != nil {
		return nil, errSilent
	}
	a := &answer{}
	if resp.StatusCode != http.StatusOK || len(text) > longestSchema || json.Unmarshal(text, a) != nil || a.Schema == "" {
		return nil, errRubbish
	}
	return a, nil
}
