package compat

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
)

// TestIcebergColumnsAcrossSchemaChanges has serial subtests, which share the readers' processes.
func TestIcebergColumnsAcrossSchemaChanges(t *testing.T) {
	parallel(t)
	notKafka(t)
	var readers []*driver
	for _, name := range []string{"python", "java", "polars", "chdb"} {
		readers = append(readers, startIcebergDriver(t, name))
	}
	registry := freePorts(t, 1)[0]
	b := startBroker(t, icebergFlags("file://"+memoryDir(t), registry)...)
	s := &icebergSite{sys: b, catalog: builtInCatalog(b), registry: "http://" + registry, serializers: startIcebergDriver(t, "serializers")}
	s.connect(t, readers...)
	for _, c := range slices.Concat(icebergEvolutionCases, icebergSiblingCases) {
		t.Run(c.topic, func(t *testing.T) { c.run(t, *s, "columns") })
	}
	t.Run("keys_and_strays", func(t *testing.T) { testIcebergKeysAndStrays(t, *s) })
	t.Run("plain_json", s.testPlainJSON)
	t.Run("text", s.testText)
}

// testIcebergKeysAndStrays begins with a record of another subject, whose column gives up its name.
func testIcebergKeysAndStrays(t *testing.T, s icebergSite) {
	x := s.createTopic(t, "keyed", "columns")
	registry, err := sr.NewClient(sr.URLs(s.registry))
	noError(t, err)
	encode := func(subject, fields, payload string) []byte {
		schema, err := registry.CreateSchema(t.Context(), subject, sr.Schema{Schema: avroRecord(fields)})
		noError(t, err)
		return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(schema.ID)), payload...)
	}
	x.addTyped(kgo.SliceRecord(encode("other", `{"name": "n", "type": "string"}`, "\x08test")), `{"n__string": "test"}`)
	for n := range 2 {
		x.await()
		r := x.serialize("avro", avroRecord(`{"name": "n", "type": "long"}`), fmt.Sprintf(`{"n": %d}`, n))
		r.Key = encode("keyed-key", `{"name": "id", "type": "int"}`, "\x0e")
		x.addTyped(r, fmt.Sprintf(`{"n": %d, "_key": {"id": 7}}`, n))
	}
	x.valueType = fields{"n": "long", "n__string": "string", "_key": fields{"id": "int"}}
	x.check()
	x.checkLookups("n__string", "_kafka.offset")
	x.checkFilter(icebergFilter{"n", "=", int64(1)})
	s.readers = slices.DeleteFunc(slices.Clone(s.readers), func(d *driver) bool { return d.client.Name == "chdb" })
	x.checkFilter(icebergFilter{"n", "=", nil}) // ClickHouse skips the first file, in which another column has that name
}

// asReadBy removes a distinction that a reader cannot make. ClickHouse has no null struct, list or map, and PyIceberg turns a null list of
// structs into an empty one.
func (x *icebergTopic) asReadBy(d *driver, row fields) any {
	if d.client.Name == "chdb" {
		return withoutEmpty(row)
	}
	types, _ := x.valueType.(fields)
	if !x.flat || d.client.Name != "python" {
		return row
	}
	row = maps.Clone(row)
	maps.DeleteFunc(row, func(column string, value any) bool {
		list, isList := value.([]any)
		if element, _ := types[column].([]any); isList && len(list) == 0 && len(element) == 1 {
			_, ofStructs := element[0].(fields)
			return ofStructs
		}
		return false
	})
	return row
}

// withoutEmpty replaces empty structs, lists and maps with nil.
func withoutEmpty(value any) any {
	switch v := value.(type) {
	case fields:
		kept := fields{}
		for name, child := range v {
			if child = withoutEmpty(child); child != nil {
				kept[name] = child
			}
		}
		if len(kept) == 0 {
			return nil
		}
		return kept
	case []any:
		var kept []any
		for _, element := range v {
			kept = append(kept, withoutEmpty(element))
		}
		if kept == nil {
			return nil
		}
		return kept
	}
	return value
}

func avroDecimal(precision, scale int) string {
	return fmt.Sprintf(`{"type": "bytes", "logicalType": "decimal", "precision": %d, "scale": %d}`, precision, scale)
}

