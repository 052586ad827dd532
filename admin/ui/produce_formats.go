package ui

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/internal/schema/client"
	"github.com/streambus/streambus/internal/schema/formats"
	"github.com/streambus/streambus/kafkaproto"
)

// The produce form has a format for the key and for the value, if the topic may have a schema for it. A format is one of these constants, or a
// schema's ID or GUID, followed by a space and a message's name for Protobuf. A form without the field means formatLatest.
const (
	formatLatest    = "latest"    // the latest schema of the topic's subject; unencoded only if the registry says that there is none
	formatUnencoded = "unencoded" // the text itself
	formatUnchosen  = "choose"    // the user must select another format
)

// The suffixes of the form's fields for a key or value.
const (
	formatSuffix   = "_format"
	originalSuffix = "_original" // the format of an existing record, which the form offers too
	storedSuffix   = "_stored"   // see storedField
)

const (
	maxOfferedMessages = 50        // of one Protobuf schema
	maxExampleBytes    = 128 << 10 // of all examples for a key or value
)

// subjectNotFound is the registry's error code. A 404 without it may come from any web server.
const subjectNotFound = 40401

var (
	errNoSchemas     = invalid("this node has no schema registry: set schema.registry.listener or schema.registry.url")
	errUnknownSchema = invalid("not found in the schema registry")
)

// writerSchema is a schema that the produce form offers.
type writerSchema struct {
	id     string // a number or a GUID
	source *client.Schema
	parsed *client.ParsedSchema
	err    error // why the others are nil
}

// partFormats are the formats that the produce form offers for the key or the value.
type partFormats struct {
	part       client.Part
	selected   string // empty if there is no choice, because there is no schema
	schemas    []writerSchema
	subjectErr error // why it is unknown whether the topic has a schema
}

// formatsFor looks up the schemas of a part: that of the topic's subject, and those that the form's fields name.
func (v *visit) formatsFor(ctx context.Context, part client.Part, given url.Values) *partFormats {
	f := &partFormats{part: part, selected: given.Get(string(part) + formatSuffix)}
	subject := part.Subject(v.r.PathValue("topic"))
	f.schemas, f.subjectErr = v.latestSchema(ctx, subject)
	for _, format := range []string{f.selected, given.Get(string(part) + originalSuffix)} {
		id, _, _ := strings.Cut(format, " ")
		if slices.Contains([]string{"", formatLatest, formatUnencoded, formatUnchosen}, id) || f.schema(id) != nil {
			continue
		}
		s := v.schemaByID(ctx, id, subject)
		if format == f.selected || len(f.schemas) == 0 || !errors.Is(s.err, errUnknownSchema) {
			f.schemas = append(f.schemas, s)
		}
	}
	switch {
	case f.selected != "" && f.selected != formatLatest:
	case f.subjectErr != nil:
		f.selected = formatLatest
	case len(f.schemas) > 0:
		f.selected = f.schemas[0].formats("")[0]
	case f.selected == formatLatest:
		f.selected = formatUnencoded
	}
	return f
}

func (f *partFormats) schema(id string) *writerSchema {
	for i := range f.schemas {
		if f.schemas[i].id == id {
			return &f.schemas[i]
		}
	}
	return nil
}

// latestSchema returns a list of one schema. It is empty without an error only if there is no registry, or the registry has no such subject.
func (v *visit) latestSchema(ctx context.Context, subject string) ([]writerSchema, error) {
	if v.Schemas == nil {
		return nil, nil
	}
	source, err := v.Schemas.Client().Version(ctx, subject, "latest", false)
	if e, ok := errors.AsType[*client.Error](err); ok && e.Code == subjectNotFound {
		return nil, nil
	}
	if err != nil {
		return nil, annotated("cannot read the subject "+subject, v.registryError(err), "")
	}
	return []writerSchema{v.parseSchema(ctx, strconv.FormatUint(uint64(source.ID), 10), source)}, nil
}

func (v *visit) schemaByID(ctx context.Context, id, subject string) writerSchema {
	if v.Schemas == nil {
		return writerSchema{id: id, err: errNoSchemas}
	}
	key := client.ID{GUID: id}
	if n, err := strconv.ParseUint(id, 10, 32); err == nil {
		key = client.ID{Number: uint32(n), Subject: subject}
	}
	source, err := v.Schemas.Client().ByID(ctx, key)
	if client.Status(err) == http.StatusNotFound {
		return writerSchema{id: id, err: errUnknownSchema}
	}
	if err != nil {
		return writerSchema{id: id, err: v.registryError(err)}
	}
	source.Version = 0 // it may be that of another subject
	return v.parseSchema(ctx, id, source)
}

func (v *visit) parseSchema(ctx context.Context, id string, source *client.Schema) writerSchema {
	parsed, err := v.Schemas.Client().Parse(ctx, source)
	if err != nil {
		return writerSchema{id: id, err: v.registryError(err)}
	}
	return writerSchema{id: id, source: source, parsed: parsed}
}

