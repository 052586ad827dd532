// Package formats parses, prints and compares the schemas of a registry (Avro, Protobuf and JSON Schema) and converts their values to
// and from JSON. It does no I/O: a Resolver supplies referenced schemas. The registry, the console, the REST proxy and the command
// line use it. Read schema.go first.
//
// The formats are in avro, protobuf and jsonschema. They share diff for the results of a comparison, jsontree for parsed JSON,
// and limit for resource limits.
package formats

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"unicode/utf8"

	"github.com/streambus/streambus/internal/schema/formats/avro"
	"github.com/streambus/streambus/internal/schema/formats/jsonschema"
	"github.com/streambus/streambus/internal/schema/formats/limit"
	"github.com/streambus/streambus/internal/schema/formats/protobuf"
	"github.com/streambus/streambus/internal/text/textfile"
)

// Type is a schema's format, as the REST API spells it.
type Type string

// The supported formats.
const (
	Avro     Type = "AVRO"
	Protobuf Type = "PROTOBUF"
	JSON     Type = "JSON"
)

// ParseType accepts a format's name in any case. Empty means Avro.
func ParseType(s string) (Type, error) {
	switch t := cmp.Or(Type(strings.ToUpper(s)), Avro); t {
	case Avro, Protobuf, JSON:
		return t, nil
	}
	return "", fmt.Errorf("unknown schema type %.40q: use AVRO, PROTOBUF or JSON", s)
}

// Source is an unparsed schema.
type Source struct {
	Type       Type
	Text       string
	References []Reference
}

// ErrTooLarge marks a schema or a comparison that exceeds a limit.
var ErrTooLarge = limit.ErrExceeded

// The defaults of Limits.
const (
	DefaultBytes      = 1 << 20
	DefaultDepth      = 100
	DefaultReferences = 1000
	DefaultSteps      = 2_000_000
)

const (
	storedDepth      = 2000 // protects the stack
	referencedFactor = 2    // all references together may have this many times Limits.Bytes
)

// memoryFactors are the typical bytes of a parsed schema for each byte of compact text.
var memoryFactors = map[Type]int{Avro: 16, Protobuf: 40, JSON: 40}

// Limits bound the work for one schema. Zero means the default.
type Limits struct {
	Bytes      int // of the text
	Depth      int // of nested brackets
	References int // direct and indirect
	Steps      int // of one comparison
}

// Options control Parse.
type Options struct {
	Limits Limits
	// Lenient skips the checks that decoding and comparing do not need.
	Lenient bool
	// LongText exempts the text, but not its references, from Limits.Bytes.
	LongText bool
	// Stored marks a schema that a registry has already accepted. It implies Lenient, and Limits do not apply.
	Stored bool
}

func (o Options) limits() Limits {
	if o.Stored {
		return Limits{Bytes: math.MaxInt / referencedFactor, Depth: storedDepth, References: math.MaxInt}
	}
	return Limits{
		Bytes:      cmp.Or(o.Limits.Bytes, DefaultBytes),
		Depth:      min(cmp.Or(o.Limits.Depth, DefaultDepth), storedDepth),
		References: cmp.Or(o.Limits.References, DefaultReferences),
	}
}

// Parsed is an *avro.Schema, a *protobuf.Schema or a *jsonschema.Schema.
type Parsed interface {
	// Canonical is the text to store. Parsing it gives the same text again.
	Canonical() string
	// Normalized is Canonical with the parts whose order has no meaning sorted.
	Normalized() string
	// Name is the record name that subject name strategies use, or empty.
	Name() string
	// Fields returns the names of the outermost fields.
	Fields() []string
	// Prepare does the work that is otherwise left to the first comparison or value. After an error, the schema can still be looked up.
	Prepare() error
	// Decode converts the bytes that follow a record's schema id to compact JSON.
	Decode(data []byte) ([]byte, error)
}

// Schema is a parsed schema. It is immutable and safe for concurrent use.
type Schema struct {
	Parsed
	typ       Type
	textBytes int
}

