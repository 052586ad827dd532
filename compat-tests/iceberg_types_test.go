package compat

import (
	"cmp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// icebergCase is a topic with a schema.
type icebergCase struct {
	topic   string
	kind    string
	records []typedRecord
	types   string // of the column value, after all records
	lookups string // fields of value to filter by
	except  string // a reader with a known limitation
}

type typedRecord struct {
	schema string // "": that of the previous record
	value  string // the serializer's input; for Protobuf in its JSON mapping
	want   string // "": the same as value
}

// run checks the table with one file per record, and again after these files are merged.
func (c icebergCase) run(t *testing.T, s icebergSite, mode string) {
	s.readers = slices.DeleteFunc(slices.Clone(s.readers), func(d *driver) bool { return d.client.Name == c.except })
	x := s.createTopic(t, c.topic, mode)
	x.valueType = parseNotation(t, c.types)
	tombstone := func() { x.add(&kgo.Record{Key: []byte("tombstone")}) }
	tombstone() // into a file without the column value
	schema := ""
	for _, r := range c.records {
		x.await()
		schema = cmp.Or(r.schema, schema)
		x.addTyped(x.serialize(c.kind, schema, r.value), cmp.Or(r.want, r.value))
	}
	check := func() {
		x.check()
		for name := range strings.FieldsSeq(c.lookups) {
			if !x.flat {
				name = "value." + name
			}
			x.checkLookups(name)
		}
	}
	check()
	x.awaitMerge(tombstone)
	t.Log("the files are merged")
	check()
}

func avroRecord(fields string) string {
	return `{"type": "record", "name": "Row", "fields": [` + fields + `]}`
}

func jsonObject(properties string) string {
	return `{"title": "Row", "type": "object", "additionalProperties": false, "properties": {` + properties + `}}`
}

func protoMessage(body string) string { return `message_type { name: "Row" ` + body + `}` }

var icebergTypeCases = []icebergCase{
	{
		topic: "avro", kind: "avro",
		records: []typedRecord{{
			schema: avroRecord(`{"name": "b", "type": "boolean"}, {"name": "i", "type": "int"}, {"name": "l", "type": "long"},
				{"name": "f", "type": "float"}, {"name": "d", "type": "double"}, {"name": "s", "type": ["null", "string"]}, {"name": "raw", "type": "bytes"},
				{"name": "pair", "type": {"type": "fixed", "name": "Pair", "size": 2}},
				{"name": "color", "type": {"type": "enum", "name": "Color", "symbols": ["RED", "BLUE"]}},
				{"name": "born", "type": {"type": "int", "logicalType": "date"}},
				{"name": "instant", "type": {"type": "long", "logicalType": "timestamp-micros"}},
				{"name": "wall", "type": {"type": "long", "logicalType": "local-timestamp-micros"}},
				{"name": "id", "type": {"type": "string", "logicalType": "uuid"}},
				{"name": "d9", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}},
				{"name": "d18", "type": {"type": "bytes", "logicalType": "decimal", "precision": 18, "scale": 0}},
				{"name": "d38", "type": {"type": "bytes", "logicalType": "decimal", "precision": 38, "scale": 10}},
				{"name": "grid", "type": {"type": "array", "items": ["null", {"type": "array", "items": ["null", "int"]}]}},
				{"name": "home", "type": ["null", {"type": "record", "name": "Place", "fields": [{"name": "zip", "type": ["null", "int"]}]}]},
				{"name": "visits", "type": {"type": "map", "values": {"type": "array", "items": "Place"}}}`),
			value: `{"b": true, "i": 2147483647, "l": 9223372036854775807, "f": 1.5, "d": "float:NaN", "s": "Zoë 😀😀😀😀😀😀😀😀😀😀😀😀😀😀😀😀😀😀😀😀", "raw": "hex:ff00",
				"pair": "hex:8000", "color": "BLUE", "born": 19782, "instant": 1700000000123456, "wall": 1700000000654321,
				"id": "f0112233-4455-6677-8899-aabbccddeeff", "d9": "decimal:1.28", "d18": "decimal:999999999999999999",
				"d38": "decimal:9999999999999999999999999999.9999999999", "grid": [[1, null], [], null, [2]], "home": {"zip": 7},
				"visits": {"a": [{"zip": 1}, {}], "": []}}`,
		}, {
			value: `{"b": false, "i": -2147483648, "l": -9223372036854775808, "f": -0.25, "d": -1e300, "raw": "hex:",
				"pair": "hex:0001", "color": "RED", "born": -1, "instant": -1, "wall": -1,
				"id": "00112233-4455-6677-0899-aabbccddeeff", "d9": "decimal:-9999999.99", "d18": "decimal:-129",
				"d38": "decimal:-1.0000000001", "grid": [], "visits": {}}`,
		}},
		types: `{"b": "boolean", "i": "int", "l": "long", "f": "float", "d": "double", "s": "string", "raw": "binary", "pair": "fixed[2]",
			"color": "string", "born": "date", "instant": "timestamptz", "wall": "timestamp", "id": "uuid",
			"d9": "decimal(9, 2)", "d18": "decimal(18, 0)", "d38": "decimal(38, 10)",
			"grid": [["int"]], "home": {"zip": "int"}, "visits": ["string", [{"zip": "int"}]]}`,
		lookups: "b i l f d s raw pair born instant wall id d9 d18 d38 home.zip",
	},
	{
		topic: "avro_conversions", kind: "avro",
		except: "spark", // it cannot load a table with a time column
		records: []typedRecord{{
			schema: avroRecord(`{"name": "clock", "type": {"type": "int", "logicalType": "time-millis"}},
				{"name": "instant", "type": {"type": "long", "logicalType": "timestamp-millis"}},
				{"name": "either", "type": {"type": "array", "items": ["int", "string"]}},
				{"name": "unit", "type": {"type": "record", "name": "Unit", "fields": []}}`),
			value: `{"clock": 86399999, "instant": -5, "either": [1, "a"], "unit": {}}`,
			want:  `{"clock": 86399999000, "instant": -5000, "either": [{"int": 1}, {"string": "a"}], "unit": {}}`,
		}},
		types:   `{"clock": "time", "instant": "timestamptz", "either": [{"int": "int", "string": "string"}], "unit": {"_empty": "boolean"}}`,
		lookups: "clock",
	},
	{
		topic: "protobuf", kind: "protobuf",
		records: []typedRecord{{
			schema: `dependency: "google/protobuf/timestamp.proto"
				enum_type { name: "Color" value { name: "RED" number: 0 } value { name: "BLUE" number: 1 } }
				message_type { name: "Item" field { name: "sizes" number: 1 type: TYPE_SINT32 label: LABEL_REPEATED } }` + protoMessage(`
				field { name: "u32" number: 1 type: TYPE_UINT32 }
				field { name: "u64" number: 2 type: TYPE_FIXED64 }
				field { name: "d" number: 3 type: TYPE_DOUBLE }
				field { name: "raw" number: 4 type: TYPE_BYTES }
				field { name: "color" number: 5 type: TYPE_ENUM type_name: ".Color" }
				field { name: "instant" number: 6 type: TYPE_MESSAGE type_name: ".google.protobuf.Timestamp" }
				field { name: "items" number: 7 type: TYPE_MESSAGE type_name: ".Item" label: LABEL_REPEATED }
				field { name: "names" number: 8 type: TYPE_MESSAGE type_name: ".Row.NamesEntry" label: LABEL_REPEATED }
				field { name: "card" number: 9 type: TYPE_STRING oneof_index: 0 }
				field { name: "cash" number: 10 type: TYPE_BOOL oneof_index: 0 }
				oneof_decl { name: "payment" }
				nested_type { name: "NamesEntry" options { map_entry: true }
					field { name: "key" number: 1 type: TYPE_INT64 } field { name: "value" number: 2 type: TYPE_STRING } }`),
			value: `{"u32": 4294967295, "u64": "18446744073709551615", "d": "-Infinity", "raw": "/wA=", "color": "BLUE",
				"instant": "1970-01-01T00:00:01.000002Z", "items": [{"sizes": [-1, 2]}, {}], "names": {"-7": "a", "0": ""}, "cash": false}`,
			want: `{"u32": 4294967295, "u64": "decimal:18446744073709551615", "d": "float:-Infinity", "raw": "hex:ff00", "color": "BLUE",
				"instant": 1000002, "items": [{"sizes": [-1, 2]}, {"sizes": []}], "names": {"-7": "a", "0": ""}, "cash": false}`,
		}, {
			value: `{}`,
			want:  `{"u32": 0, "u64": "decimal:0", "d": 0, "raw": "hex:", "color": "RED", "items": [], "names": {}}`,
		}},
		types: `{"u32": "long", "u64": "decimal(20, 0)", "d": "double", "raw": "binary", "color": "string", "instant": "timestamptz",
			"items": [{"sizes": ["int"]}], "names": ["long", "string"], "card": "string", "cash": "boolean"}`,
		lookups: "u64 d",
	},
	{
		topic: "json", kind: "json",
		records: []typedRecord{{
			schema: jsonObject(`"n": {"type": ["integer", "null"]}, "d": {"type": "number"}, "any": {},
				"instant": {"type": "string", "format": "date-time"}, "born": {"type": "string", "format": "date"},
				"flags": {"type": "object", "additionalProperties": {"type": "boolean"}},
				"items": {"type": "array", "items": {"type": "object", "properties": {"sku": {"type": "string"}}}},
				"a.b": {"type": "integer"}, "with space, \"quotes\"": {"type": "string"}, "größe😀": {"type": "boolean"}, "1st": {"type": "integer"},
				"offset": {"type": "array", "items": {"type": "string"}}, "Select": {"type": "integer"}`),
			value: `{"n": 9007199254740993, "d": 0.1, "any": [1], "instant": "1970-01-01T01:00:01.5+01:00", "born": "1969-12-31", "flags": {"x": true},
				"items": [{"sku": "é\n"}, {"extra": 1}]}`,
			want: `{"n": 9007199254740993, "d": 0.1, "any": "[1]", "instant": 1500000, "born": -1, "flags": {"x": true},
				"items": [{"sku": "é\n"}, {"_additional_properties": "{\"extra\":1}"}]}`,
		}, {
			value: `{"a.b": 1, "with space, \"quotes\"": "x", "größe😀": true, "1st": 2, "offset": ["y"], "Select": 3, "items": []}`,
		}, {
			value: `{"n": null, "items": []}`, want: `{"items": []}`,
		}},
		types: `{"n": "long", "d": "double", "any": "string", "instant": "timestamptz", "born": "date", "flags": ["string", "boolean"],
			"items": [{"sku": "string", "_additional_properties": "string"}],
			"a.b": "long", "with space, \"quotes\"": "string", "größe😀": "boolean", "1st": "long", "offset": ["string"], "Select": "long"}`,
		lookups: "n 1st",
	},
	{
		topic: "null_collections", kind: "json",
		except: "python", // its projection turns a null list or map of structs into an empty one
		records: []typedRecord{{
			schema: jsonObject(`"list": {"type": "array", "items": ` + jsonObject(`"n": {"type": "integer"}`) + `},
				"map": {"type": "object", "additionalProperties": ` + jsonObject(`"n": {"type": "integer"}`) + `}`),
			value: `{"list": []}`,
		}, {
			value: `{"map": {}}`,
		}},
		types: `{"list": [{"n": "long"}], "map": ["string", {"n": "long"}]}`,
	},
}
