package api

import (
	"cmp"
	"encoding/base64"
	"encoding/json/jsontext"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// Messages are encoded like the CLI's -o json output, which differs from protobuf's JSON mapping:
//   - 64-bit integers are JSON numbers up to 2^53 and strings above that, because many programs would round them.
//   - Bytes are text. If they are not UTF-8 they are base64, and a field beside them names this encoding: keyEncoding beside key.
//   - Unset fields are omitted. Lists, maps and non-optional fields are written even if empty, 0 or false.
//   - A PartitionList is encoded as a plain array.
//   - In a list of floats null stands for a value that is not known (NaN).

const (
	timestampName     = protoreflect.FullName("google.protobuf.Timestamp")
	partitionListName = protoreflect.FullName("streambus.v1.PartitionList")
)

// maxExactInteger is the bound up to which a float64 represents every integer exactly.
const maxExactInteger = 1 << 53

// AppendJSON appends a message as JSON, on one line.
func AppendJSON(dst []byte, m proto.Message) []byte { return appendMessage(dst, m.ProtoReflect()) }

func appendMessage(dst []byte, m protoreflect.Message) []byte {
	fields := m.Descriptor().Fields()
	switch m.Descriptor().FullName() {
	case timestampName:
		at, _ := m.Interface().(*timestamppb.Timestamp)
		return append(at.AsTime().AppendFormat(append(dst, '"'), time.RFC3339Nano), '"')
	case partitionListName:
		return appendList(dst, fields.Get(0), m.Get(fields.Get(0)).List())
	}
	dst = append(dst, '{')
	begin := len(dst)
	key := func(name string) {
		if len(dst) > begin {
			dst = append(dst, ',')
		}
		dst = append(appendText(dst, name), ':')
	}
	for i := range fields.Len() {
		f := fields.Get(i)
		if f.HasPresence() && !m.Has(f) {
			continue
		}
		key(f.JSONName())
		value := m.Get(f)
		switch {
		case f.IsMap():
			dst = appendMap(dst, f, value.Map())
		case f.IsList():
			dst = appendList(dst, f, value.List())
		case f.Kind() == protoreflect.BytesKind && !utf8.Valid(value.Bytes()):
			dst = append(base64.StdEncoding.AppendEncode(append(dst, '"'), value.Bytes()), '"')
			key(encodingName(f))
			dst = append(dst, `"base64"`...)
		default:
			dst = appendValue(dst, f, value)
		}
	}
	return append(dst, '}')
}

// encodingName returns the name of the JSON field that specifies the encoding of the bytes field f.
func encodingName(f protoreflect.FieldDescriptor) string {
	if f.FullName() == "streambus.v1.Header.value" {
		return "encoding" // as in the CLI's output
	}
	return f.JSONName() + "Encoding"
}

func appendList(dst []byte, f protoreflect.FieldDescriptor, list protoreflect.List) []byte {
	dst = append(dst, '[')
	for i := range list.Len() {
		if i > 0 {
			dst = append(dst, ',')
		}
		if f.Kind() == protoreflect.FloatKind && math.IsNaN(list.Get(i).Float()) {
			dst = append(dst, "null"...)
			continue
		}
		dst = appendValue(dst, f, list.Get(i))
	}
	return append(dst, ']')
}

// appendMap writes the entries in the order of their keys.
func appendMap(dst []byte, f protoreflect.FieldDescriptor, m protoreflect.Map) []byte {
	keys := make([]protoreflect.MapKey, 0, m.Len())
	m.Range(func(k protoreflect.MapKey, _ protoreflect.Value) bool {
		keys = append(keys, k)
		return true
	})
	slices.SortFunc(keys, func(a, b protoreflect.MapKey) int {
		if f.MapKey().Kind() == protoreflect.StringKind {
			return cmp.Compare(a.String(), b.String())
		}
		return cmp.Compare(a.Int(), b.Int())
	})
	dst = append(dst, '{')
	for i, k := range keys {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = append(appendText(dst, k.String()), ':')
		dst = appendValue(dst, f.MapValue(), m.Get(k))
	}
	return append(dst, '}')
}

func appendValue(dst []byte, f protoreflect.FieldDescriptor, v protoreflect.Value) []byte {
	switch f.Kind() {
	case protoreflect.MessageKind:
		return appendMessage(dst, v.Message())
	case protoreflect.BoolKind:
		return strconv.AppendBool(dst, v.Bool())
	case protoreflect.Int32Kind, protoreflect.Int64Kind:
		n := v.Int()
		if n > maxExactInteger || n < -maxExactInteger {
			return append(strconv.AppendInt(append(dst, '"'), n, 10), '"')
		}
		return strconv.AppendInt(dst, n, 10)
	case protoreflect.DoubleKind, protoreflect.FloatKind:
		x := v.Float()
		if math.IsNaN(x) || math.IsInf(x, 0) {
			return append(strconv.AppendFloat(append(dst, '"'), x, 'g', -1, 64), '"')
		}
		if f.Kind() == protoreflect.FloatKind {
			return jsontext.AppendFloat(dst, x, 32)
		}
		return jsontext.AppendFloat(dst, x, 64)
	case protoreflect.BytesKind:
		return appendText(dst, string(v.Bytes()))
	case protoreflect.StringKind:
		return appendText(dst, v.String())
	}
	panic(fmt.Sprintf("api: no JSON for %s of %s", f.Kind(), f.FullName())) // a test writes every field
}

// appendText writes a string. It escapes control characters, including those that JSON allows but terminals interpret.
func appendText(dst []byte, s string) []byte {
	const digits = "0123456789abcdef"
	dst = append(dst, '"')
	for _, r := range s {
		switch {
		case r == '"' || r == '\\':
			dst = append(dst, '\\', byte(r))
		case r == '\n':
			dst = append(dst, `\n`...)
		case r == '\t':
			dst = append(dst, `\t`...)
		case r == '\r':
			dst = append(dst, `\r`...)
		case r < ' ' || r >= 0x7f && r < 0xa0 || r >= 0x200e && r <= 0x200f || r >= 0x2028 && r <= 0x202e || r >= 0x2066 && r <= 0x2069:
			dst = append(dst, '\\', 'u', digits[r>>12&15], digits[r>>8&15], digits[r>>4&15], digits[r&15])
		default:
			dst = utf8.AppendRune(dst, r)
		}
	}
	return append(dst, '"')
}
