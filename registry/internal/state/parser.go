package state

import (
	"context"
	"crypto/sha256"
	"errors"
	"runtime"
	"slices"
	"sync"

	"github.com/streambus/streambus/registry/internal/formats"
)

// Limits apply to additions only, so that a topic from another registry stays readable.
type Limits struct {
	Schema     formats.Limits
	TotalBytes int64
}

const maxCachedBytes = 64 << 20

// Parser caches parsed schemas, and bounds the processors and memory that requests use for parsing and comparing.
type Parser struct {
	limits Limits
	slots  chan struct{}

	mu          sync.Mutex
	cached      map[*Schema]*formats.Schema
	cachedBytes int
}

// NewParser returns a parser with an empty cache.
func NewParser(limits Limits) *Parser {
	return &Parser{limits: limits, slots: make(chan struct{}, max(2, runtime.GOMAXPROCS(0)/2)), cached: map[*Schema]*formats.Schema{}}
}

// inSlot runs expensive work when one of the parser's slots is free.
func inSlot[T any](v View, work func() (T, error)) (result T, err error) {
	if v.Ctx.Err() == nil {
		select {
		case v.Parser.slots <- struct{}{}:
			defer func() { <-v.Parser.slots }()
			return work()
		case <-v.Ctx.Done():
		}
	}
	return result, Timeout.With("Timed out parsing and comparing schemas: %v", context.Cause(v.Ctx))
}

func (c *Content) source(in Context) formats.Source {
	references := slices.Clone(c.References)
	for i := range references {
		references[i].Subject = string(in.Qualify(references[i].Subject))
	}
	return formats.Source{Type: c.Type, Text: c.Text, References: references}
}

func (x *index) resolve(r formats.Reference) (formats.Source, error) {
	target := x.version(Subject(r.Subject), r.Version)
	if target == nil {
		return formats.Source{}, missingReference(r)
	}
	return target.source(target.Context), nil
}

func missingReference(r formats.Reference) error {
	return InvalidSchema.With("Invalid schema: the reference %q needs version %d of subject '%s', which does not exist.", r.Name, r.Version, r.Subject)
}

// parse parses content for a caller, who must be allowed to read everything that it refers to.
func (v View) parse(c *Content, in Context, stored bool) (*formats.Schema, error) {
	resolve := func(r formats.Reference) (formats.Source, error) {
		if err := v.Access.Require(Describe, Subject(r.Subject)); err != nil {
			return formats.Source{}, err
		}
		return v.index.resolve(r)
	}
	return inSlot(v, func() (*formats.Schema, error) {
		parsed, err := formats.Parse(c.source(in), resolve, formats.Options{Limits: v.Parser.limits.Schema, Stored: stored})
		return parsed, schemaError(err)
	})
}

func schemaError(err error) error {
	if own, ok := errors.AsType[*Error](err); ok {
		return own
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, formats.ErrTooLarge):
		return TooLarge.With("%v", err)
	}
	return InvalidSchema.With("Invalid schema: %v", err)
}

// stored parses a registered schema. The result can be cached because referenced versions can't change.
func (p *Parser) stored(m *Image, s *Schema) (*formats.Schema, error) {
	p.mu.Lock()
	parsed := p.cached[s]
	p.mu.Unlock()
	if parsed != nil {
		return parsed, nil
	}
	parsed, err := formats.Parse(s.source(s.Context), m.index.resolve, formats.Options{Stored: true})
	if err != nil {
		return nil, InvalidSchema.With("The stored schema %d is invalid: %v", s.ID, err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cached[s] == nil {
		p.cached[s] = parsed
		p.cachedBytes += s.size + parsed.Size()
	}
	for victim, evicted := range p.cached { // in random order
		if p.cachedBytes <= maxCachedBytes {
			break
		}
		delete(p.cached, victim)
		p.cachedBytes -= victim.size + evicted.Size()
	}
	return parsed, nil
}

// summary identifies a schema regardless of which registry printed its text.
type summary struct {
	canonical, normalized [sha256.Size]byte
	name                  string
}

func summarize(parsed *formats.Schema) *summary {
	return &summary{canonical: sha256.Sum256([]byte(parsed.Canonical())), normalized: sha256.Sum256([]byte(parsed.Normalized())), name: parsed.Name()}
}

// summaryOf returns an empty summary, which matches nothing, for a schema that can't be parsed.
func (p *Parser) summaryOf(m *Image, s *Schema) *summary {
	if s.summary.Load() == nil {
		parsed, err := p.stored(m, s)
		if err != nil {
			return &summary{}
		}
		s.summary.Store(summarize(parsed))
	}
	return s.summary.Load()
}

// Format returns a schema's text: "serialized" for Protobuf, "resolved" for Avro, and otherwise as it is stored.
func (v View) Format(s *Schema, format string) (string, error) {
	switch {
	case format == "serialized" && s.Type == formats.Protobuf:
		return inSlot(v, func() (string, error) {
			parsed, err := v.Parser.stored(v.Image, s)
			if err != nil {
				return "", err
			}
			return parsed.Serialized(), nil
		})
	case format == "resolved" && s.Type == formats.Avro && len(s.References) > 0:
		parsed, err := v.parse(&s.Content, s.Context, true)
		if err != nil {
			return "", err
		}
		return parsed.Resolved(), nil
	}
	return s.Text, nil
}
