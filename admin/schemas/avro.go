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
	positions := map[string]int{}
	indexFields(codec.Root(), positions)
	return &Schema{Format: "Avro", read: func(b []byte) (any, error) {
		v, err := schema.Unmarshal(b)
		return avroValue(v, positions), err
	}}, nil
}

// indexFields numbers field names in schema order. The library returns records as maps, which lose that order.
func indexFields(n *avro.SchemaNode, positions map[string]int) {
	if n == nil {
		return
	}
	for i := range n.Fields {
		f := &n.Fields[i]
		if _, known := positions[f.Name]; !known {
			positions[f.Name] = len(positions) + 1
		}
		indexFields(&f.Type, positions)
	}
	for i := range n.Branches {
		indexFields(&n.Branches[i], positions)
	}
	indexFields(n.Items, positions)
	indexFields(n.Values, positions)
}

func avroValue(v any, positions map[string]int) any {
	switch v := v.(type) {
	case map[string]any:
		o := make(Object, 0, len(v))
		for name, field := range v {
			o = append(o, Field{name, avroValue(field, positions)})
		}
		slices.SortFunc(o, func(a, b Field) int {
			return cmp.Or(cmp.Compare(positions[a.Name], positions[b.Name]), cmp.Compare(a.Name, b.Name))
		})
		return o
	case []any:
		for i := range v {
			v[i] = avroValue(v[i], positions)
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
