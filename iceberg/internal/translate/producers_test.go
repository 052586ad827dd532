package translate

import (
	"testing"

	"github.com/streambus/streambus/internal/schema/client"
	"github.com/streambus/streambus/internal/schema/formats"
)

func TestValuesOfCommonProducers(t *testing.T) {
	const dateTime = `{"type":"string","format":"date-time"}`
	for name, c := range map[string]struct {
		format                      formats.Type
		schema, payload, typ, value string
	}{
		"Confluent's bytes":                    {client.Avro, `"bytes"`, "abc", "binary", `"616263"`},
		"Confluent's bytes, as if with length": {client.Avro, `"bytes"`, "\x02a", "binary", `"0261"`},
		"Connect's decimal without precision":  {client.Avro, record("R", "d", decimal(64, 2)), "\x02\x9d", "struct<d decimal(38, 2)>", `{"d":-99}`},
		"pydantic's naive datetime":            {client.JSON, dateTime, `"1970-01-01T00:00:01.5"`, "timestamptz", "1500000"},
		"Python's str of a datetime":           {client.JSON, dateTime, `"1970-01-01 01:00:01+01:00"`, "timestamptz", "1000000"},
		"Jackson's offset":                     {client.JSON, dateTime, `"1970-01-01T01:00:01.000+0100"`, "timestamptz", "1000000"},
		"pydantic's model": {
			client.JSON, `{"$defs":{"C":{"enum":["red"],"type":"string"}},"type":"object","additionalProperties":false,"properties":{
				"c":{"anyOf":[{"$ref":"#/$defs/C"},{"type":"null"}],"default":null},"k":{"const":"a"},"n":{"anyOf":[{"type":"integer"},{"type":"number"}]},
				"t":{"type":"array","prefixItems":[{"type":"integer"}]},"m":{"type":"object","additionalProperties":true}}}`,
			`{"c":"red","k":"a","n":1,"t":[1],"m":{"a":1}}`, "struct<c string, k string, n double, t list<string>, m string>",
			`{"c":"red","k":"a","m":"{\"a\":1}","n":1,"t":["1"]}`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, true)
			f.add(framed(f.register(c.format, c.schema), c.payload))
			f.expectReasons()
			expect(t, f.valueType(), c.typ)
			expect(t, f.values(), c.value)
		})
	}
}

func TestUnionOfEventTypesGrowsFromOneBranch(t *testing.T) {
	f := newFixture(t, true)
	order := record("Order", "payment", `"int"`)
	one := f.register(client.Avro, "["+order+"]")
	two := f.register(client.Avro, "["+order+","+record("Payment", "id", `"int"`)+"]")
	f.add(framed(one, longs(0, 7)), framed(two, longs(0, 8)))
	f.expectReasons()
	expect(t, f.values(), `{"Order":{"payment":7}}`+"\n"+`{"Order":{"payment":8}}`)
}
