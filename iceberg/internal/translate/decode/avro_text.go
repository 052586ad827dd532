package decode

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"math"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/streambus/streambus/iceberg/internal/datafile"
	"github.com/streambus/streambus/internal/schema/client"
)

const maxTextDepth = 1000

// avroText converts a value of a recursive type to JSON. Bytes are in base64, and logical types have their underlying values.
// A union with a choice of types besides null is an object with the branch's name as its key.
type avroText struct {
	*avroReader
	text  []byte
	limit int
}

func avroAsJSON(t *client.AvroType, s *Shape) avroFunc {
	s.makeJSONText()
	return func(r *avroReader, row *datafile.Row, level datafile.Level) {
		w := avroText{avroReader: r, limit: row.Available()}
		w.value(t, 0)
		row.Bytes(s.Column, level, w.text)
	}
}

func (w *avroText) value(t *client.AvroType, depth int) {
	if depth > maxTextDepth || len(w.text) > w.limit {
		w.fail(errors.New("the recursive value is nested too deeply or expands too much"))
	}
	if w.err != nil {
		return
	}
	switch t.Kind {
	case "record":
		w.text = append(w.text, '{')
		for i := 0; i < len(t.Fields) && w.err == nil; i++ {
			w.member(t.Fields[i].Name, t.Fields[i].Type, depth)
		}
		w.end('}')
	case "map":
		w.text = append(w.text, '{')
		for left := int64(0); w.next(&left); {
			w.member(string(w.take(w.long())), t.Element, depth)
		}
		w.end('}')
	case "array":
		w.text = append(w.text, '[')
		for left := int64(0); w.next(&left); {
			w.value(t.Element, depth+1)
			w.text = append(w.text, ',')
		}
		w.end(']')
	case "union":
		w.union(t.Branches, depth)
	default:
		w.literal(w.scalar(t))
	}
}

func (w *avroText) union(branches []*client.AvroType, depth int) {
	i, ok := w.index(len(branches), "union index")
	switch {
	case !ok:
	case isNull(branches[i]) || len(branches) == 1 || len(branches) == 2 && slices.ContainsFunc(branches, isNull):
		w.value(branches[i], depth+1)
	default:
		w.text = append(w.text, '{')
		w.member(cmp.Or(branches[i].FullName, branches[i].Kind), branches[i], depth)
		w.end('}')
	}
}

func (w *avroText) scalar(t *client.AvroType) any {
	switch t.Kind {
	case "boolean":
		return w.boolean() == 1
	case "int", "long":
		return w.long()
	case "float", "double":
		v := w.float(t)
		if math.IsNaN(v) || math.IsInf(v, 0) {
			return strconv.FormatFloat(v, 'g', -1, 64)
		}
		return v
	case "string":
		return string(w.bytes(t))
	case "bytes", "fixed":
		return w.bytes(t)
	case "enum":
		if i, ok := w.index(len(t.Symbols), "enum index"); ok {
			return t.Symbols[i]
		}
	}
	return nil
}

func (w *avroText) literal(v any) {
	if s, ok := v.(string); ok && !utf8.ValidString(s) {
		w.fail(errUTF8)
	}
	text, err := json.Marshal(v)
	w.fail(err)
	w.text = append(w.text, text...)
}

func (w *avroText) member(key string, t *client.AvroType, depth int) {
	w.literal(key)
	w.text = append(w.text, ':')
	w.value(t, depth+1)
	w.text = append(w.text, ',')
}

func (w *avroText) end(bracket byte) { w.text = append(bytes.TrimSuffix(w.text, []byte(",")), bracket) }
