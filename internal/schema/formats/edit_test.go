package formats

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
)

const (
	editedMoney = `{"type":"record","name":"Money","namespace":"shop","fields":[
		{"name":"amount","type":{"type":"bytes","logicalType":"decimal","precision":38,"scale":4}},
		{"name":"rate","type":["null",{"type":"fixed","name":"Rate","size":4,"logicalType":"decimal","precision":9,"scale":2}]}]}`
	editedAvro = `{"type":"record","name":"Order","namespace":"shop","fields":[{"name":"id","type":"long"},{"name":"blob","type":"bytes"},
		{"name":"total","type":"Money"},{"name":"count","type":["null","int","long","string"]},{"name":"ratio","type":"double"},{"name":"weight","type":"float"},
		{"name":"at","type":{"type":"long","logicalType":"timestamp-micros"}},{"name":"day","type":{"type":"int","logicalType":"date"}},
		{"name":"uuid","type":{"type":"string","logicalType":"uuid"}},{"name":"status","type":{"type":"enum","name":"Status","symbols":["NEW","PAID"]}},
		{"name":"fees","type":{"type":"map","values":["null",{"type":"bytes","logicalType":"decimal","precision":5,"scale":2}]}},
		{"name":"parts","type":{"type":"array","items":"Order"}},{"name":"next","type":["Order","null"]}]}`
	editedImport   = `syntax = "proto3"; package common; message Money { sint64 units = 1; }`
	editedProtobuf = `syntax = "proto3"; package shop; import "money.proto"; import "google/protobuf/timestamp.proto"; import "google/protobuf/any.proto";
		import "google/protobuf/struct.proto"; import "google/protobuf/wrappers.proto"; import "google/protobuf/field_mask.proto";
		message Order { map<string, Line> lines = 1; repeated Order parts = 2; oneof payer { string name = 3; int32 number = 4; }
			google.protobuf.Timestamp at = 5; google.protobuf.Any any = 6; google.protobuf.Struct extra = 7; google.protobuf.BytesValue wrapped = 8;
			google.protobuf.FieldMask mask = 9; repeated Status history = 10; map<int64, bytes> blobs = 11; enum Status { NEW = 0; }
			message Line { uint64 id = 1; bytes blob = 2; common.Money price = 3; optional int32 count = 4; } }`
	editedJSON = `{"type":"object","required":["id","status"],"additionalProperties":false,"properties":{"id":{"type":"integer","exclusiveMinimum":0},
		"status":{"enum":["NEW","PAID"]},"at":{"type":"string","format":"date-time"},"code":{"type":["string","null"],"maxLength":2},"total":{"$ref":"money.json"},
		"parts":{"type":"array","items":{"$ref":"#"}},"payer":{"oneOf":[{"type":"null"},{"properties":{"name":{"const":"a"}},"type":"object"},{"type":"integer"}]}}}`
)

func editedSchemas(t *testing.T) (avro, protobuf, json *Schema) {
	return mustParse(t, Avro, editedAvro, "shop.Money", editedMoney), mustParse(t, Protobuf, editedProtobuf, "money.proto", editedImport),
		mustParse(t, JSON, editedJSON, "money.json", `{"type":"number","maximum":-1.5}`)
}

func TestEditableValuesRoundTrip(t *testing.T) {
	avro, protobuf, json := editedSchemas(t)
	for _, c := range []struct {
		schema        *Schema
		message, text string
	}{
		{avro, "", `{"id":-9223372036854775807,"blob":"\u0000\u0085\u00adÿ","total":{"amount":-1234567890123456789012345678901234.5600,"rate":{"shop.Rate":0.07}},` +
			`"count":{"long":1},"ratio":"NaN","weight":0.1,"at":253402300799999999,"day":-1,"uuid":"0A000000-0000-0000-0000-000000000000","status":"PAID",` +
			`"fees":{"a":{"bytes":1.50}},"parts":[],"next":null}`},
		{mustParse(t, Avro, `"long"`), "", `9007199254740993`},
		{mustParse(t, Avro, `{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}`), "", `12.34`},
		{protobuf, "shop.Order.Line", `{"id":"18446744073709551615","blob":"AP8=","price":{"units":"-9007199254740993"},"count":0}`},
		{json, "", `{"status":"NEW","id":18446744073709551617,"total":-2.50}`},
	} {
		data, err := c.schema.Encode([]byte(c.text), c.message)
		if err != nil {
			t.Fatalf("%s: %v", c.text, err)
		}
		text, message, err := c.schema.Editable(data)
		if err != nil {
			t.Fatalf("%s: %v", c.text, err)
		}
		equal(t, "text", string(text), c.text)
		equal(t, "message", message, c.message)
		if again, err := c.schema.Encode(text, message); err != nil || !bytes.Equal(again, data) || c.schema.CheckEdited(text) != nil {
			t.Errorf("%s is encoded as %x, want %x: %v", text, again, data, err)
		}
	}
}

