package compat

var (
	oldAvro = avroRecord(`{"name": "n", "type": "int"}, {"name": "f", "type": "float"}, {"name": "dropped", "type": "string"},
		{"name": "before", "type": "string"}, {"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 5, "scale": 2}},
		{"name": "items", "type": {"type": "array", "items": {"type": "record", "name": "Item", "fields": [{"name": "a", "type": "int"}]}}}`)
	newAvro = avroRecord(`{"name": "added", "type": "string"}, {"name": "f", "type": "double"}, {"name": "n", "type": "long"},
		{"name": "renamed", "aliases": ["before"], "type": "string"},
		{"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 25, "scale": 2}},
		{"name": "items", "type": {"type": "array", "items": {"type": "record", "name": "Item",
			"fields": [{"name": "b", "type": "boolean"}, {"name": "a", "type": "long"}]}}}`)

	oldProto = protoMessage(`field { name: "n" number: 1 type: TYPE_INT32 } field { name: "before" number: 2 type: TYPE_STRING }
		field { name: "dropped" number: 3 type: TYPE_BOOL }`)
	newProto = protoMessage(`field { name: "n" number: 1 type: TYPE_INT64 } field { name: "renamed" number: 2 type: TYPE_STRING }
		field { name: "added" number: 4 type: TYPE_STRING label: LABEL_REPEATED }`)

	oldJSON = jsonObject(`"n": {"type": "integer"}, "dropped": {"type": "string"}`)
	newJSON = jsonObject(`"added": ` + jsonObject(`"ok": {"type": "boolean"}`) + `, "n": {"type": "integer"}`)
)

// icebergEvolutionCases add, drop, widen and rename fields, and end with a producer that still has the old schema.
var icebergEvolutionCases = []icebergCase{
	{
		topic: "avro_evolution", kind: "avro",
		records: []typedRecord{{
			schema: oldAvro,
			value:  `{"n": -1, "f": 0.5, "dropped": "x", "before": "one", "price": "decimal:-1.50", "items": [{"a": 1}]}`,
			want:   `{"n": -1, "f": 0.5, "dropped": "x", "renamed": "one", "price": "decimal:-1.50", "items": [{"a": 1}]}`,
		}, {
			schema: newAvro,
			value:  `{"added": "y", "n": 5000000000, "f": 0.1, "renamed": "two", "price": "decimal:12345678901234567890.12", "items": [{"a": 6000000000, "b": true}]}`,
		}, {
			schema: oldAvro,
			value:  `{"n": 3, "f": 2.5, "dropped": "z", "before": "three", "price": "decimal:3.00", "items": []}`,
			want:   `{"n": 3, "f": 2.5, "dropped": "z", "renamed": "three", "price": "decimal:3.00", "items": []}`,
		}},
		types: `{"n": "long", "f": "double", "dropped": "string", "renamed": "string", "added": "string", "price": "decimal(25, 2)",
			"items": [{"a": "long", "b": "boolean"}]}`,
		lookups: "n f renamed added price",
	},
	{
		topic: "primitive_evolution", kind: "avro",
		records: []typedRecord{{`"int"`, `-1`, ""}, {`"long"`, `5000000000`, ""}, {`"int"`, `3`, ""}},
		types:   `"long"`,
	},
	{
		topic: "protobuf_evolution", kind: "protobuf",
		records: []typedRecord{
			{oldProto, `{"n": -1, "before": "one", "dropped": true}`, `{"n": -1, "renamed": "one", "dropped": true}`},
			{newProto, `{"n": 5000000000, "renamed": "two", "added": ["y"]}`, ""},
			{oldProto, `{"n": 3, "before": "three"}`, `{"n": 3, "renamed": "three", "dropped": false}`},
		},
		types: `{"n": "long", "renamed": "string", "dropped": "boolean", "added": ["string"]}`,
	},
	{
		topic: "json_evolution", kind: "json",
		records: []typedRecord{
			{oldJSON, `{"n": 1, "dropped": "x"}`, ""},
			{newJSON, `{"n": 2, "added": {"ok": true}}`, ""},
			{oldJSON, `{"n": 3, "dropped": "z"}`, ""},
		},
		types: `{"n": "long", "dropped": "string", "added": {"ok": "boolean"}}`,
	},
}
