package api

import (
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// ReadJSON sets the fields of a message that are present in data, and leaves the others unchanged. Besides the output of AppendJSON, it
// accepts numbers and booleans as strings, and a single value for a one-element list. An unknown field is an error.
func ReadJSON(data []byte, m proto.Message) error {
	var v any
	if err := jsonv2.Unmarshal(data, &v, treeOptions); err != nil {
		return malformed(data, err)
	}
	return reader{}.message(m.ProtoReflect(), v)
}

// treeOptions decode JSON for a reader. Numbers keep their digits, and a repeated name keeps its last value. Strings must be valid Unicode,
// or they would be changed.
var treeOptions = jsonv2.JoinOptions(
	json.DefaultOptionsV1(), json.ReportErrorsWithLegacySemantics(false), jsontext.AllowInvalidUTF8(false),
	jsonv2.WithUnmarshalers(jsonv2.UnmarshalFromFunc(func(in *jsontext.Decoder, v *any) error {
		if in.PeekKind() != '0' {
			return errors.ErrUnsupported
		}
		digits, err := in.ReadValue()
		*v = json.Number(digits)
		return err
	})),
)

func malformed(data []byte, err error) error {
	const remedy = "encode binary data as base64 and set the matching encoding field"
	syntax, ok := errors.AsType[*jsontext.SyntacticError](err)
	switch {
	case !utf8.Valid(data):
		return errors.New("the JSON is not UTF-8: " + remedy)
	case !ok:
		return fmt.Errorf("malformed JSON: %w", err)
	case json.Valid(data): // it does not check surrogates
		return fmt.Errorf(`unpaired surrogate (\ud800 to \udfff) in %.100q: %s`, syntax.JSONPointer, remedy)
	case errors.Is(err, io.ErrUnexpectedEOF):
		return errors.New("malformed JSON: unexpected end of input")
	}
	return fmt.Errorf("malformed JSON at byte %d: %w", syntax.ByteOffset+1, syntax.Err)
}

// SetField sets a field from the values of a query parameter. A map entry is written key=value.
func SetField(m proto.Message, name string, values []string) error {
	f := fieldNamed(m.ProtoReflect().Descriptor(), name)
	switch {
	case f == nil:
		return unknownField(m.ProtoReflect().Descriptor(), name)
	case f.IsMap():
		entries := map[string]any{}
		for _, v := range values {
			key, value, ok := strings.Cut(v, "=")
			if !ok {
				return fmt.Errorf("%s: %q is not key=value", name, v)
			}
			entries[key] = value
		}
		return reader{}.field(m.ProtoReflect(), f, entries)
	case f.IsList():
		list := make([]any, len(values))
		for i, v := range values {
			list[i] = v
		}
		return reader{}.field(m.ProtoReflect(), f, list)
	case len(values) > 1:
		return fmt.Errorf("%s is given %d times", name, len(values))
	}
	return reader{}.field(m.ProtoReflect(), f, values[0])
}

// reader fills messages from values decoded by encoding/json.
type reader struct {
	lenient bool // ignore unknown fields
}

func fieldNamed(d protoreflect.MessageDescriptor, name string) protoreflect.FieldDescriptor {
	if f := d.Fields().ByJSONName(name); f != nil {
		return f
	}
	return d.Fields().ByName(protoreflect.Name(name))
}

func unknownField(d protoreflect.MessageDescriptor, name string) error {
	var names []string
	for i := range d.Fields().Len() {
		names = append(names, d.Fields().Get(i).JSONName())
	}
	return fmt.Errorf("unknown field %q (allowed: %s)", name, strings.Join(names, ", "))
}

func (r reader) message(m protoreflect.Message, v any) error {
	d := m.Descriptor()
	switch d.FullName() {
	case timestampName:
		at, err := time.Parse(time.RFC3339Nano, fmt.Sprint(v))
		if err == nil {
			proto.Merge(m.Interface(), timestamppb.New(at))
		}
		return err
	case partitionListName:
		return r.field(m, d.Fields().Get(0), v)
	}
	object, ok := v.(map[string]any)
	if !ok {
		return fmt.Errorf("%s is not an object", excerpt(v))
	}
	for name, value := range object {
		f := fieldNamed(d, name)
		switch {
		case f == nil && (r.lenient || isEncoding(d, name)):
		case f == nil:
			return unknownField(d, name)
		case f.Kind() == protoreflect.BytesKind && !f.IsList():
			b, err := bytesOf(value, notNil(object[encodingName(f)], object[f.JSONName()+"Encoding"]))
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			if b != nil {
				m.Set(f, protoreflect.ValueOfBytes(b))
			}
		default:
			if err := r.field(m, f, value); err != nil {
				return err
			}
		}
	}
	return nil
}

func notNil(a, b any) any {
	if a != nil {
		return a
	}
	return b
}

// isEncoding reports whether name is the JSON field that specifies the encoding of a bytes field.
func isEncoding(d protoreflect.MessageDescriptor, name string) bool {
	for i := range d.Fields().Len() {
		f := d.Fields().Get(i)
		if f.Kind() == protoreflect.BytesKind && (name == encodingName(f) || name == f.JSONName()+"Encoding") {
			return true
		}
	}
	return false
}

// bytesOf returns nil for null.
func bytesOf(v, encoding any) ([]byte, error) {
	if v == nil {
		return nil, nil
	}
	text, ok := v.(string)
	if !ok {
		return nil, fmt.Errorf("%s is not a string", excerpt(v))
	}
	b, err := []byte(text), error(nil)
	switch encoding {
	case nil, "", "string":
	case "base64":
		b, err = base64.StdEncoding.DecodeString(text)
	case "hex":
		b, err = hex.DecodeString(text)
	default:
		err = fmt.Errorf("unknown encoding %s (allowed: string, base64, hex)", excerpt(encoding))
	}
	return append([]byte{}, b...), err
}

// field sets one field. null leaves it as it is.
func (r reader) field(m protoreflect.Message, f protoreflect.FieldDescriptor, v any) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("%s: %w", f.JSONName(), err)
		}
	}()
	switch {
	case v == nil:
		return nil
	case f.IsMap():
		return r.entries(m.Mutable(f).Map(), f, v)
	case f.IsList():
		list, ok := v.([]any)
		if !ok {
			list = []any{v}
		}
		to := m.Mutable(f).List()
		for _, element := range list {
			if element == nil && f.Kind() == protoreflect.FloatKind {
				to.Append(protoreflect.ValueOfFloat32(float32(math.NaN())))
				continue
			}
			value, err := r.value(f, element, to.NewElement)
			if err != nil {
				return err
			}
			to.Append(value)
		}
		return nil
	}
	value, err := r.value(f, v, func() protoreflect.Value { return m.NewField(f) })
	if err == nil {
		m.Set(f, value)
	}
	return err
}

