package translate

import (
	"fmt"
	"slices"
	"strings"

	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/iceberg/internal/translate/decode"
)

const (
	maxPathBytes = 1024
	maxStemBytes = 200 // of a field's name within a sibling's name
)

// reservedNames are a flat table's own columns, and the metadata columns that Iceberg's readers add to every table.
var reservedNames = []string{
	spec.MetadataColumn, typedKeyColumn, wholeValueColumn,
	"_file", "_pos", "_deleted", "_spec_id", "_partition", "_row_id", "_last_updated_sequence_number",
}

// isReserved reports whether a value's field must not give its name to a top-level column. Partition fields have names such as
// _kafka_timestamp_day, and Iceberg rejects a column with the name of one.
func isReserved(name string) bool {
	name = lowerCase(name)
	return slices.Contains(reservedNames, name) || strings.HasPrefix(name, spec.MetadataColumn+"_")
}

// siblingName returns the name of a column that cannot have its field's name.
func siblingName(field, suffix string) string {
	stem := strings.ReplaceAll(strings.ToValidUTF8(field[:min(len(field), maxStemBytes)], ""), "\x00", "")
	if strings.HasPrefix(lowerCase(stem+"_"), spec.MetadataColumn+"_") {
		stem = "_" + stem
	}
	return stem + "__" + suffix
}

func (m mapping) typeSuffix(column spec.Field) string {
	if m[column.ID].JSONText {
		return string(decode.InferredJSON)
	}
	t := column.Type
	suffix := strings.NewReplacer("(", "_", "[", "_", ", ", "_", ")", "", "]", "").Replace(t.String())
	for i := 0; t.Kind != spec.Struct && i < len(t.Fields); i++ {
		suffix += "_" + m.typeSuffix(t.Fields[i])
	}
	return suffix
}

// columnPath is a column's name within a table. Iceberg's libraries join nested names with dots, without quoting, and fail on duplicates.
// Java's case-insensitive index, which Spark uses, also has short paths, without the "element" or "value" of a list or map of structs.
type columnPath struct{ full, short string }

// of returns the path of a field, if p is the prefix of its parent.
func (p columnPath) of(f spec.Field) columnPath { return columnPath{p.full + f.Name, p.short + f.Name} }

// below returns the prefix of a field's children.
func (p columnPath) below(parent spec.Kind, f spec.Field) columnPath {
	if parent != spec.Struct && f.Type.Kind == spec.Struct {
		return columnPath{p.full + f.Name + ".", p.short}
	}
	return columnPath{p.full + f.Name + ".", p.short + f.Name + "."}
}

// withElements returns the path of a field, and those of the elements, keys and values in it, whose names are fixed.
func (p columnPath) withElements(parent spec.Kind, f spec.Field) []columnPath {
	paths := []columnPath{p.of(f)}
	for i := 0; f.Type.Kind != spec.Struct && i < len(f.Type.Fields); i++ {
		paths = append(paths, p.below(parent, f).withElements(f.Type.Kind, f.Type.Fields[i])...)
	}
	return paths
}

// namer mirrors the indexes that Iceberg's libraries build over a schema.
type namer struct {
	e         *evolution
	paths     map[string]bool
	spellings map[string]string // full and short paths, by their lower case
}

// assignNames names the unnamed columns in place. All other columns keep their names, unless the new name of a parent makes two paths equal.
func (e *evolution) assignNames(table *spec.Type) error {
	n := namer{e, map[string]bool{}, map[string]string{}}
	n.indexNamed(*table, columnPath{})
	return n.assign(table, columnPath{}, false)
}

func (n namer) indexNamed(t spec.Type, prefix columnPath) {
	for _, f := range t.Fields {
		if !n.e.unnamed[f.ID] {
			n.add(prefix.of(f))
			n.indexNamed(f.Type, prefix.below(t.Kind, f))
		}
	}
}

func (n namer) add(paths ...columnPath) {
	for _, p := range paths {
		n.paths[p.full] = true
		n.spellings[lowerCase(p.full)] = p.full
		n.spellings[lowerCase(p.short)] = p.short
	}
}

func (n namer) isTaken(p columnPath) bool {
	differsInCase := func(spelling string) bool {
		other, ok := n.spellings[lowerCase(spelling)]
		return ok && other != spelling
	}
	return n.paths[p.full] || differsInCase(p.full) || differsInCase(p.short)
}

// assign names the columns in a type. If moved is set, a parent was unnamed, so none of them is in the index.
func (n namer) assign(t *spec.Type, prefix columnPath, moved bool) error {
	const named, own, foreign = 0, 1, 2 // the order in which columns choose
	t.Fields = slices.Clone(t.Fields)
	var turns [3][]*spec.Field
	for i := 0; t.Kind == spec.Struct && i < len(t.Fields); i++ {
		switch column := &t.Fields[i]; {
		case n.e.unnamed[column.ID] && n.e.mapping[column.ID].Foreign:
			turns[foreign] = append(turns[foreign], column)
		case n.e.unnamed[column.ID]:
			turns[own] = append(turns[own], column)
		case moved:
			turns[named] = append(turns[named], column)
		}
	}
	for _, column := range slices.Concat(turns[:]...) {
		if err := n.name(column, prefix); err != nil {
			return err
		}
	}
	for i, f := range t.Fields {
		if err := n.assign(&t.Fields[i].Type, prefix.below(t.Kind, f), moved || n.e.unnamed[f.ID]); err != nil {
			return err
		}
	}
	return nil
}

// name gives a column the first usable name among its current one, its sibling name, and that with _2, _3 and so on.
func (n namer) name(column *spec.Field, prefix columnPath) error {
	h := n.e.mapping[column.ID]
	field := n.e.mapping.fieldName(*column)
	tooLong := func(p columnPath) bool { return len(p.full) > maxPathBytes }
	paths := prefix.withElements(spec.Struct, *column)
	reserved := prefix.full == "" && n.e.layout.Flat && !h.Whole && isReserved(column.Name)
	invalid := reserved || column.Name == "" || strings.Contains(column.Name, "\x00") || slices.ContainsFunc(paths, tooLong)
	for attempt := 1; invalid || slices.ContainsFunc(paths, n.isTaken); attempt++ {
		invalid = false
		column.Name = siblingName(field, n.e.mapping.typeSuffix(*column))
		if attempt > 1 {
			column.Name += fmt.Sprint("_", attempt)
		}
		if paths = prefix.withElements(spec.Struct, *column); slices.ContainsFunc(paths, tooLong) {
			return fmt.Errorf("the path of column %.200q has more than %d bytes", paths[0].full, maxPathBytes)
		}
	}
	n.add(paths...)
	if column.Name != field {
		h.Field = &field
		n.e.mapping[column.ID] = h
	}
	return nil
}

// lowerCase covers the two letters that Java converts differently from Go: the dotted capital I and the final sigma.
func lowerCase(s string) string {
	return strings.ReplaceAll(strings.ToLower(strings.ReplaceAll(s, "İ", "i\u0307")), "ς", "σ")
}
