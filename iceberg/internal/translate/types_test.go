package translate

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/schema/client"
	"github.com/streambus/streambus/internal/schema/formats"
	"github.com/streambus/streambus/kafkaproto"
)

func longs(values ...int64) string {
	var b []byte
	for _, v := range values {
		b = binary.AppendVarint(b, v)
	}
	return string(b)
}

// record takes the names and types of an Avro record's fields in turn.
func record(name string, namesAndTypes ...string) string {
	var fields []string
	for i := 0; i < len(namesAndTypes); i += 2 {
		fields = append(fields, fmt.Sprintf(`{"name":%q,"type":%s}`, namesAndTypes[i], namesAndTypes[i+1]))
	}
	return fmt.Sprintf(`{"type":"record","name":%q,"fields":[%s]}`, name, strings.Join(fields, ","))
}

func array(items string) string { return `{"type":"array","items":` + items + `}` }
func logical(base, name string) string {
	return fmt.Sprintf(`{"type":%q,"logicalType":%q}`, base, name)
}

func decimal(precision, scale int) string {
	return fmt.Sprintf(`{"type":"bytes","logicalType":"decimal","precision":%d,"scale":%d}`, precision, scale)
}

func message(fields string) string {
	return `syntax = "proto3"; import "google/protobuf/timestamp.proto"; import "google/protobuf/wrappers.proto";
		import "google/protobuf/struct.proto"; message M {` + fields + `} message N { int32 x = 1; repeated int32 y = 2; } enum E { A = 0; B = 1; }`
}

type rejected map[string]string // payloads and their reasons

