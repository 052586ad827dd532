package translate

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/streambus/streambus/iceberg/internal/translate/decode"
	"github.com/streambus/streambus/internal/schema/client"
)

// A subject beyond these limits renames no columns.
const (
	maxLineageVersions = 1000
	maxLineageFields   = 25000
)

// registration is a schema's place in a subject. It is zero if the registry does not tell.
type registration struct {
	Subject string `json:"subject"`
	Version int32  `json:"version"`
}

// isWithheld reports whether the registry lacks a resource or an endpoint, or lets the broker read only schemas. The table then does
// without a rename, which loses no value.
func isWithheld(err error) bool {
	return slices.Contains([]int{http.StatusForbidden, http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusNotImplemented}, client.Status(err))
}

// listOf returns a list from the registry, which is empty if it is withheld.
func listOf[T any](ps *plans, path string) (items []T, err error) {
	if err := ps.options.Registry.Get(ps.ctx, path, &items); err != nil && !isWithheld(err) {
		return nil, err
	}
	return items, nil
}

func (ps *plans) hasSubject(part client.Part) (bool, error) {
	versions, err := listOf[int32](ps, client.Path("subjects", part.Subject(ps.options.Topic), "versions"))
	return len(versions) > 0, err
}

// locate returns a schema's last registration in the topic's subject or, failing that, in another.
func (ps *plans) locate(s *source) (registration, origin, error) {
	own := cmp.Or(s.id.Subject, s.part.Subject(ps.options.Topic)) // the former is Layout.JSONSubject
	number := s.number
	if number == 0 {
		ids, err := listOf[struct{ ID uint32 }](ps, client.Path("schemas", "guids", s.id.GUID, "ids"))
		if len(ids) == 0 {
			return registration{}, originOwn, err
		}
		number = ids[0].ID
	}
	uses, err := listOf[registration](ps, client.Path("schemas", "ids", number, "versions")+"?deleted=true&subject="+url.QueryEscape(own))
	if len(uses) == 0 {
		return registration{}, originOwn, err
	}
	isOwn := func(r registration) bool {
		return strings.TrimPrefix(r.Subject, client.ContextPrefix(r.Subject)) == own || s.part == client.Value && r.Subject == ps.options.Layout.JSONSubject
	}
	best := uses[max(slices.IndexFunc(uses, isOwn), 0)]
	for _, r := range uses {
		if r.Subject == best.Subject {
			best.Version = max(best.Version, r.Version)
		}
	}
	if isOwn(best) {
		return best, originOwn, nil
	}
	if exists, err := ps.hasSubject(s.part); !exists {
		return best, originOther, err
	}
	return best, originStray, nil
}

// selectedMessage is the Protobuf message of a record. It is zero for the other formats.
type selectedMessage struct{ name, indexes string }

func selectMessage(schema *client.ParsedSchema, indexes []byte) selectedMessage {
	if parsed, ok := schema.Parsed.(*client.ProtobufSchema); ok {
		if message, _, err := parsed.Message(indexes); err == nil {
			return selectedMessage{string(message.FullName()), string(indexes)}
		}
	}
	return selectedMessage{}
}

// indexesIn finds the message in another version, where a map entry or message before it may have changed its indexes. Without a message of
// its name, it is the one at its position.
func (m selectedMessage) indexesIn(schema *client.ParsedSchema) []byte {
	if parsed, ok := schema.Parsed.(*client.ProtobufSchema); ok {
		if indexes, err := parsed.Indexes(m.name); err == nil {
			return indexes
		}
	}
	return []byte(m.indexes)
}

// subjectHistory is the lineage of one subject and Protobuf message.
type subjectHistory struct {
	subject   string
	message   selectedMessage
	lineage   *lineage      // nil if the subject is too large
	positions map[int32]int // in the lineage, by version
}

// traceRenames replaces the aliases in a change with those that the subject's history proves. Without a history, Avro's own remain.
func (ps *plans) traceRenames(c *change, at registration, message selectedMessage) (err error) {
	if at.Subject == "" {
		return nil
	}
	if h := ps.history; h == nil || h.subject != at.Subject || h.message != message {
		if ps.history, err = ps.loadHistory(at.Subject, message); err != nil {
			return fmt.Errorf("read the versions of subject %s: %w", at.Subject, err)
		}
	}
	position, ok := ps.history.positions[at.Version]
	switch l := ps.history.lineage; {
	case l == nil:
		clearAliases(c.Value)
	case ok && sameFields(l.versions[position], c.Value): // the subject may have been replaced meanwhile
		l.traceNames(c.Value, position)
		c.Traced = true
	}
	return nil
}

func sameFields(a, b *decode.Shape) bool {
	return a.Kind == b.Kind && slices.EqualFunc(a.Fields, b.Fields, func(a, b *decode.Shape) bool { return a.Name == b.Name && sameFields(a, b) })
}

func (ps *plans) loadHistory(subject string, message selectedMessage) (*subjectHistory, error) {
	h := &subjectHistory{subject: subject, message: message, positions: map[int32]int{}}
	numbers, err := listOf[int32](ps, client.Path("subjects", subject, "versions")+"?deleted=true")
	if err != nil || len(numbers) > maxLineageVersions {
		return h, err
	}
	slices.Sort(numbers)
	var shapes []*decode.Shape
	fields := 0
	for i, number := range numbers {
		if i > 0 && number != numbers[i-1]+1 { // a permanently deleted version may have dropped any field
			shapes = append(shapes, nil)
		}
		shape, err := ps.loadShape(subject, number, message)
		if err != nil {
			return nil, err
		}
		if shape != nil {
			h.positions[number] = len(shapes)
			fields += countShapes(shape)
		}
		if fields > maxLineageFields {
			return h, nil
		}
		shapes = append(shapes, shape)
	}
	h.lineage = newLineage(shapes)
	return h, nil
}

// loadShape returns nil for a version that can have no rows.
func (ps *plans) loadShape(subject string, version int32, message selectedMessage) (*decode.Shape, error) {
	var parsed *client.ParsedSchema
	registered, err := ps.options.Registry.Version(ps.ctx, subject, fmt.Sprint(version), true)
	if err == nil {
		parsed, err = ps.options.Registry.Parse(ps.ctx, registered)
	}
	switch {
	case isWithheld(err) || errors.Is(err, client.ErrInvalidSchema):
		return nil, nil
	case err != nil:
		return nil, err
	}
	if decoder, err := ps.newDecoder(parsed, message.indexesIn(parsed)); err == nil {
		return decoder.Shape, nil
	}
	return nil, nil
}
