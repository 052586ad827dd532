package client

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"

	"github.com/streambus/streambus/internal/schema/formats"
)

const (
	cacheBytes = 32 << 20
	// These bound what a registry can make a client load for one schema. Both are above the registry's default limits.
	maxReferences     = 10 * formats.DefaultReferences
	maxReferenceBytes = 32 << 20
)

// Schema is a schema in requests and responses.
type Schema struct {
	Subject    string              `json:"subject,omitempty"`
	Version    int32               `json:"version,omitempty"`
	ID         uint32              `json:"id,omitempty"`
	GUID       string              `json:"guid,omitempty"`
	Type       formats.Type        `json:"schemaType,omitempty"`
	References []formats.Reference `json:"references,omitempty"`
	Metadata   json.RawMessage     `json:"metadata,omitempty"`
	RuleSet    json.RawMessage     `json:"ruleSet,omitempty"`
	Text       string              `json:"schema"`
	Deleted    bool                `json:"deleted,omitempty"`
}

// ContextPrefix returns the ":.name:" that qualifies a subject, or "" in the default context.
func ContextPrefix(subject string) string {
	if !strings.HasPrefix(subject, ":.") {
		return ""
	}
	name, _, _ := strings.Cut(subject[1:], ":")
	return ":" + name + ":"
}

// Source returns the schema with the subjects of its references qualified by its own context.
func (s *Schema) Source() formats.Source {
	references := slices.Clone(s.References)
	for i, r := range references {
		if ContextPrefix(r.Subject) == "" {
			r.Subject = ContextPrefix(s.Subject) + r.Subject
		}
		references[i].Subject = strings.TrimPrefix(r.Subject, ":.:")
	}
	return formats.Source{Type: s.Type, Text: s.Text, References: references}
}

func (c *Client) getSchema(ctx context.Context, path string, known Schema) (*Schema, error) {
	s := &known
	if err := c.Get(ctx, path, s); err != nil {
		return nil, err
	}
	if s.Text == "" {
		return nil, fmt.Errorf("%w: no schema", ErrInvalidResponse)
	}
	s.Type = cmp.Or(s.Type, formats.Avro)
	return s, nil
}

// Version returns a version of a subject: a number or "latest".
func (c *Client) Version(ctx context.Context, subject, version string, includeDeleted bool) (*Schema, error) {
	return c.getSchema(ctx, Path("subjects", subject, "versions", version)+fmt.Sprint("?deleted=", includeDeleted), Schema{Subject: subject})
}

// ByID returns the schema with an id or GUID.
func (c *Client) ByID(ctx context.Context, id ID) (*Schema, error) {
	if id.GUID != "" {
		return c.getSchema(ctx, Path("schemas", "guids", id.GUID), Schema{GUID: id.GUID})
	}
	path := Path("schemas", "ids", id.Number)
	if id.Subject != "" {
		s, err := c.getSchema(ctx, path+"?subject="+url.QueryEscape(id.Subject), Schema{ID: id.Number, Subject: id.Subject})
		if Status(err) != http.StatusNotFound || ContextPrefix(id.Subject) != "" {
			return s, err
		}
	}
	return c.getSchema(ctx, path, Schema{ID: id.Number})
}

// Load is ByID and Parse.
func (c *Client) Load(ctx context.Context, id ID) (*formats.Schema, error) {
	s, err := c.ByID(ctx, id)
	if err != nil {
		return nil, err
	}
	return c.Parse(ctx, s)
}

// Parse fetches the references of a registered schema and parses it, within one of the process's parser slots.
func (c *Client) Parse(ctx context.Context, s *Schema) (*formats.Schema, error) {
	var fetched []formats.Reference
	var fetchErr error
	size := 0
	resolve := func(r formats.Reference) (formats.Source, error) {
		var other *Schema
		if other, fetchErr = c.Version(ctx, r.Subject, fmt.Sprint(r.Version), true); fetchErr != nil {
			return formats.Source{}, fetchErr
		}
		fetched = append(fetched, r)
		if size += len(other.Text); size > maxReferenceBytes || len(fetched) > maxReferences {
			return formats.Source{}, formats.ErrTooLarge
		}
		return other.Source(), nil
	}
	source := s.Source()
	key := parsedKey{s.ID, s.Type, s.Text, fmt.Sprintf("%#v", source.References)}
	cached, ok := c.parsed.get(key)
	if !ok {
		release, err := formats.ParserSlots().Acquire(ctx, c.principal(ctx))
		if err != nil {
			return nil, ErrParseTimeout
		}
		defer release()
		cached, ok = c.parsed.get(key) // another call may have parsed it meanwhile
	}
	if ok {
		for _, r := range cached.references { // the registry decides whether this caller may read them too
			if _, err := resolve(r); err != nil {
				return nil, err
			}
		}
		return cached.schema, nil
	}
	parsed, err := formats.Parse(ctx, source, resolve, formats.Options{Stored: true})
	switch {
	case fetchErr != nil:
		return nil, err
	case err != nil && ctx.Err() != nil:
		return nil, ErrParseTimeout
	case err != nil:
		return nil, fmt.Errorf("%w: %w", ErrInvalidSchema, err)
	}
	_ = parsed.Prepare() // within the slot; the conversions that depend on it return its error
	c.parsed.put(key, parsedEntry{parsed, fetched})
	return parsed, nil
}

func (c *Client) principal(ctx context.Context) string {
	if c.Principal == nil {
		return ""
	}
	return c.Principal(ctx)
}

type parsedKey struct {
	id               uint32
	typ              formats.Type
	text, references string
}

type parsedEntry struct {
	schema     *formats.Schema
	references []formats.Reference
}

// parsedCache saves parsing but no request, so callers with different rights can share it. It empties when it is full.
type parsedCache struct {
	mu      sync.Mutex
	entries map[parsedKey]parsedEntry
	bytes   int
}

func (c *parsedCache) get(key parsedKey) (parsedEntry, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	entry, ok := c.entries[key]
	return entry, ok
}

func (c *parsedCache) put(key parsedKey, entry parsedEntry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries == nil || c.bytes > cacheBytes {
		c.entries = map[parsedKey]parsedEntry{}
		c.bytes = 0
	}
	c.entries[key] = entry
	c.bytes += entry.schema.Size()
}