// registryError converts an error of the registry's client. It reveals neither the address nor the responses of an external registry.
func (v *visit) registryError(err error) error {
	status := client.Status(err)
	forbidden := status == http.StatusUnauthorized || status == http.StatusForbidden
	switch {
	case errors.Is(err, client.ErrUnavailable):
		return kafkaproto.ErrBrokerNotAvailable.With("%v", client.ErrUnavailable)
	case forbidden && v.Schemas.BuiltIn():
		return kafkaproto.ErrTopicAuthorizationFailed.With("%v", err)
	case forbidden:
		return kafkaproto.ErrBrokerNotAvailable.With("the schema registry rejected the credentials in schema.registry.basic.auth.user.info")
	case !v.Schemas.BuiltIn() && (status != 0 || errors.Is(err, client.ErrInvalidResponse)):
		return kafkaproto.ErrBrokerNotAvailable.With("%v", client.ErrInvalidResponse)
	}
	return invalid("%v", err)
}

// reasonOf returns the message of an error without the name of its code.
func reasonOf(err error) string { return rpc.DetailOf(rpc.Error(err)).Message }

// annotated returns an error with the code of err, whose message is within a subject and an ending.
func annotated(subject string, err error, ending string) error {
	return kafkaproto.ErrorForCode(kafkaproto.Code(err)).With("%s: %s%s", subject, reasonOf(err), ending)
}

func formatOf(id, message string) string { return strings.TrimSpace(id + " " + message) }

// formats returns at least one format of a schema, the default first. It includes the selected one, if that is of this schema.
func (s *writerSchema) formats(selected string) (formats []string) {
	if s.err == nil {
		messages := s.parsed.Messages()
		for _, message := range messages[:min(len(messages), maxOfferedMessages)] {
			formats = append(formats, formatOf(s.id, message))
		}
	}
	if id, _, _ := strings.Cut(selected, " "); id == s.id && !slices.Contains(formats, selected) {
		formats = append(formats, selected)
	}
	if len(formats) == 0 {
		return []string{s.id}
	}
	return formats
}

var typeNames = map[formats.Type]string{client.Avro: "Avro", client.Protobuf: "Protobuf", client.JSON: "JSON Schema"}

// label names a format of the schema.
func (s *writerSchema) label(format string) string {
	if s.err != nil {
		return fmt.Sprintf("schema %.40s", s.id)
	}
	_, message, _ := strings.Cut(format, " ")
	kind := strings.TrimSpace(typeNames[s.source.Type] + " " + shortened(message, shortValue))
	if s.source.Version > 0 {
		return fmt.Sprintf("%s, %s version %d", kind, s.source.Subject, s.source.Version)
	}
	return fmt.Sprintf("%s, schema %s", kind, s.id)
}

// choice returns the field that selects the format, or nothing.
func (f *partFormats) choice() []field {
	if f.selected == "" {
		return nil
	}
	choice := field{Name: string(f.part) + formatSuffix, Label: capitalized(string(f.part)) + " format", Kind: "choice", Class: "format", Value: f.selected}
	choice.Labels = map[string]string{formatUnchosen: "Select a format", formatLatest: "The topic's schema, if it has one", formatUnencoded: "Unencoded, as typed"}
	if f.selected == formatUnchosen {
		choice.Choices = append(choice.Choices, formatUnchosen)
	}
	if f.subjectErr != nil {
		choice.Choices = append(choice.Choices, formatLatest)
	}
	for _, s := range f.schemas {
		for _, format := range s.formats(f.selected) {
			choice.Choices = append(choice.Choices, format)
			choice.Labels[format] = capitalized(s.label(format))
		}
	}
	choice.Choices = append(choice.Choices, formatUnencoded)
	return []field{choice}
}

// example is a value for one format of a field.
type example struct {
	Format, Title, Text string
	Open                bool
}

// examples returns an example for the selected format, and for as many others as fit.
func (f *partFormats) examples(open bool) (examples []example) {
	size := 0
	for _, s := range f.schemas {
		for _, format := range s.formats(f.selected) {
			if s.err != nil || (size > maxExampleBytes && format != f.selected) {
				continue
			}
			_, message, _ := strings.Cut(format, " ")
			text := s.parsed.Example(message)
			if text == nil {
				size += maxExampleBytes / 4 // for the work
				continue
			}
			e := example{format, fmt.Sprintf("Example %s (%s)", f.part, s.label(format)), editorText(f.part, text), open && format == f.selected}
			size += len(e.Text)
			examples = append(examples, e)
		}
	}
	return examples
}

// cautions explains which schemas cannot be used.
func (f *partFormats) cautions() (lines []line) {
	problem := f.subjectErr
	for _, s := range f.schemas {
		if s.err != nil {
			problem = cmp.Or(problem, annotated(s.label(""), s.err, ""))
		}
	}
	if problem == nil {
		return nil
	}
	return []line{{"caution", []link{{fmt.Sprintf("The %s may need a schema that is not available: %s.", f.part, reasonOf(problem)), ""}}}}
}