func (r reader) entries(to protoreflect.Map, f protoreflect.FieldDescriptor, v any) error {
	object, ok := v.(map[string]any)
	if !ok {
		return fmt.Errorf("%s is not an object", excerpt(v))
	}
	for k, element := range object {
		key, err := r.value(f.MapKey(), k, nil)
		if err != nil {
			return err
		}
		value, err := r.value(f.MapValue(), element, to.NewValue)
		if err != nil {
			return fmt.Errorf("%s: %w", excerpt(k), err)
		}
		to.Set(key.MapKey(), value)
	}
	return nil
}

// value makes the value of a field that is neither a list nor a map, or of one element. empty makes an empty message.
func (r reader) value(f protoreflect.FieldDescriptor, v any, empty func() protoreflect.Value) (protoreflect.Value, error) {
	if f.Kind() == protoreflect.MessageKind {
		value := empty()
		return value, r.message(value.Message(), v)
	}
	text, isText := v.(string)
	if n, ok := v.(json.Number); ok {
		text = n.String()
	}
	wrong := func(what string) (protoreflect.Value, error) {
		return protoreflect.Value{}, fmt.Errorf("%s is not %s", excerpt(v), what)
	}
	switch f.Kind() {
	case protoreflect.StringKind:
		if isText {
			return protoreflect.ValueOfString(text), nil
		}
		if _, ok := v.(json.Number); ok {
			return protoreflect.ValueOfString(text), nil // an offset may be a word or a number
		}
		return wrong("a string")
	case protoreflect.BoolKind:
		if b, ok := v.(bool); ok {
			return protoreflect.ValueOfBool(b), nil
		}
		if b, err := strconv.ParseBool(text); err == nil {
			return protoreflect.ValueOfBool(b), nil
		}
		return wrong("true or false")
	case protoreflect.Int32Kind:
		if n, err := strconv.ParseInt(text, 10, 32); err == nil {
			return protoreflect.ValueOfInt32(int32(n)), nil
		}
		return wrong("a 32-bit integer")
	case protoreflect.Int64Kind:
		if n, err := strconv.ParseInt(text, 10, 64); err == nil {
			return protoreflect.ValueOfInt64(n), nil
		}
		return wrong("an integer")
	case protoreflect.BytesKind:
		if isText {
			return protoreflect.ValueOfBytes([]byte(text)), nil
		}
		return wrong("a string")
	case protoreflect.DoubleKind:
		if x, err := strconv.ParseFloat(text, 64); err == nil && !math.IsNaN(x) {
			return protoreflect.ValueOfFloat64(x), nil
		}
		return wrong("a number")
	case protoreflect.FloatKind:
		if x, err := strconv.ParseFloat(text, 32); err == nil && !math.IsNaN(x) {
			return protoreflect.ValueOfFloat32(float32(x)), nil
		}
		return wrong("a number")
	}
	return protoreflect.Value{}, fmt.Errorf("%s cannot be represented in JSON", f.Kind())
}

// excerpt returns the beginning of a value, for error messages.
func excerpt(v any) string {
	text, err := json.Marshal(v)
	if err != nil {
		return fmt.Sprintf("%.40q", fmt.Sprint(v))
	}
	if len(text) > 60 {
		return strings.ToValidUTF8(string(text[:60]), "") + "…"
	}
	return string(text)
}
