package state

// The rules that only a new version must satisfy. Look-ups and comparisons accept whatever can be parsed leniently.

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/streambus/streambus/internal/schema/formats"
)

// parseCandidate parses a candidate as leniently as it has to, and remembers why it would not be admitted.
func (t *task) parseCandidate(c *candidate) (err error) {
	if c.parsed != nil {
		return nil
	}
	in := c.subject.Context()
	c.parsed, c.rejection = t.parse(&c.Content, in, formats.Options{})
	if err = c.rejection; hasCode(err, InvalidSchema) || hasCode(err, TooLarge) {
		c.parsed, err = t.parse(&c.Content, in, formats.Options{Lenient: true})
	}
	if hasCode(err, TooLarge) {
		if o, ok := t.oversizedPeer(c); ok {
			c.rejection = err
			c.parsed, err = t.parse(&c.Content, in, o)
		}
	}
	if err == nil {
		c.summary = summarize(c.parsed)
	}
	return err
}

// maxRespelling is how many times longer white space and comments can make an oversized schema that is looked up.
const maxRespelling = 4

// oversizedPeer reports whether a candidate that exceeds the limits may equal a version that does too, and how to parse it. Any client can
// register a schema whose printed text is too long, so such a version lifts only the limit on bytes.
func (t *task) oversizedPeer(c *candidate) (o formats.Options, found bool) {
	o = formats.Options{Lenient: true, LongText: true}
	for version := range t.index.newestFirst(c.subject, IncludeDeleted) {
		if version.Type == c.Type && len(c.Text) <= maxRespelling*len(version.Text) && slices.Equal(sortedReferences(c.References), sortedReferences(version.References)) {
			if _, err := t.parse(&version.Content, version.Context, o); hasCode(err, TooLarge) {
				return formats.Options{Stored: true}, true
			}
			found = found || len(version.Text) > t.Parser.limits.Schema.Bytes
		}
	}
	return o, found
}

// admit checks a parsed candidate on its own.
func (t *task) admit(c *candidate) error {
	if err := t.Parser.limits.checkSchemaBytes(&c.Content); err != nil {
		return err
	}
	if c.rejection != nil {
		if !hasCode(c.rejection, InvalidSchema) || c.parsed.Prepare() != nil {
			return c.rejection
		}
		if t.validates(c) {
			return cmp.Or[error](t.proceed(), InvalidSchema.With("%v (validateNewSchemas=false in the subject's config would accept it)", c.rejection))
		}
	}
	if isTrue(c.config.ValidateFields) && c.Type == formats.JSON {
		for _, name := range c.parsed.Fields() {
			if strings.HasPrefix(name, "$$") {
				return InvalidSchema.With("Invalid schema: validateFields forbids the prefix $$ of the property %.100q.", name)
			}
		}
	}
	return nil
}

// validates reports whether a candidate must be valid. Confluent's registry applies neither protoc's rules nor the meta-schemas, so by
// default a subject that already breaks them may go on doing so.
func (t *task) validates(c *candidate) bool {
	if set := c.config.ValidateNewSchemas; set != nil {
		return *set
	}
	latest := t.index.latest(c.subject, Live)
	if c.Type == formats.Avro || latest == nil || latest.Type != c.Type {
		return true
	}
	_, err := t.parse(&latest.Content, latest.Context, formats.Options{})
	return !hasCode(err, InvalidSchema)
}

func isTrue(flag *bool) bool { return flag != nil && *flag }

const (
	reservedProperty     = "confluent:reserved"
	maxReservedConflicts = 20
)

func (m *Metadata) reservedFields() map[string]bool {
	names := map[string]bool{}
	for name := range strings.SplitSeq(m.property(reservedProperty), ",") {
		if name = strings.TrimSpace(name); name != "" {
			names[name] = true
		}
	}
	return names
}

// reservedConflicts applies validateFields: a reserved name is not used, and stays reserved. previous may be nil.
func (c *candidate) reservedConflicts(previous *Version) (messages []string) {
	if !isTrue(c.config.ValidateFields) {
		return nil
	}
	reserved := c.Metadata.reservedFields()
	for _, name := range c.parsed.Fields() {
		if reserved[name] {
			messages = append(messages, fmt.Sprintf("RESERVED_FIELD_USED at %.100s: the new schema declares a reserved field", name))
		}
	}
	if previous != nil {
		for name := range previous.Metadata.reservedFields() {
			if !reserved[name] {
				messages = append(messages, fmt.Sprintf("RESERVED_FIELD_REMOVED at %.100s: the new %s lacks a reserved field", name, reservedProperty))
			}
		}
	}
	slices.Sort(messages)
	return messages[:min(len(messages), maxReservedConflicts)]
}
