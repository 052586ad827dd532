package translate

import (
	"fmt"
	"strings"
	"testing"

	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/schema/client"
	"github.com/streambus/streambus/internal/schema/formats"
)

const connectData = "org.apache.kafka.connect.data."

func avroNamed(base, name string) string {
	return record("R", "v", fmt.Sprintf(`{"type":%q,"connect.name":%q}`, base, name))
}

func avroConnectDecimal(params string) string {
	return record("R", "v", `{"type":"bytes","connect.name":"`+connectData+`Decimal","connect.parameters":{`+params+`}}`)
}

func jsonTitled(base, name, more string) string {
	return fmt.Sprintf(`{"properties":{"v":{"oneOf":[{"type":"null"},{"type":%q,"title":%q%s}]}}}`, base, name, more)
}

func protoWith(field string) string {
	return `syntax = "proto3"; import "google/type/date.proto"; import "google/type/timeofday.proto"; import "confluent/meta.proto";
		import "confluent/type/decimal.proto"; message M { ` + field + `; message VariableScaleDecimal { int32 scale = 1; bytes value = 2; } }`
}

func sized(s string) string { return longs(int64(len(s))) + s }

// protoField1 is a message whose field 1 has the content.
func protoField1(content string) string { return "\x00\x0a" + string(rune(len(content))) + content }