var typeCases = []struct {
	format                      formats.Type
	schema, payload, typ, value string
	rejected                    rejected
}{
	{client.Avro, `"string"`, "\x04é", "string", `"é"`, rejected{"\x02\xff": "invalid UTF-8", "\x02ab": "1 trailing bytes", "\x08a": "truncated", "\x01": "truncated"}},
	{client.Avro, `"null"`, "", "string", "null", nil},
	{client.Avro, `"boolean"`, "\x01", "boolean", "true", rejected{"\x02": "invalid boolean"}},
	{client.Avro, `["int","null"]`, longs(0, -7), "int", "-7", rejected{longs(0, 1<<31): "int 2147483648 is out of range", longs(2): "union index 2"}},
	{client.Avro, `{"type":"enum","name":"E","symbols":["A","B"]}`, longs(1), "string", `"B"`, rejected{longs(-1): "enum index -1"}},
	{client.Avro, `{"type":"fixed","name":"F","size":2}`, "ab", "fixed[2]", `"6162"`, rejected{"a": "truncated"}},
	{client.Avro, `{"type":"fixed","name":"F","size":0}`, "", "binary", `""`, nil},
	{client.Avro, logical("int", "date"), longs(-1), "date", "-1", nil},
	{client.Avro, logical("int", "time-millis"), longs(5), "time", "5000", rejected{longs(86400000): "out of range"}},
	{client.Avro, logical("long", "time-micros"), longs(5), "time", "5", rejected{longs(-1): "out of range"}},
	{client.Avro, logical("long", "timestamp-millis"), longs(-5), "timestamptz", "-5000", rejected{longs(1 << 62): "out of range"}},
	{client.Avro, logical("long", "local-timestamp-micros"), longs(5), "timestamp", "5", nil},
	{client.Avro, logical("long", "timestamp-nanos"), longs(-1001), "timestamptz", "-2", nil},
	{client.Avro, logical("long", "date"), longs(5), "long", "5", nil},
	{client.Avro, logical("string", "uuid"), "\x48F0112233-4455-6677-8899-aabbccddeeff", "uuid", `"f0112233445566778899aabbccddeeff"`, rejected{"\x02a": "invalid UUID"}},
	{client.Avro, decimal(2, 1), "\x9d", "decimal(2, 1)", "-99", rejected{"\x9c": "2 digits", "\x64": "2 digits", "": "empty"}},
	{client.Avro, decimal(18, 1), "\x00\x80", "decimal(18, 1)", "128", nil},
	{client.Avro, decimal(38, 2), strings.Repeat("\xff", 20), "decimal(38, 2)", "-1", rejected{strings.Repeat("a", 20): "38 digits"}},
	{client.Avro, decimal(39, 2), "a", "binary", `"61"`, nil},
	{client.Avro, array(`"null"`), longs(-1, 0, 1, 0), "list<string>", "[null,null]", rejected{longs(1<<31, 0): "expands to more than", longs(-1 << 63): "block count"}},
	{client.Avro, `{"type":"map","values":"int"}`, "\x02\x02a\x02\x00", "map<string, int>", `{"a":1}`, rejected{"\x04\x02a\x02\x02a\x02\x00": `duplicate map key "a"`}},
	{
		client.Avro, array(`["null","int",` + record("a.R") + "," + record("b.R", "x", `"int"`, "n", `"null"`) + "]"), longs(4, 0, 1, 5, 2, 3, 6, 0),
		"list<struct<int int, a.R struct<_empty boolean>, b.R struct<x int>>>", `[null,{"int":5},{"a.R":{}},{"b.R":{"x":6}}]`,
		rejected{longs(2, 1, 5, 3): `field "x": the value is truncated`},
	},
	{
		client.Avro, record("L", "v", array(`"null"`), "next", `["null","L"]`), longs(0, 1, 1, 0, 1, 0, 0),
		"struct<v list<string>, next string>", `{"next":"{\"v\":[null],\"next\":{\"v\":[],\"next\":null}}","v":[]}`,
		rejected{strings.Repeat(longs(0, 1), 2000): "nested too deeply", longs(0, 1, 1<<40): "expands too much"},
	},
	{
		client.Protobuf, message(`int32 a = 1; optional int32 b = 2; string s = 3; E e = 4; N n = 5; uint64 u = 6;`), "\x00\x20\x07\x30" + longs(-1<<63),
		"struct<a int, b int, s string, e string, n struct<x int, y list<int>>, u decimal(20, 0)>", `{"a":0,"e":"7","s":"","u":18446744073709551615}`,
		rejected{
			"\x00\x1a\x01\xff": `field "s": invalid UTF-8`, "\x00\x38\x01": "field number 7", "\x00\x18\x01": "wire type 0", "\x00\x2a\x05": "truncated",
			"\x00\x08" + longs(1<<40): "out of range", "": "message index", longs(1, 9): "message index", longs(-1): "message index",
		},
	},
	{client.Protobuf, message(""), longs(1, 1) + "\x10\x01\x08\x01\x12\x02\x02\x03\x08\x02", "struct<x int, y list<int>>", `{"x":2,"y":[1,2,3]}`, nil},
	{client.Protobuf, message(""), "\x00", "struct<_empty boolean>", `{}`, nil},
	{
		client.Protobuf, message(`google.protobuf.Timestamp t = 1; google.protobuf.Int32Value v = 2; google.protobuf.StringValue w = 3; google.protobuf.Value j = 4; M m = 5;`),
		"\x00\x0a\x05\x08\x01\x10\xd1\x0f\x12\x00\x22\x02\x20\x01\x2a\x02\x12\x00",
		"struct<t timestamptz, v int, w string, j string, m string>", `{"j":"true","m":"{\"v\":0}","t":1000002,"v":0}`,
		rejected{"\x00\x0a\x07\x08" + longs(1<<40): "out of range", "\x00\x2a\x04\x2a\x02\x38\x01": "not in the schema"},
	},
	{
		client.Protobuf, `syntax = "proto2"; message M { required int32 a = 1; optional sint32 b = 2 [default = -3]; optional int32 c = 3; repeated group G = 4 { optional string s = 1 [default = "x"]; } }`,
		"\x00\x08\x01\x23\x24", "struct<a int, b int, c int, g list<struct<s string>>>", `{"a":1,"b":-3,"g":[{"s":"x"}]}`, rejected{"\x00": `field "a": the required field is missing`},
	},
	{
		client.JSON, `{"type":"array","items":{"type":["integer","null"]}}`, ` [9223372036854775807, 9007199254740993.0 ,1E3,null] `, "list<long>", "[9223372036854775807,9007199254740993,1000,null]",
		rejected{"[1,9223372036854775808]": "64-bit", "[1.5]": "64-bit", "[1e999999999]": "64-bit", `["1"]`: "expected integer, found string", "[]x": "invalid JSON", "": "invalid JSON"},
	},
	{client.JSON, `{"type":"number"}`, "1.5", "double", "1.5", rejected{"1e999": "out of range"}},
	{client.JSON, `{"enum":["a",null]}`, `"\ud83d\ude00\n\u00e9\\"`, "string", `"😀\né\\"`, rejected{`"\ud83d"`: "surrogate", `"\ud83d\u0041"`: "surrogate", "\"\xff\"": "UTF-8"}},
	{client.JSON, `{"type":"object"}`, `{"a":["}"]}`, "string", `"{\"a\":[\"}\"]}"`, nil},
	{client.JSON, `{"type":"array","items":[{"type":"integer"}]}`, `[1,"a"]`, "list<string>", `["1","\"a\""]`, nil},
	{client.JSON, `{"type":"object","additionalProperties":{"type":"boolean"}}`, `{"":true}`, "map<string, boolean>", `{"":true}`, rejected{`{"a":true,"\u0061":true}`: "duplicate map key"}},
	{
		client.JSON, `{"$schema":"https://json-schema.org/draft/2020-12/schema","type":"object","additionalProperties":false,
			"properties":{"z/~ %é":{"type":"string","format":"date-time"},"a.\"b":{"oneOf":[{"type":"null"},{"type":"string","format":"date"}]}}}`,
		`{"a.\"b":"1969-12-31","z/~ %é":"1970-01-01t01:00:01.5+01:00"}`, `struct<z/~ %é timestamptz, a."b date>`, `{"a.\"b":-1,"z/~ %é":1500000}`,
		rejected{`{"x":1}`: `does not allow the property "x"`, `{"a.\"b":"soon"}`: "not a date", `{"a.\"b":null,"a.\"b":null}`: "duplicate property"},
	},
	{
		client.JSON, `{"$id":"https://example.com/a","definitions":{"b":{"properties":{"id":{"type":"integer"}}}},
			"allOf":[{"$ref":"#/definitions/b"},{"properties":{"id":{"minimum":0},"any":{"type":["string","integer"]},"next":{"$ref":"#"}}}]}`,
		`{"x":[1],"id":1,"any":"a","next":{"id":2},"y":null}`, "struct<id long, any string, next string, _additional_properties string>",
		`{"_additional_properties":"{\"x\":[1],\"y\":null}","any":"\"a\"","id":1,"next":"{\"id\":2}"}`, nil,
	},
}

