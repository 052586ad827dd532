package schemas

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"time"

	"github.com/twmb/avro"
)

var errMore = errors.New("trailing bytes after the value")

func avroSchema(files []file, text string) (*Schema, error) {
	var known avro.SchemaCache // has the types that the others define
	places := map[string]int{}
	for _, f := range append(files, file{text: text}) {
		schema, err := known.Parse(f.text)
		if err != nil {
			return nil, err
		}
		placeFields(schema.Root(), places)
	}
	schema, err := known.Parse(text)
	if err != nil {
		return nil, err
	}
	return &Schema{Format: "Avro", read: func(b []byte) (any, error) {
		var v any
		rest, err := schema.Decode(b, &v)
		if err == nil && len(rest) > 0 {
			err = errMore
		}
		return avroValue(v, places), err
	}}, nil
}

// placeFields numbers the names of fields as they come. The library returns records as maps, which have forgotten their order.
func placeFields(n *avro.SchemaNode, places map[string]int) {
	if n == nil {
		return
	}
	for i := range n.Fields {
		f := &n.Fields[i]
		if _, known := places[f.Name]; !known {
			places[f.Name] = len(places) + 1
		}
		placeFields(&f.Type, places)
	}
	for i := range n.Branches {
		placeFields(&n.Branches[i], places)
	}
	placeFields(n.Items, places)
	placeFields(n.Values, places)
}

func avroValue(v any, places map[string]int) any {
	switch v := v.(type) {
	case map[string]any:
		o := make(Object, 0, len(v))
		for name, field := range v {
			o = append(o, Field{name, avroValue(field, places)})
		}
		slices.SortFunc(o, func(a, b Field) int {
			return cmp.Or(cmp.Compare(places[a.Name], places[b.Name]), cmp.Compare(a.Name, b.Name))
		})
		return o
	case []any:
		for i := range v {
			v[i] = avroValue(v[i], places)
		}
		return v
	case *big.Rat: // a decimal
		digits, _ := v.FloatPrec()
		return json.Number(v.FloatString(digits))
	case [16]byte: // a UUID
		return fmt.Sprintf("%x-%x-%x-%x-%x", v[:4], v[4:6], v[6:8], v[8:10], v[10:])
	case time.Duration, avro.Duration:
		return fmt.Sprint(v)
	}
	return v
}