// connectCases have one field, v. Decimals appear unscaled.
var connectCases = []struct {
	format             formats.Type
	schema, typ, plain string // plain is the type in schema mode
	values             map[string]string
	rejected           rejected
}{
	{client.Avro, avroNamed("int", "io.debezium.time.Date"), "date", "int", map[string]string{longs(-3): "-3"}, rejected{longs(1 << 31): "out of range"}},
	{client.Avro, avroNamed("int", "io.debezium.time.Time"), "time", "int", map[string]string{longs(5): "5000"}, rejected{longs(-1): "out of range"}},
	{client.Avro, avroNamed("long", "io.debezium.time.MicroTime"), "time", "long", map[string]string{longs(86399999999): "86399999999"}, rejected{longs(864e8): "out of range"}},
	{client.Avro, avroNamed("long", "io.debezium.time.NanoTime"), "time", "long", map[string]string{longs(5999): "5"}, nil},
	{
		client.Avro, avroNamed("long", "io.debezium.time.Timestamp"), "timestamp", "long",
		map[string]string{longs(-5): "-5000", longs(9223372036825200000): "9223372036825200000"}, rejected{longs(1 << 60): "out of range"},
	},
	{client.Avro, avroNamed("long", "io.debezium.time.MicroTimestamp"), "timestamp", "long", map[string]string{longs(-5): "-5"}, nil},
	{client.Avro, avroNamed("long", "io.debezium.time.NanoTimestamp"), "timestamp", "long", map[string]string{longs(-1001): "-2"}, nil},
	{client.Avro, avroNamed("long", connectData+"Timestamp"), "timestamptz", "long", map[string]string{longs(5): "5000"}, nil},
	{
		client.Avro, avroNamed("string", "io.debezium.time.ZonedTimestamp"), "timestamptz", "string",
		map[string]string{sized("1970-01-01T01:00:01.5+01:00"): "1500000", sized("-infinity"): "-9223372036832400000"}, rejected{sized("soon"): "not a valid"},
	},
	{client.Avro, avroNamed("string", "io.debezium.time.ZonedTime"), "time", "string", map[string]string{sized("00:30:00+01:00"): "84600000000"}, nil},
	{client.Avro, avroNamed("string", "io.debezium.time.IsoDate"), "date", "string", map[string]string{sized("1970-01-03Z"): "2"}, nil},
	{client.Avro, avroNamed("string", "io.debezium.time.Date"), "string", "string", map[string]string{sized("a"): `"a"`}, nil},
	{
		client.Avro, avroConnectDecimal(`"scale":"2","connect.decimal.precision":"3"`), "decimal(3, 2)", "binary",
		map[string]string{sized("\xfc\x19"): "-999"}, rejected{sized("\x03\xe8"): `"10.00" does not fit`, sized(""): "malformed"},
	},
	{client.Avro, avroConnectDecimal(`"scale":"2"`), "decimal(38, 2)", "binary", map[string]string{sized("\xff"): "-1"}, nil},
	{client.Avro, avroConnectDecimal(`"scale":"-2","connect.decimal.precision":"3"`), "decimal(5, 0)", "binary", map[string]string{sized("\x07"): "700"}, nil},
	{client.Avro, avroConnectDecimal(`"scale":"5","connect.decimal.precision":"3"`), "decimal(5, 5)", "binary", map[string]string{sized("\x07"): "7"}, nil},
	{client.Avro, avroConnectDecimal(`"scale":"3","connect.decimal.precision":"65"`), "string", "binary", map[string]string{sized("\xf6"): `"-0.010"`}, nil},
	{
		client.Avro, record("R", "v", record("io.debezium.data.VariableScaleDecimal", "scale", `"int"`, "value", `"bytes"`)), "string", "struct<scale int, value binary>",
		map[string]string{longs(1) + sized("\x01\x00"): `"25.6"`, longs(-2) + sized("\x05"): `"500"`}, rejected{longs(1<<30) + sized("\x01"): "1000 digits"},
	},
	{client.JSON, jsonTitled("integer", connectData+"Date", ""), "date", "long", map[string]string{`{"v":3}`: "3", `{"v":null}`: "null"}, rejected{`{"v":"3"}`: "not a valid", `{"v":[1]}`: "not a valid"}},
	{client.JSON, jsonTitled("integer", "io.debezium.time.MicroTimestamp", ""), "timestamp", "long", map[string]string{`{"v":3}`: "3"}, nil},
	{client.JSON, jsonTitled("string", "io.debezium.time.ZonedTimestamp", ""), "timestamptz", "string", map[string]string{`{"v":"1970-01-01T00:01Z"}`: "60000000"}, rejected{`{"v":1}`: "not a valid"}},
	{
		client.JSON, jsonTitled("number", connectData+"Decimal", `,"connect.parameters":{"scale":"2","connect.decimal.precision":"20"}`), "decimal(20, 2)", "double",
		map[string]string{`{"v":123456789012345678.91}`: "12345678901234567891", `{"v":-1.5E+2}`: "-15000", `{"v":0.1000}`: "10", `{"v":"/w=="}`: "-1"},
		rejected{`{"v":0.001}`: "does not fit", `{"v":1e18}`: "does not fit", `{"v":1e999999999}`: "1000 digits", `{"v":"?"}`: "base64", `{"v":[1]}`: "base64"},
	},
	{
		client.JSON, jsonTitled("object", "io.debezium.data.VariableScaleDecimal", `,"additionalProperties":false,"properties":{"scale":{"type":"integer"},"value":{"type":"string"}}`),
		"string", "struct<scale long, value string>", map[string]string{`{"v":{"scale":2,"value":"AQA="}}`: `"2.56"`}, rejected{`{"v":1}`: "not a valid"},
	},
	{
		client.Protobuf, protoWith("google.type.Date v = 1"), "date", "struct<year int, month int, day int>",
		map[string]string{protoField1("\x08\xb2\x0f\x10\x02\x18\x01"): "31", protoField1(""): "null", "\x00": "null"}, rejected{protoField1("\x10\x02\x18\x01"): "not a complete"},
	},
	{
		client.Protobuf, protoWith("google.type.TimeOfDay v = 1"), "time", "struct<hours int, minutes int, seconds int, nanos int>",
		map[string]string{protoField1("\x08\x01\x10\x02\x18\x03\x20\xd1\x0f"): "3723000002", protoField1(""): "0"}, rejected{protoField1("\x08\x18"): "24 hours"},
	},
	{
		client.Protobuf, protoWith(`confluent.type.Decimal v = 1 [(confluent.field_meta) = {params: [{key: "precision", value: "10"}, {key: "scale", value: "2"}]}]`),
		"decimal(10, 2)", "struct<value binary, precision long, scale int>",
		map[string]string{protoField1("\x0a\x01\xfb\x18\x02"): "-5", protoField1("\x0a\x01\x05"): "500"}, rejected{protoField1("\x0a\x01\x05\x18\x03"): "does not fit"},
	},
	{
		client.Protobuf, protoWith("repeated confluent.type.Decimal v = 1"), "list<string>", "list<struct<value binary, precision long, scale int>>",
		map[string]string{protoField1("\x0a\x01\x05\x18\x03") + "\x0a\x00": `["0.005","0"]`}, nil,
	},
	{client.Protobuf, protoWith("VariableScaleDecimal v = 1"), "string", "struct<scale int, value binary>", map[string]string{protoField1("\x08\x01\x12\x01\x05"): `"0.5"`}, nil},
}