func TestTypesAndInvalidValues(t *testing.T) {
	for _, c := range typeCases {
		t.Run(fmt.Sprintf("%s %.30s", c.format, c.typ), func(t *testing.T) {
			f := newFixture(t, true)
			id := f.register(c.format, c.schema)
			valid := framed(id, c.payload)
			records := []*kafkaproto.Record{valid}
			var reasons []string
			for payload, reason := range c.rejected {
				f.add(framed(id, payload))
				records = append(records, framed(id, payload))
				reasons = append(reasons, reason)
			}
			expect(t, f.evolutions, 0)
			f.add(append(records, valid, &kafkaproto.Record{})...)
			f.expectReasons(append(reasons, reasons...)...)
			expect(t, f.valueType(), c.typ)
			expect(t, f.values(), c.value+"\n"+c.value+"\nnull")
		})
	}
}

func TestUnusableSchemasAreDeadLetters(t *testing.T) {
	exponential := record("R0")
	deep := `"int"`
	for i := range 40 {
		deep = array(deep)
		if i < 25 {
			exponential = record(fmt.Sprint("R", i+1), "a", exponential, "b", fmt.Sprintf(`"R%d"`, i))
		}
	}
	for _, c := range [][2]string{
		{exponential, "more than 2000 fields"},
		{record("R", "a", `"int","aliases":["`+strings.Repeat("x", 200<<10)+`"]`), "bytes of aliases"},
		{deep, "levels of nesting"},
		{`{"type":`, "invalid schema"},
		{record("R", strings.Repeat("a", 1015), record("S", "long", `"int"`)), "more than 1024 bytes"},
	} {
		f := newFixture(t, true)
		f.add(framed(f.register(client.Avro, c[0]), "\x00\x00"))
		f.expectReasons(c[1])
		expect(t, f.evolutions, 0)
	}
}

// FuzzRecord checks that any record of any schema ends in exactly one readable row.
func FuzzRecord(fuzz *testing.F) {
	formats := []formats.Type{client.Avro, client.Protobuf, client.JSON}
	for _, c := range typeCases {
		fuzz.Add(uint8(slices.Index(formats, c.format)), c.schema, c.payload, c.payload)
	}
	fuzz.Fuzz(func(t *testing.T, format uint8, schema, first, second string) {
		f := newFixture(t, true)
		id := f.register(formats[format%3], schema+" ")
		f.add(framed(id, first), framed(id, second), framed(id, first))
		expect(t, len(f.read(f.Layout.Schema, f.rows))+len(f.read(DeadLetterSchema(), f.deadLetters)), 3)
	})
}

func TestTopLevelAvroBytes(t *testing.T) {
	f := newFixture(t, true)
	id := f.register(client.Avro, `"bytes"`)
	f.add(framed(id, "abc"), framed(id, "\x02a"), f.encode(id, `"abc"`))
	expect(t, f.values(), "\"616263\"\n\"0261\"\n\"616263\"")

	f = newFixture(t, true)
	id = f.register(client.Avro, `{"type":"bytes","logicalType":"decimal","precision":5,"scale":2}`)
	marked := framed(id, "\x02\x01")
	marked.Headers = []kafkaproto.Header{{Key: client.Value.RawHeader(), Value: marked.Value[:5]}}
	f.Registry.PrefixedBytes = []string{"orders-key", "other-value"}
	f.add(framed(id, "\x01\x00"), framed(id, "\x02\x64"), marked, framed(id, "\x00"), framed(id, "\x02\x00"))
	expect(t, f.values(), "256\n612\n513\n0\n512")
}

func TestTopLevelAvroBytesWithAConfiguredPrefix(t *testing.T) {
	for schema, want := range map[string]string{`"bytes"`: "\"64\"\n\"0201\"", decimal(5, 2): "100\n513"} {
		f := newFixture(t, true)
		f.Registry.PrefixedBytes = []string{"ord*-value"}
		id := f.register(client.Avro, schema)
		marked := framed(id, "\x02\x01")
		marked.Headers = []kafkaproto.Header{{Key: client.Value.RawHeader(), Value: marked.Value[:5]}}
		f.add(framed(id, "\x02\x64"), marked, framed(id, "\x01\x00"))
		expect(t, f.values(), want)
		f.expectReasons("lack the length prefix")
	}
}