// Parse parses a schema and its references. resolve may be nil if there are none. A server must hold one of ParserSlots.
// Limits bound the work for Avro and JSON Schema before it starts; the work for Protobuf is metered, and ends with ctx.
func Parse(ctx context.Context, src Source, resolve Resolver, o Options) (*Schema, error) {
	typ, err := ParseType(string(src.Type))
	if err != nil {
		return nil, err
	}
	limits := o.limits()
	text := trimBOM(src.Text)
	if !o.Stored {
		text = textfile.ConvertCR(text) // otherwise a line comment would hide the rest of the schema
	}
	switch {
	case len(text) > limits.Bytes && !o.LongText:
		return nil, limit.Errorf("%d bytes, more than %d", len(text), limits.Bytes)
	case strings.TrimSpace(text) == "":
		return nil, errors.New("the schema is empty")
	case !utf8.ValidString(text):
		return nil, errors.New("the schema is not valid UTF-8")
	}
	refs := closure{typ: typ, resolve: resolve, limits: limits, texts: map[version]*string{}, byName: map[string]string{}, distinct: map[string]bool{}}
	if err := refs.add(src.References); err != nil {
		return nil, err
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	lenient := o.Lenient || o.Stored
	s := &Schema{typ: typ, textBytes: len(text) + refs.bytes}
	switch typ {
	case Avro:
		s.Parsed, err = avro.Parse(text, refs.ordered, limits.Depth, lenient)
	case Protobuf:
		s.Parsed, err = protobuf.Parse(ctx, text, refs.byName, protobuf.Options{MaxDepth: limits.Depth, Lenient: lenient, Stored: o.Stored})
	case JSON:
		s.Parsed, err = jsonschema.Parse(text, refs.byName, limits.Depth, lenient)
	}
	if err != nil {
		return nil, err
	}
	return s, nil
}

func trimBOM(text string) string { return strings.TrimPrefix(text, "\uFEFF") }

// Type returns the schema's format.
func (s *Schema) Type() Type { return s.typ }

// Size estimates the bytes of memory that the schema holds.
func (s *Schema) Size() int { return 1024 + memoryFactors[s.typ]*s.textBytes }

// Identity returns the forms of Canonical and Normalized that look-ups compare.
func (s *Schema) Identity() (canonical, normalized string) {
	switch parsed := s.Parsed.(type) {
	case *jsonschema.Schema:
		return parsed.Identity()
	case *protobuf.Schema:
		return parsed.Identity()
	}
	return s.Canonical(), s.Normalized()
}

// IndexesDependOnForm reports whether another schema with the same Identity can have other Protobuf message indexes.
func (s *Schema) IndexesDependOnForm() bool {
	parsed, ok := s.Parsed.(*protobuf.Schema)
	return ok && parsed.IndexesDependOnForm()
}

// Resolved is an Avro schema with its references inlined. For other formats it is Canonical.
func (s *Schema) Resolved() string {
	if parsed, ok := s.Parsed.(*avro.Schema); ok {
		return parsed.Resolved()
	}
	return s.Canonical()
}

// Serialized is a Protobuf schema as a base64 FileDescriptorProto. For other formats it is Canonical.
func (s *Schema) Serialized() string {
	if parsed, ok := s.Parsed.(*protobuf.Schema); ok {
		return parsed.Serialized()
	}
	return s.Canonical()
}

// Encode converts JSON to the bytes that follow a record's schema id. message selects a Protobuf message; empty is the first.
func (s *Schema) Encode(text []byte, message string) ([]byte, error) {
	if !utf8.Valid(text) {
		return nil, errors.New("invalid JSON: not UTF-8")
	}
	if message != "" && s.typ != Protobuf {
		return nil, fmt.Errorf("a message name needs a PROTOBUF schema, not %s", s.typ)
	}
	switch parsed := s.Parsed.(type) {
	case *avro.Schema:
		return parsed.Encode(text)
	case *protobuf.Schema:
		return parsed.Encode(text, message)
	}
	return s.Parsed.(*jsonschema.Schema).Encode(text)
}
