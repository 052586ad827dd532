package schemas

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/big"
	"slices"
	"time"

	"github.com/twmb/avro"

	"github.com/streambus/streambus/registry/client"
)

func avroSchema(schema *client.AvroSchema) (*Schema, error) {
	codec, err := schema.Codec()
	if err != nil {
		return nil, fmt.Errorf("invalid schema: %w", err)
	}
	places := map[string]int{}
	placeFields(codec.Root(), places)
	return &Schema{Format: "Avro", read: func(b []byte) (any, error) {
		v, err := schema.Unmarshal(b)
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
