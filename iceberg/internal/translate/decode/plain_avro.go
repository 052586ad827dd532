package decode

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/streambus/streambus/internal/schema/client"
)

// ForAvro replaces the strings that ordinary serializers write for decimals, dates and timestamps with numbers. Avro's own JSON encoding
// would read the characters of "12.50" as the bytes of an unscaled value, which is another number. It rejects what the encoder
// would lose without an error: duplicate properties and unpaired surrogates.
func (j PlainJSON) ForAvro(t *client.AvroType) (PlainJSON, error) {
	w := avroJSONRewriter{jsonReader: jsonReader{data: j}}
	w.value(appendBranches(nil, t))
	return append(w.text, j[w.copied:]...), w.err
}

type avroJSONRewriter struct {
	jsonReader
	text   []byte // replaces data[:copied]
	copied int
	err    error
}

func appendBranches(types []*client.AvroType, t *client.AvroType) []*client.AvroType {
	for _, branch := range t.Branches {
		types = appendBranches(types, branch)
	}
	if t.Kind == "union" || slices.Contains(types, t) {
		return types
	}
	return append(types, t)
}

// value takes the types that the next value can have. The encoder rejects a value that has none of them.
func (w *avroJSONRewriter) value(types []*client.AvroType) {
	switch first := w.peek(); {
	case len(types) == 0:
		w.raw()
	case first == '"':
		w.string(types)
	case first == '{':
		w.object(types)
	case first == '[':
		elements := childTypes(types, "")
		for w.pos++; w.more(); {
			w.value(elements)
		}
	default:
		w.raw()
	}
}

func (w *avroJSONRewriter) object(types []*client.AvroType) {
	seen := map[string]bool{}
	for w.pos++; w.more(); {
		name := string(w.unquoted())
		children := childTypes(types, name)
		if children == nil {
			name = resolveAlias(types, name)
			children = childTypes(types, name)
		}
		if seen[name] && w.err == nil {
			w.err = fmt.Errorf("duplicate property %.100q", name)
		}
		seen[name] = true
		w.value(children)
	}
}

func (w *avroJSONRewriter) unquoted() []byte {
	text, err := unquote(w.raw())
	w.err = cmp.Or(w.err, err)
	return text
}

func resolveAlias(types []*client.AvroType, name string) string {
	for _, t := range types {
		for _, f := range t.Fields {
			if slices.Contains(f.Aliases, name) {
				return f.Name
			}
		}
	}
	return name
}

// isUnionTag reports whether a name is one of those that the encoder accepts for a branch.
func isUnionTag(t *client.AvroType, name string) bool {
	return name == cmp.Or(t.FullName, t.Kind) || name == cmp.Or(t.Name, t.Kind) || t.Logical != "" && name == t.Kind+"."+t.Logical
}

func childTypes(types []*client.AvroType, name string) (children []*client.AvroType) {
	for _, t := range types {
		if t.Element != nil {
			children = appendBranches(children, t.Element)
		}
		for _, f := range t.Fields {
			if f.Name == name {
				children = appendBranches(children, f.Type)
			}
		}
		if isUnionTag(t, name) {
			children = appendBranches(children, t)
		}
	}
	return children
}

func (w *avroJSONRewriter) string(types []*client.AvroType) {
	start := w.pos
	text := w.unquoted()
	// The encoder takes the first branch that fits, and any string fits a decimal.
	first := slices.IndexFunc(types, func(t *client.AvroType) bool { return t.Kind == "string" || t.Kind == "enum" || isDecimal(t) })
	if first >= 0 && !isDecimal(types[first]) {
		return
	}
	for _, t := range types {
		if number := avroNumber(t.Logical, text); number != nil {
			w.text = append(append(w.text, w.data[w.copied:start]...), number...)
			w.copied = w.pos
			return
		}
	}
	if first >= 0 {
		w.err = fmt.Errorf("%.50q is not a decimal number", text)
	}
}

func isDecimal(t *client.AvroType) bool { return t.Logical == "decimal" }

// avroNumber returns nil unless the text is a value of the logical type.
func avroNumber(logical string, text []byte) []byte {
	var n int64
	var ok bool
	switch logical {
	case "decimal":
		if json.Valid(text) && (text[0] == '-' || isDigit(text[0])) {
			return text
		}
	case "date":
		n, ok = parseDate(text)
	case "timestamp-micros", "local-timestamp-micros":
		n, ok = parseDateTime(text)
	case "timestamp-millis", "local-timestamp-millis":
		n, ok = parseDateTime(text)
		n = time.UnixMicro(n).UnixMilli()
	}
	if !ok {
		return nil
	}
	return strconv.AppendInt(nil, n, 10)
}
