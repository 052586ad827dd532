package state

import (
	"context"
	"crypto/sha256"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/schema/formats"
)

// Limits apply to additions only, so that a topic from another registry stays readable.
type Limits struct {
	Schema     formats.Limits
	TotalBytes int64
}

const (
	maxCachedBytes = 64 << 20
	// parseTimeout bounds how long one request waits for a slot and holds it.
	parseTimeout = 15 * time.Second
)

// Parser caches parsed schemas.
type Parser struct {
	limits  Limits
	repeats *formats.Slots // see View.Repeated

	mu          sync.Mutex
	cached      map[*Schema]*formats.Schema
	cachedBytes int
}

// NewParser returns a parser with an empty cache.
func NewParser(limits Limits) *Parser {
	return &Parser{limits: limits, repeats: formats.NewSlots(1), cached: map[*Schema]*formats.Schema{}}
}

// task is a view that can parse. It takes a slot at its first parse and keeps it until end, so a waiting request holds no parsed schema.
type task struct {
	View
	release func() // nil without a slot
}

func (t *task) end() {
	if t.release != nil {
		t.release()
	}
}

// proceed precedes each expensive step.
func (t *task) proceed() error {
	if t.release == nil {
		slots := formats.ParserSlots()
		if t.Repeated {
			slots = t.Parser.repeats
		}
		ctx, cancel := context.WithTimeout(t.Ctx, parseTimeout)
		release, err := slots.Acquire(ctx, t.Access.Principal())
		if err != nil {
			cancel()
			return schemaError(err)
		}
		t.Ctx = ctx
		t.release = func() {
			cancel()
			release()
		}
	}
	return schemaError(t.Ctx.Err())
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

// parse parses content whose references the caller may read. It sets o.Limits.
func (t *task) parse(c *Content, in Context, o formats.Options) (*formats.Schema, error) {
	if err := t.proceed(); err != nil {
		return nil, err
	}
	if err := t.authorizeReferences(c, in); err != nil {
		return nil, err
	}
	o.Limits = t.Parser.limits.Schema
	parsed, err := formats.Parse(t.Ctx, c.source(in), t.index.resolve, o)
	return parsed, schemaError(err)
}

// parseStored is parse for a registered schema.
func (t *task) parseStored(s *Schema) (*formats.Schema, error) {
	if err := t.proceed(); err != nil {
		return nil, err
	}
	if err := t.authorizeReferences(&s.Content, s.Context); err != nil {
		return nil, err
	}
	parsed, err := t.Parser.stored(t.Ctx, t.Image, s)
	if err != nil && t.Ctx.Err() == nil {
		return nil, InvalidSchema.With("The stored schema %d is invalid: %v", s.ID, err)
	}
	return parsed, schemaError(err)
}

func schemaError(err error) error {
	if own, ok := errors.AsType[*Error](err); ok {
		return own
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return Timeout.With("Timed out parsing and comparing schemas: %v", err)
	case errors.Is(err, formats.ErrTooLarge):
		return TooLarge.With("%v", err)
	}
	return InvalidSchema.With("Invalid schema: %v", err)
}

func (x *index) parse(ctx context.Context, s *Schema) (*formats.Schema, error) {
	return formats.Parse(ctx, s.source(s.Context), x.resolve, formats.Options{Stored: true})
}

// stored parses a registered schema in the caller's slot. The result can be cached because referenced versions can't change.
func (p *Parser) stored(ctx context.Context, m *Image, s *Schema) (*formats.Schema, error) {
	parsed := p.lookUp(s)
	if parsed != nil {
		return parsed, nil
	}
	parsed, err := m.index.parse(ctx, s)
	if err != nil {
		return nil, err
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

func (p *Parser) lookUp(s *Schema) *formats.Schema {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.cached[s]
}

type digest [sha256.Size]byte

// summary identifies a schema regardless of which registry printed its text. It is empty for a schema that can't be parsed.
type summary struct {
	canonical, normalized digest
	indexed               digest // canonical, but with the explicit map entries that Protobuf message indexes count
	name                  string
}

func summarize(parsed *formats.Schema) *summary {
	canonical, normalized := parsed.Identity()
	s := &summary{canonical: sha256.Sum256([]byte(canonical)), normalized: sha256.Sum256([]byte(normalized)), name: strings.Clone(parsed.Name())}
	if s.indexed = s.canonical; parsed.IndexesDependOnForm() {
		s.indexed = sha256.Sum256([]byte(parsed.Canonical()))
	}
	return s
}

// summaryOf needs a slot unless the schema has its summary.
func (p *Parser) summaryOf(ctx context.Context, m *Image, s *Schema) *summary {
	if s.summary.Load() == nil {
		parsed, err := p.stored(ctx, m, s)
		if err != nil {
			return &summary{}
		}
		s.summary.Store(summarize(parsed))
	}
	return s.summary.Load()
}

// recordName returns a schema's name for the validation of produced records. CheckSchemas has usually parsed it already.
func (p *Parser) recordName(m *Image, s *Schema) string {
	ctx := context.Background() // giving up would reject valid records
	if s.summary.Load() == nil {
		release, _ := formats.ParserSlots().Acquire(ctx, brokerPrincipal) // fails only when ctx ends
		defer release()
	}
	return p.summaryOf(ctx, m, s).name
}

// MapFields is the format of Protobuf text without explicit map entries.
const MapFields = "map_fields"

// Format returns a schema's text: "serialized" or MapFields for Protobuf, "resolved" for Avro, and otherwise as it is stored.
func (v View) Format(s *Schema, format string) (string, error) {
	var text func(*formats.Schema) string
	switch {
	case format == "serialized" && s.Type == formats.Protobuf:
		if parsed := v.Parser.lookUp(s); parsed != nil && v.authorizeReferences(&s.Content, s.Context) == nil {
			return parsed.Serialized(), nil // consumers need not wait for a slot
		}
		text = (*formats.Schema).Serialized
	case format == MapFields && s.Type == formats.Protobuf && strings.Contains(s.Text, "map_entry"):
		text = func(parsed *formats.Schema) string {
			canonical, _ := parsed.Identity()
			return canonical
		}
	case format == "resolved" && s.Type == formats.Avro && len(s.References) > 0:
		text = (*formats.Schema).Resolved
	default:
		return s.Text, nil
	}
	t := &task{View: v}
	defer t.end()
	parsed, err := t.parseStored(s)
	if err != nil {
		return "", err
	}
	return text(parsed), nil
}