// icebergSiblingCases have the changes that Iceberg cannot apply to a column, at the top level and below.
var icebergSiblingCases = []icebergCase{
	{
		topic: "avro_siblings", kind: "avro",
		records: []typedRecord{{
			schema: avroRecord(`{"name": "id", "type": "long"}, {"name": "price", "type": ` + avroDecimal(10, 2) + `}, {"name": "choice", "type": "int"},
				{"name": "timestamp", "type": "string"}, {"name": "_kafka", "type": "int"},
				{"name": "home", "type": {"type": "record", "name": "Home", "fields": [{"name": "zip", "type": "int"}, {"name": "town", "type": "string"}]}}`),
			value: `{"id": 1, "price": "decimal:9.99", "choice": 2, "timestamp": "noon", "_kafka": 3, "home": {"zip": 4, "town": "Oslo"}}`,
			want:  `{"id": 1, "price": "decimal:9.99", "choice": 2, "timestamp": "noon", "__kafka__int": 3, "home": {"zip": 4, "city": "Oslo"}}`,
		}, {
			schema: avroRecord(`{"name": "ID", "type": "long"}, {"name": "price", "type": ` + avroDecimal(12, 4) + `}, {"name": "choice", "type": ["int", "string"]},
				{"name": "home", "type": {"type": "record", "name": "Home", "fields": [{"name": "zip", "type": "string"}, {"name": "city", "aliases": ["town"], "type": "string"}]}}`),
			value: `{"ID": 5, "price": "decimal:1.2345", "choice": "x", "home": {"zip": "N1", "city": "Lima"}}`,
			want:  `{"ID__long": 5, "price__decimal_12_4": "decimal:1.2345", "choice__struct": {"string": "x"}, "home": {"zip__string": "N1", "city": "Lima"}}`,
		}, {
			schema: avroRecord(`{"name": "choice", "type": ["int", "string", "boolean"]}, {"name": "home", "type": "string"}`),
			value:  `{"choice": true, "home": "none"}`,
			want:   `{"choice__struct": {"boolean": true}, "home__string": "none"}`,
		}},
		types: `{"id": "long", "ID__long": "long", "price": "decimal(10, 2)", "price__decimal_12_4": "decimal(12, 4)", "timestamp": "string", "__kafka__int": "int",
			"choice": "int", "choice__struct": {"int": "int", "string": "string", "boolean": "boolean"},
			"home": {"zip": "int", "zip__string": "string", "city": "string"}, "home__string": "string"}`,
		lookups: "id ID__long price__decimal_12_4 timestamp home.zip home.city",
	},
	{
		topic: "protobuf_siblings", kind: "protobuf",
		records: []typedRecord{{
			schema: protoMessage(`field { name: "count" number: 1 type: TYPE_UINT32 } field { name: "tag" number: 2 type: TYPE_STRING }
				field { name: "ssn" number: 3 type: TYPE_STRING }`),
			value: `{"count": 1, "tag": "a", "ssn": "secret"}`,
		}, {
			schema: protoMessage(`field { name: "count" number: 1 type: TYPE_UINT64 } field { name: "tag" number: 2 type: TYPE_STRING label: LABEL_REPEATED }`),
			value:  `{"count": "18446744073709551615", "tag": ["b"]}`,
			want:   `{"count__decimal_20_0": "decimal:18446744073709551615", "tag__list_string": ["b"]}`,
		}, {
			schema: protoMessage(`field { name: "count" number: 7 type: TYPE_UINT32 } field { name: "nickname" number: 3 type: TYPE_STRING }`),
			value:  `{"count": 3, "nickname": "al"}`,
		}},
		types:   `{"count": "long", "count__decimal_20_0": "decimal(20, 0)", "tag": "string", "tag__list_string": ["string"], "ssn": "string", "nickname": "string"}`,
		lookups: "count ssn nickname",
	},
	{
		topic: "json_siblings", kind: "json",
		records: []typedRecord{{
			schema: jsonObject(`"n": {"type": "integer"}, "at": {"type": "string"}, "user": {"type": "string"}`),
			value:  `{"n": 1, "at": "soon", "user": "ada"}`,
		}, {
			schema: jsonObject(`"n": {"type": "number"}, "at": {"type": "string", "format": "date-time"}, "user": ` + jsonObject(`"name": {"type": "string"}`)),
			value:  `{"n": 1.5, "at": "1970-01-01T00:00:01Z", "user": {"name": "bob"}}`,
			want:   `{"n__double": 1.5, "at__timestamptz": 1000000, "user__struct": {"name": "bob"}}`,
		}},
		types:   `{"n": "long", "n__double": "double", "at": "string", "at__timestamptz": "timestamptz", "user": "string", "user__struct": {"name": "string"}}`,
		lookups: "n n__double user",
	},
}
