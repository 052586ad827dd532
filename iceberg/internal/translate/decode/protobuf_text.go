package decode

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"unicode/utf8"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/streambus/streambus/internal/schema/client"
)

// protoText converts a valid message that Protobuf's JSON mapping rejects because of a well-known type within it. It follows that
// mapping, with these additions:
//
//   - An Any that cannot be resolved is {"@type": URL, "value": base64}.
//   - A Value without a kind is null. Its NaN and infinities are strings, like those of a double.
//   - A Timestamp, Duration or FieldMask that is out of range is an ordinary message.
type protoText struct {
	schema *client.ProtobufSchema
	text   []byte
	limit  int
	depth  int
	err    error
}

func (w *protoText) message(m protoreflect.Message) {
	w.depth++
	defer func() { w.depth-- }()
	if w.depth > maxTextDepth || len(w.text) > w.limit {
		w.err = errors.New("the recursive value is nested too deeply or expands too much")
	}
	if w.err != nil || m.Descriptor().FullName().Parent() == "google.protobuf" && w.wellKnown(m) {
		return
	}
	w.text = append(w.text, '{')
	member := func(f protoreflect.FieldDescriptor) {
		w.key(f.JSONName())
		w.field(f, m.Get(f))
		w.text = append(w.text, ',')
	}
	for i := range m.Descriptor().Fields().Len() {
		if f := m.Descriptor().Fields().Get(i); !f.HasPresence() || m.Has(f) {
			member(f)
		}
	}
	for _, f := range setFields(m) {
		if f.IsExtension() {
			member(f)
		}
	}
	w.end('}')
}

func setFields(m protoreflect.Message) (fields []protoreflect.FieldDescriptor) {
	for f := range m.Range {
		fields = append(fields, f)
	}
	slices.SortFunc(fields, func(a, b protoreflect.FieldDescriptor) int { return cmp.Compare(a.Number(), b.Number()) })
	return fields
}

// wellKnown writes a message that has a form of its own, or returns false.
func (w *protoText) wellKnown(m protoreflect.Message) bool {
	d := m.Descriptor()
	switch set := setFields(m); {
	case (d.Name() == "Struct" || d.Name() == "ListValue") && d.Fields().Len() == 1:
		w.field(d.Fields().Get(0), m.Get(d.Fields().Get(0)))
		return true
	case d.Name() == "Value" && len(set) == 0:
		w.literal(nil)
		return true
	case d.Name() == "Value" && len(set) == 1:
		w.field(set[0], m.Get(set[0]))
		return true
	}
	if text, err := w.schema.MessageJSON(m); err == nil {
		w.text = append(w.text, text...)
		return true
	}
	if d.Name() != "Any" || !hasScalars(d, 2) {
		return false
	}
	w.text = append(w.text, '{')
	for i, name := range []string{"@type", "value"} {
		w.key(name)
		w.value(d.Fields().Get(i), m.Get(d.Fields().Get(i)))
		w.text = append(w.text, ',')
	}
	w.end('}')
	return true
}

func (w *protoText) field(f protoreflect.FieldDescriptor, v protoreflect.Value) {
	switch {
	case f.IsList():
		w.text = append(w.text, '[')
		for i := range v.List().Len() {
			w.value(f, v.List().Get(i))
			w.text = append(w.text, ',')
		}
		w.end(']')
	case f.IsMap():
		entries := map[string]protoreflect.Value{}
		for key, value := range v.Map().Range {
			entries[key.String()] = value
		}
		w.text = append(w.text, '{')
		for _, key := range slices.Sorted(maps.Keys(entries)) {
			w.key(key)
			w.value(f.MapValue(), entries[key])
			w.text = append(w.text, ',')
		}
		w.end('}')
	default:
		w.value(f, v)
	}
}

func (w *protoText) value(f protoreflect.FieldDescriptor, v protoreflect.Value) {
	switch value := v.Interface().(type) {
	case protoreflect.Message:
		w.message(value)
	case protoreflect.EnumNumber:
		switch named := f.Enum().Values().ByNumber(value); {
		case f.Enum().FullName() == "google.protobuf.NullValue":
			w.literal(nil)
		case named != nil:
			w.literal(named.Name())
		default:
			w.literal(value)
		}
	case int64, uint64:
		w.literal(fmt.Sprint(value))
	case float32, float64:
		switch n := v.Float(); {
		case math.IsNaN(n):
			w.literal("NaN")
		case math.IsInf(n, 1):
			w.literal("Infinity")
		case math.IsInf(n, -1):
			w.literal("-Infinity")
		default:
			w.literal(value)
		}
	case []byte:
		w.literal(append([]byte{}, value...)) // nil would be null
	default:
		w.literal(value)
	}
}

func (w *protoText) literal(v any) {
	if s, ok := v.(string); ok && !utf8.ValidString(s) {
		w.err = errUTF8
	}
	text, err := json.Marshal(v)
	w.err = cmp.Or(w.err, err)
	w.text = append(w.text, text...)
}

func (w *protoText) key(name string) {
	w.literal(name)
	w.text = append(w.text, ':')
}

func (w *protoText) end(bracket byte) {
	w.text = append(bytes.TrimSuffix(w.text, []byte(",")), bracket)
}
