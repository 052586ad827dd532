package spec

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
)

var kindNames = [...]string{
	Boolean: "boolean", Int: "int", Long: "long", Float: "float", Double: "double", Decimal: "decimal",
	Date: "date", Time: "time", Timestamp: "timestamp", TimestampTZ: "timestamptz",
	String: "string", UUID: "uuid", Fixed: "fixed", Binary: "binary", Struct: "struct", List: "list", Map: "map",
}

// String returns the specification's name of the type. For a nested type it is only "struct", "list" or "map".
func (t Type) String() string {
	switch {
	case t.Kind == Decimal:
		return fmt.Sprintf("decimal(%d, %d)", t.Precision, t.Scale)
	case t.Kind == Fixed:
		return fmt.Sprintf("fixed[%d]", t.Length)
	case t.Kind < Boolean || t.Kind > Map:
		return fmt.Sprintf("kind %d", t.Kind)
	}
	return kindNames[t.Kind]
}

// nestedJSON is the JSON form of a schema, struct, list or map.
type nestedJSON struct {
	Type            string  `json:"type"`
	SchemaID        *int    `json:"schema-id,omitempty"`
	Fields          []Field `json:"fields,omitzero"`
	Identifiers     []int   `json:"identifier-field-ids,omitempty"`
	ElementID       int     `json:"element-id,omitempty"`
	Element         *Type   `json:"element,omitempty"`
	ElementRequired *bool   `json:"element-required,omitempty"`
	KeyID           int     `json:"key-id,omitempty"`
	Key             *Type   `json:"key,omitempty"`
	ValueID         int     `json:"value-id,omitempty"`
	Value           *Type   `json:"value,omitempty"`
	ValueRequired   *bool   `json:"value-required,omitempty"`
}

// MarshalJSON encodes the type as in appendix C of the specification.
func (t Type) MarshalJSON() ([]byte, error) {
	switch f := t.Fields; {
	case t.Kind >= Boolean && t.Kind <= Binary:
		return json.Marshal(t.String())
	case t.Kind == Struct:
		return json.Marshal(nestedJSON{Type: "struct", Fields: append([]Field{}, f...)})
	case t.Kind == List && len(f) == 1:
		return json.Marshal(nestedJSON{Type: "list", ElementID: f[0].ID, Element: &f[0].Type, ElementRequired: &f[0].Required})
	case t.Kind == Map && len(f) == 2:
		return json.Marshal(nestedJSON{Type: "map", KeyID: f[0].ID, Key: &f[0].Type, ValueID: f[1].ID, Value: &f[1].Type, ValueRequired: &f[1].Required})
	}
	return nil, fmt.Errorf("invalid Iceberg type: %s with %d fields", t, len(t.Fields))
}

// UnmarshalJSON decodes a type of format version 2.
func (t *Type) UnmarshalJSON(data []byte) error {
	var name string
	if json.Unmarshal(data, &name) == nil {
		return t.parsePrimitive(name)
	}
	if data[0] != '{' {
		return fmt.Errorf("a field's type is %.40s, not a name or an object", data)
	}
	var n nestedJSON
	if err := json.Unmarshal(data, &n); err != nil {
		return err
	}
	switch {
	case n.Type == "struct" && n.Fields != nil:
		*t = Type{Kind: Struct}
		for _, f := range n.Fields {
			if f.Type.Kind == 0 {
				return fmt.Errorf("field %q has no type", f.Name)
			}
			t.Fields = append(t.Fields, f)
		}
	case n.Type == "list" && n.Element != nil && n.ElementRequired != nil:
		*t = Type{Kind: List, Fields: []Field{{ID: n.ElementID, Name: "element", Required: *n.ElementRequired, Type: *n.Element}}}
	case n.Type == "map" && n.Key != nil && n.Value != nil && n.ValueRequired != nil:
		*t = Type{Kind: Map, Fields: []Field{
			{ID: n.KeyID, Name: "key", Required: true, Type: *n.Key},
			{ID: n.ValueID, Name: "value", Required: *n.ValueRequired, Type: *n.Value},
		}}
	default:
		return fmt.Errorf("unsupported or incomplete Iceberg type %q", n.Type)
	}
	return nil
}

func (t *Type) parsePrimitive(name string) error {
	for kind := Boolean; kind <= Binary; kind++ {
		if kindNames[kind] == name && kind != Decimal && kind != Fixed {
			*t = Type{Kind: kind}
			return nil
		}
	}
	compact := strings.ReplaceAll(name, " ", "")
	var size, scale int
	if _, err := fmt.Sscanf(compact, "decimal(%d,%d)\n", &size, &scale); err == nil && size >= 1 && size <= 38 && scale >= 0 {
		*t = Type{Kind: Decimal, Precision: size, Scale: scale}
		return nil
	}
	if _, err := fmt.Sscanf(compact, "fixed[%d]\n", &size); err == nil && size >= 0 {
		*t = Type{Kind: Fixed, Length: size}
		return nil
	}
	return fmt.Errorf("unsupported Iceberg type %q", name)
}

// MarshalJSON encodes the schema as in appendix C of the specification.
func (s Schema) MarshalJSON() ([]byte, error) {
	return json.Marshal(nestedJSON{Type: "struct", SchemaID: &s.ID, Identifiers: s.IdentifierFieldIDs, Fields: append([]Field{}, s.Fields...)})
}

// UnmarshalJSON decodes a schema.
func (s *Schema) UnmarshalJSON(data []byte) error {
	var t Type
	if err := t.UnmarshalJSON(data); err != nil {
		return err
	}
	if t.Kind != Struct {
		return errors.New("an Iceberg schema must be a struct")
	}
	var header struct {
		ID          int   `json:"schema-id"`
		Identifiers []int `json:"identifier-field-ids"`
	}
	if err := json.Unmarshal(data, &header); err != nil {
		return err
	}
	*s = Schema{ID: header.ID, Fields: t.Fields, IdentifierFieldIDs: header.Identifiers}
	return nil
}