func TestConnectLogicalTypes(t *testing.T) {
	for _, c := range connectCases {
		t.Run(fmt.Sprint(c.format, " ", c.typ), func(t *testing.T) {
			f := newFixtureOf(t, config.IcebergColumns)
			id := f.register(c.format, c.schema)
			var want, reasons []string
			for payload, value := range c.values {
				f.add(framed(id, payload))
				want = append(want, value)
			}
			for payload, reason := range c.rejected {
				f.add(framed(id, payload))
				reasons = append(reasons, reason)
			}
			f.expectReasons(reasons...)
			expect(t, describeField(f.Layout.Schema.Fields, "v"), c.typ)
			var got []string
			for _, row := range f.read(f.Layout.Schema, f.rows) {
				got = append(got, toJSON(row["v"]))
			}
			expect(t, strings.Join(got, " "), strings.Join(want, " "))

			f = newFixture(t, true)
			id = f.register(c.format, c.schema)
			for payload := range c.values {
				f.add(framed(id, payload))
			}
			expect(t, describeField(f.Layout.Schema.Fields[indexOf(f.Layout.Schema.Fields, valueColumn)].Type.Fields, "v"), c.plain)
		})
	}
}

func describeField(fields []spec.Field, name string) string {
	return describe(fields[indexOf(fields, name)].Type)
}

func TestProtobufWithoutAJSONMappingIsJSONText(t *testing.T) {
	const schema = `syntax = "proto3"; import "google/protobuf/any.proto"; import "google/protobuf/struct.proto"; import "google/protobuf/duration.proto";
		message M { M child = 1; google.protobuf.Any any = 2; google.protobuf.Struct struct = 3; google.protobuf.Duration took = 4;
			map<int32, bytes> by_id = 5; repeated int64 n = 6; }`
	const defaults = `"byId":{},"n":[]}`
	for child, want := range map[string]string{
		"\x12\x0b\x0a\x05a/x.Y\x12\x02\x08\x01\x22\x02\x08\x01\x2a\x02\x08\x07\x30\x09": `{"any":{"@type":"a/x.Y","value":"CAE="},"took":"1s","byId":{"7":""},"n":["9"]}`,
		"\x0a\x05\x12\x03\x12\x01\xff":                                          `{"child":{"any":{"@type":"","value":"/w=="},` + defaults + "," + defaults,
		"\x1a\x07\x0a\x05\x0a\x01a\x12\x00":                                     `{"struct":{"a":null},` + defaults,
		"\x1a\x10\x0a\x0e\x0a\x01a\x12\x09\x11\x01\x00\x00\x00\x00\x00\xf8\x7f": `{"struct":{"a":"NaN"},` + defaults,
		"\x22\x06\x10\x80\x94\xeb\xdc\x03":                                      `{"took":{"seconds":"0","nanos":1000000000},` + defaults,
	} {
		f := newFixture(t, true)
		f.add(framed(f.register(client.Protobuf, schema), protoField1(child)))
		f.expectReasons()
		expect(t, f.read(f.Layout.Schema, f.rows)[0]["value"].(map[string]any)["child"].(string), want)
	}
}
