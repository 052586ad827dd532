package schemas

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/big"
	"slices"
	"time"
	"uuid"

	"github.com/twmb/avro"

	"github.com/streambus/streambus/internal/schema/client"
)

func avroSchema(schema *client.AvroSchema) (*Schema, error) {
	if _, err := schema.Codec(); err != nil {
		return nil, fmt.Errorf("invalid schema: %w", err)
	}
	root := schema.Root()
	return &Schema{Format: "Avro", read: func(b []byte) (any, error) {
		v, err := schema.Unmarshal(b)
		return avroValue(v, root), err
	}}, nil
}

// branchOf returns t, or its branch of a kind if it is a union. A record must have exactly the given fields. It returns nil if nothing matches.
func branchOf(t *client.AvroType, kind string, fields map[string]any) *client.AvroType {
	if t == nil {
		return nil
	}
	for _, branch := range t.Branches {
		if branchOf(branch, kind, fields) != nil {
			return branch
		}
	}
	if t.Kind != kind && (kind != "record" || t.Kind != "error") || len(t.Fields) != len(fields) {
		return nil
	}
	for _, f := range t.Fields {
		if _, ok := fields[f.Name]; !ok {
			return nil
		}
	}
	return t
}

func elementOf(t *client.AvroType, kind string) *client.AvroType {
	if container := branchOf(t, kind, nil); container != nil {
		return container.Element
	}
	return nil
}

// avroValue converts a value of type t, which is nil if it is unknown. The library returns records as maps, which lose the order of fields.
func avroValue(v any, t *client.AvroType) any {
	switch v := v.(type) {
	case map[string]any:
		o := make(Object, 0, len(v))
		if record := branchOf(t, "record", v); record != nil {
			for _, f := range record.Fields {
				o = append(o, Field{f.Name, avroValue(v[f.Name], f.Type)})
			}
			return o
		}
		element := elementOf(t, "map")
		for _, key := range slices.Sorted(maps.Keys(v)) {
			o = append(o, Field{key, avroValue(v[key], element)})
		}
		return o
	case []any:
		element := elementOf(t, "array")
		for i := range v {
			v[i] = avroValue(v[i], element)
		}
		return v
	case *big.Rat: // a decimal
		digits, _ := v.FloatPrec()
		return json.Number(v.FloatString(digits))
	case [16]byte:
		return uuid.UUID(v).String()
	case time.Duration, avro.Duration:
		return fmt.Sprint(v)
	}
	return v
}
