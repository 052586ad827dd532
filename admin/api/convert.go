package api

import (
	"bytes"
	"encoding"
	"encoding/json"
	"math"
	"reflect"
	"strings"
	"sync"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Convert fills a message from the JSON fields of v, a struct or a map[string]any. Fields that the message lacks are ignored. Numbers,
// strings and lists of structs are copied without encoding JSON, which would dominate the cost of a response with many rows.
func Convert(v any, m proto.Message) error {
	to, from := m.ProtoReflect(), reflect.ValueOf(v)
	if from.Kind() != reflect.Map {
		return convertStruct(to, from)
	}
	for name, value := range from.Seq2() {
		f := fieldNamed(to.Descriptor(), name.String())
		if value = value.Elem(); f == nil || !value.IsValid() {
			continue
		}
		if err := convertField(to, step{field: f, plain: isPlain(value.Type())}, value); err != nil {
			return err
		}
	}
	return nil
}

// step copies one field of a struct to a message.
type step struct {
	index               int // in the struct
	field               protoreflect.FieldDescriptor
	omitEmpty, omitZero bool
	plain               bool // no type within it writes its own JSON
}

// plans caches the steps for each pair of struct and message types. A nil plan means that the struct must be converted through JSON.
var plans sync.Map

type planKey struct {
	from reflect.Type
	to   protoreflect.FullName
}

func planFor(from reflect.Type, to protoreflect.MessageDescriptor) []step {
	key := planKey{from, to.FullName()}
	if known, ok := plans.Load(key); ok {
		return known.([]step)
	}
	steps := makePlan(from, to)
	plans.Store(key, steps)
	return steps
}

func makePlan(from reflect.Type, to protoreflect.MessageDescriptor) []step {
	if !isPlain(from) || to.FullName() == timestampName || to.FullName() == partitionListName {
		return nil
	}
	steps := []step{}
	for i := range from.NumField() {
		f := from.Field(i)
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case f.Anonymous || strings.Contains(options, "string"):
			return nil
		case !f.IsExported() || name == "-":
			continue
		case name == "":
			name = f.Name
		}
		field := fieldNamed(to, name)
		if field == nil {
			continue
		}
		if field.Kind() == protoreflect.BytesKind {
			return nil // another field has the encoding
		}
		steps = append(steps, step{i, field, strings.Contains(options, "omitempty"), strings.Contains(options, "omitzero"), isPlain(f.Type)})
	}
	return steps
}

// isPlain reports whether a type and its element types have no custom JSON or text marshaler.
func isPlain(t reflect.Type) bool {
	for {
		for _, own := range []reflect.Type{reflect.TypeFor[json.Marshaler](), reflect.TypeFor[encoding.TextMarshaler]()} {
			if t.Implements(own) || reflect.PointerTo(t).Implements(own) {
				return false
			}
		}
		if t.Kind() != reflect.Pointer && t.Kind() != reflect.Slice {
			return true
		}
		t = t.Elem()
	}
}

func convertStruct(m protoreflect.Message, v reflect.Value) error {
	for v.Kind() == reflect.Pointer && !v.IsNil() {
		v = v.Elem()
	}
	if v.Kind() != reflect.Struct {
		return convertJSON(v, func(tree any) error { return reader{lenient: true}.message(m, tree) })
	}
	steps := planFor(v.Type(), m.Descriptor())
	if steps == nil {
		return convertJSON(v, func(tree any) error { return reader{lenient: true}.message(m, tree) })
	}
	for _, s := range steps {
		if err := convertField(m, s, v.Field(s.index)); err != nil {
			return err
		}
	}
	return nil
}

// convertJSON encodes a value as JSON, and passes the decoded tree to take.
func convertJSON(v reflect.Value, take func(any) error) error {
	if v.CanAddr() {
		v = v.Addr() // its methods may have pointer receivers
	}
	data, err := json.Marshal(v.Interface())
	if err != nil {
		return err
	}
	in := json.NewDecoder(bytes.NewReader(data))
	in.UseNumber()
	var tree any
	if err := in.Decode(&tree); err != nil {
		return err
	}
	return take(tree)
}

func convertField(m protoreflect.Message, s step, v reflect.Value) error {
	if s.omitZero && v.IsZero() || s.omitEmpty && isEmpty(v) {
		return nil
	}
	for v.Kind() == reflect.Pointer {
		if v.IsNil() {
			return nil
		}
		v = v.Elem()
	}
	f := s.field
	switch {
	case !s.plain || f.IsMap() || f.IsList() != (v.Kind() == reflect.Slice):
	case !f.IsList():
		if value, ok, err := convertValue(f, v, func() protoreflect.Value { return m.NewField(f) }); ok {
			m.Set(f, value)
			return err
		}
	case v.IsNil():
		return nil
	default:
		if ok, err := convertList(m, f, v); ok {
			return err
		}
	}
	return convertJSON(v, func(tree any) error { return reader{lenient: true}.field(m, f, tree) })
}

// isEmpty reports whether omitempty omits a value.
func isEmpty(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.Slice, reflect.Map, reflect.String, reflect.Array:
		return v.Len() == 0
	case reflect.Struct:
		return false
	}
	return v.IsZero()
}

// convertList returns false, and leaves the field unchanged, if the elements must be converted through JSON.
func convertList(m protoreflect.Message, f protoreflect.FieldDescriptor, v reflect.Value) (ok bool, err error) {
	value := m.NewField(f)
	list := value.List()
	for i := range v.Len() {
		element, ok, err := convertValue(f, v.Index(i), list.NewElement)
		if !ok || err != nil {
			return ok, err
		}
		list.Append(element)
	}
	m.Set(f, value)
	return true, nil
}

// convertValue converts a singular field or a list element. It returns false if the value must be converted through JSON.
func convertValue(f protoreflect.FieldDescriptor, v reflect.Value, empty func() protoreflect.Value) (to protoreflect.Value, ok bool, err error) {
	kind := v.Kind()
	switch f.Kind() {
	case protoreflect.MessageKind:
		if kind == reflect.Struct {
			to = empty()
			return to, true, convertStruct(to.Message(), v)
		}
	case protoreflect.StringKind:
		if kind == reflect.String && utf8.ValidString(v.String()) {
			return protoreflect.ValueOfString(v.String()), true, nil
		}
	case protoreflect.BoolKind:
		if kind == reflect.Bool {
			return protoreflect.ValueOfBool(v.Bool()), true, nil
		}
	case protoreflect.Int64Kind:
		if v.CanInt() {
			return protoreflect.ValueOfInt64(v.Int()), true, nil
		}
	case protoreflect.Int32Kind:
		if v.CanInt() && v.Int() >= math.MinInt32 && v.Int() <= math.MaxInt32 {
			return protoreflect.ValueOfInt32(int32(v.Int())), true, nil
		}
	}
	return to, false, nil
}