func TestValuesThatJSONWouldChangeAreNotEditable(t *testing.T) {
	_, protobuf, json := editedSchemas(t)
	for name, c := range map[string]struct {
		schema *Schema
		data   string
		want   error
	}{
		"unknown field":         {protobuf, "\x00\xa0\x06\x01", ErrNotEditable},
		"nested unknown field":  {protobuf, "\x00\x12\x03\xa0\x06\x01", ErrNotEditable},
		"invalid UTF-8":         {mustParse(t, Avro, `"string"`), "\x02\xff", ErrNotEditable},
		"half a surrogate pair": {json, `"\ud800"`, ErrNotEditable},
		"fields out of order":   {protobuf, "\x00\x20\x01\x12\x00", nil},
		"map in two blocks":     {mustParse(t, Avro, `{"type":"map","values":"int"}`), "\x02\x02b\x02\x02\x02a\x04\x00", nil},
		"replacement character": {json, `"\uFFFD"`, nil},
	} {
		if _, _, err := c.schema.Editable([]byte(c.data)); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}

func TestEditedDecimalsAreNotAltered(t *testing.T) {
	money := mustParse(t, Avro, editedMoney)
	for _, text := range []string{`{"amount":"12.34","rate":null}`, `{"amount":1,"rate":"1.25"}`, `{"amount":1,"rate":{"shop.Rate":"1.25"}}`} {
		if err := money.CheckEdited([]byte(text)); err == nil || !strings.Contains(err.Error(), "without quotes") {
			t.Errorf("%s: %v", text, err)
		}
	}
	if data, err := money.Encode([]byte(`{"amount":1.23456,"rate":null}`), ""); err == nil {
		t.Errorf("a decimal with too many digits is encoded as %x", data)
	}
}

func TestQuotedDecimalsAreFoundInUnions(t *testing.T) {
	const decimal = `{"type":"bytes","logicalType":"decimal","precision":20,"scale":2}`
	event := mustParse(t, Avro, `["null","string",`+decimal+`,{"type":"array","items":`+decimal+`},
		{"type":"record","name":"shop.Paid","fields":[{"name":"amount","type":`+decimal+`}]},
		{"type":"record","name":"shop.Noted","fields":[{"name":"amount","type":"string"}]}]`)
	for text, rejected := range map[string]bool{
		`{"amount":"12"}`: true, `{"Paid":{"amount":"12"}}`: true, `["12"]`: true, `{"bytes":"12.50 "}`: true, `{"bytes":"$12"}`: true,
		`{"amount":12}`: false, `{"Noted":{"amount":"12"}}`: false, `"12"`: false, `12`: false,
	} {
		if _, err := event.Encode([]byte(text), ""); err != nil {
			t.Errorf("%s: %v", text, err)
		}
		if err := event.CheckEdited([]byte(text)); (err != nil) != rejected {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestUnionBranchesAreChosenByTagOrOrder(t *testing.T) {
	event := mustParse(t, Avro, `{"type":"record","name":"Event","fields":[{"name":"v","aliases":["was"],"type":["null",
		{"type":"enum","name":"shop.Color","symbols":["RED"]},
		{"type":"record","name":"shop.Paid","fields":[{"name":"id","type":"int"}]},
		{"type":"record","name":"shop.Noted","fields":[{"name":"note","type":"string"}]},
		{"type":"record","name":"bank.Noted","fields":[{"name":"note","type":"string"}]},
		{"type":"record","name":"bank.Sent","fields":[{"name":"id","type":"int"}]}]}]}`)
	const rejected = ""
	for text, want := range map[string]string{
		`{"v":{"Color":"RED"}}`: "0200", `{"v":{"id":1}}`: "0402", `{"v":{"Sent":{"id":1}}}`: "0a02", `{"was":{"Sent":{"id":1}}}`: "0a02",
		`{"v":{"bank.Noted":{"note":""}}}`: "0800", `{"v":{"Noted":{"note":""}}}`: rejected, `{"v":{"note":""}}`: rejected,
	} {
		data, err := event.Encode([]byte(text), "")
		if got := fmt.Sprintf("%x", data); got != want || (err != nil) != (want == rejected) {
			t.Errorf("%s is encoded as %s, want %s: %v", text, got, want, err)
		}
	}
}

func TestKeysOfBareMapsMayBeNamesOfBranches(t *testing.T) {
	union := mustParse(t, Avro, `["int",{"type":"fixed","name":"shop.Code","size":1},
		{"type":"map","values":["int","string",{"type":"record","name":"shop.Empty","fields":[]}]}]`)
	for text, want := range map[string]string{
		`{"Code":"a"}`: "\x02a", `{"Code":1}`: "\x04\x02\x08Code\x00\x02\x00", `{"Code":"ab"}`: "\x04\x02\x08Code\x02\x04ab\x00",
		`{"int":1}`: "\x00\x02", `{"int":{"Empty":{}}}`: "\x04\x02\x06int\x04\x00",
	} {
		if data, err := union.Encode([]byte(text), ""); err != nil || string(data) != want {
			t.Errorf("%s is encoded as %q, want %q: %v", text, data, want, err)
		}
	}
}

func TestInexactDecimalsDoNotBecomeDefaults(t *testing.T) {
	order := mustParse(t, Avro, `["null",{"type":"record","name":"Order","fields":[{"name":"prices","default":[],
		"type":{"type":"array","items":["null",{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}]}}]}]`)
	for price, valid := range map[string]bool{"99.99": true, "-99.990": true, "1.234": false, "100": false, "-100": false} {
		data, err := order.Encode([]byte(`{"prices":[null,`+price+`]}`), "")
		if (err == nil) != valid || (err != nil && !strings.Contains(err.Error(), "field prices")) {
			t.Errorf("%s is encoded as %x: %v", price, data, err)
		}
	}
}

func TestExamplesMatchTheirSchemas(t *testing.T) {
	avro, protobuf, json := editedSchemas(t)
	equal(t, "messages", fmt.Sprint(protobuf.Messages()), "[shop.Order shop.Order.Line]")
	for schema, want := range map[*Schema]string{avro: `"total":{"amount":0.0000,`, protobuf: `"price":{"units":"0"}`, json: `"payer":{"name":"a"}`} {
		for _, message := range schema.Messages() {
			example := schema.Example(message)
			if _, err := schema.Encode(example, message); err != nil || !bytes.Contains(example, []byte(want)) {
				t.Errorf("%s %s: %s lacks %s: %v", schema.Type(), message, example, want, err)
			}
		}
	}
}

func TestExponentialSchemasHaveNoExample(t *testing.T) {
	const levels = 40
	avro := `{"type":"record","name":"R0","fields":[]}`
	for i := 1; i < levels/2; i++ {
		avro = fmt.Sprintf(`{"type":"record","name":"R%d","fields":[{"name":"a","type":["null",%s]},{"name":"b","type":["null","R%d"]}]}`, i, avro, i-1)
	}
	protobuf := `syntax = "proto3";` + repeat(levels, func(i int) string { return fmt.Sprintf("message M%d { M%d a = 1; M%[2]d b = 2; }", i, i+1) }) +
		fmt.Sprintf("message M%d {}", levels)
	json := `{"$ref":"#/definitions/d0","definitions":{` + repeat(levels, func(i int) string {
		return fmt.Sprintf(`"d%d":{"properties":{"a":{"$ref":"#/definitions/d%d"},"b":{"$ref":"#/definitions/d%[2]d"}}},`, i, i+1)
	}) + fmt.Sprintf(`"d%d":{}}}`, levels)
	for typ, text := range map[Type]string{Avro: avro, Protobuf: protobuf, JSON: json} {
		s := mustParse(t, typ, text)
		if example := s.Example(s.Messages()[0]); example != nil {
			t.Errorf("%s has an example of %d bytes", typ, len(example))
		}
	}
}
