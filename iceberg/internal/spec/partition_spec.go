package spec

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/streambus/streambus/internal/config/icebergconfig"
)

const firstPartitionFieldID = 1000

// ResolveTransform binds a value of iceberg.partition.by to the columns of a schema. It leaves out the terms without a suitable column, and
// returns them as the error, so the transform is always usable. current is the table's partitioning, if there is a table: it keeps a term
// in effect after its column was renamed.
func ResolveTransform(partitionBy string, schema Schema, current PartitionSpec) (Transform, error) {
	configured, problems := icebergconfig.ParsePartitionBy(partitionBy)
	var terms []term
	for _, c := range configured {
		t, err := resolveTerm(c, schema, current)
		if err != nil {
			problems = errors.Join(problems, fmt.Errorf("%s has no effect: %w", c, err))
		} else if !slices.ContainsFunc(terms, t.isRedundantWith) {
			terms = append(terms, t)
		}
	}
	return transformOf(terms, schema), problems
}

func resolveTerm(c icebergconfig.Term, schema Schema, current PartitionSpec) (term, error) {
	named := term{function: c.Function, argument: c.Argument, source: source{path: c.Column}}
	s, ok := schema.sourceByPath(c.Column)
	if c.Column == "" {
		s, ok = schema.recordTimestamp()
	}
	for _, f := range current.Fields {
		if !ok && f.Name == named.fieldName(schema) {
			s, ok = schema.sourceByID(f.SourceID)
		}
	}
	if !ok {
		return term{}, errors.New("the table has no such column outside of lists and maps")
	}
	return newTerm(named.transform(), s)
}

// isRedundantWith reports whether Iceberg's libraries reject a partition spec with both terms.
func (t term) isRedundantWith(other term) bool {
	return t.source.ID == other.source.ID && (t.transform() == other.transform() || t.unit().isTemporal() && other.unit().isTemporal())
}

// fieldName returns the preferred name of the term's partition field. Iceberg's libraries reject a table with a column of that name, so
// it has a prefix that the top-level columns of records never get.
func (t term) fieldName(schema Schema) string {
	name := t.source.path + "_" + t.function
	if t.argument > 0 {
		name += fmt.Sprint("_", t.argument)
	}
	if schema.hasMetadataColumn() && !strings.HasPrefix(name, MetadataColumn+".") {
		name = MetadataColumn + "_column_" + name
	}
	return avroName(name)
}

// Spec returns a partition spec, which has no fields if the table has no such spec.
func (m *Metadata) Spec(id int) (PartitionSpec, bool) {
	if i := slices.IndexFunc(m.Specs, func(s PartitionSpec) bool { return s.ID == id }); i >= 0 {
		return m.Specs[i], true
	}
	return PartitionSpec{}, false
}

// Transform returns the transform of a partition spec, or "" if it is not supported.
func (m *Metadata) Transform(specID int) Transform {
	s, ok := m.Spec(specID)
	terms, err := s.terms(m.Schema())
	if !ok || err != nil {
		return ""
	}
	return transformOf(terms, m.Schema())
}

// EnsureSpec returns the partition spec of a transform, which it adds if necessary.
func (m *Metadata) EnsureSpec(transform Transform) (PartitionSpec, error) {
	terms, err := transform.terms(m.Schema())
	if err != nil {
		return PartitionSpec{}, err
	}
	added := PartitionSpec{Fields: []PartitionField{}}
	var known []PartitionField
	for _, s := range m.Specs {
		if slices.EqualFunc(terms, s.Fields, term.matches) {
			return s, nil
		}
		added.ID = max(added.ID, s.ID+1)
		known = append(known, s.Fields...)
	}
	for _, t := range terms {
		i := slices.IndexFunc(known, t.matches) // equivalent fields must share their id
		if i < 0 {
			i = len(known)
			m.LastPartitionID = max(m.LastPartitionID+1, firstPartitionFieldID)
			known = append(known, PartitionField{SourceID: t.source.ID, ID: m.LastPartitionID, Name: m.unusedName(t, known), Transform: t.transform()})
		}
		added.Fields = append(added.Fields, known[i])
	}
	m.Specs = append(m.Specs, added)
	return added, nil
}

func (t term) matches(f PartitionField) bool {
	return f.SourceID == t.source.ID && f.Transform == t.transform()
}

func (m *Metadata) unusedName(t term, fields []PartitionField) string {
	schema := m.Schema()
	name := t.fieldName(schema)
	for n := 2; ; n++ {
		_, isColumn := schema.sourceByPath(name)
		if !isColumn && !slices.ContainsFunc(fields, func(f PartitionField) bool { return strings.EqualFold(f.Name, name) }) {
			return name
		}
		name = fmt.Sprint(t.fieldName(schema), "_", n)
	}
}
