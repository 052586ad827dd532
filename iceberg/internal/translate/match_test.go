package translate

import (
	"cmp"
	"net/http"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/schema/client"
	"github.com/streambus/streambus/kafkaproto"
)

// step registers a schema, in the topic's subject unless it names another. If it has a value, it adds a record.
type step struct{ subject, schema, value string }

func (f *fixture) play(steps ...step) (records []*kafkaproto.Record) {
	for _, s := range steps {
		format := client.Avro
		if strings.HasPrefix(s.schema, "syntax") {
			format = client.Protobuf
		} else if strings.Contains(s.schema, `"properties"`) {
			format = client.JSON
		}
		id := f.registerAs(cmp.Or(s.subject, "orders-value"), format, s.schema)
		if s.value != "" {
			records = append(records, f.encode(id, s.value))
			f.add(records[len(records)-1])
		}
	}
	return records
}

func closed(properties string) string {
	return `{"type":"object","additionalProperties":false,"properties":{` + properties + `}}`
}

const (
	avroInt, avroLong, avroString = `"int"`, `"long"`, `"string"`
	jsonInt                       = `{"type":"integer"}`
)

var columnCases = map[string]struct {
	steps     []step
	typ, rows string
}{
	"a sibling for each type, which is promoted like any column": {
		[]step{
			{"", record("R", "a", avroString), `{"a":"x"}`}, {"", record("R", "a", avroInt), `{"a":1}`}, {"", record("R", "a", avroLong), `{"a":2}`},
			{"", record("R", "a", array(avroInt)), `{"a":[3]}`}, {"", record("R", "a", array(avroString)), `{"a":["y"]}`},
			{"", record("R", "a", `["int","string"]`), `{"a":{"int":4}}`},
		},
		"a string, a__int long, a__list_int list<int>, a__list_string list<string>, a__struct struct<int int, string string>",
		`{"a":"x"} {"a__int":1} {"a__int":2} {"a__list_int":[3]} {"a__list_string":["y"]} {"a__struct":{"int":4}}`,
	},
	"a nested sibling": {
		[]step{{"", record("R", "s", array(record("S", "a", avroInt))), `{"s":[{"a":1}]}`}, {"", record("R", "s", array(record("S", "a", avroString))), `{"s":[{"a":"x"}]}`}},
		"s list<struct<a int, a__string string>>", `{"s":[{"a":1}]} {"s":[{"a__string":"x"}]}`,
	},
	"decimals beyond 38 digits keep their scales": {
		[]step{{"", record("R", "a", decimal(40, 2)), `{"a":1.25}`}, {"", record("R", "a", decimal(76, 4)), `{"a":-0.0125}`}},
		"a string", `{"a":"1.25"} {"a":"-0.0125"}`,
	},
	"JSON text stays apart from strings": {
		[]step{
			{"", closed(`"s":{"type":"string"},"l":{"type":"array"}`), `{"s":"1","l":["1"]}`},
			{"", closed(`"s":{"type":["string","integer"]},"l":` + array(`{"type":"string"}`)), `{"s":1,"l":["1"]}`},
		},
		"s string, l list<string>, s__json string, l__list_string list<string>", `{"l":["\"1\""],"s":"1"} {"l__list_string":["1"],"s__json":"1"}`,
	},
	"a field with a sibling's name": {
		[]step{{"", record("R", "a", avroInt), `{"a":1}`}, {"", record("R", "a", avroString), `{"a":"x"}`}, {"", record("R", "a__string", avroString), `{"a__string":"y"}`}},
		"a int, a__string string, a__string__string string", `{"a":1} {"a__string":"x"} {"a__string__string":"y"}`,
	},
	"a change of case": {
		[]step{{"", record("R", "id", avroInt), `{"id":1}`}, {"", record("R", "ID", avroInt), `{"ID":2}`}, {"", record("R", "Id", avroInt), `{"Id":3}`}},
		"id int, ID__int int, Id__int_2 int", `{"id":1} {"ID__int":2} {"Id__int_2":3}`,
	},
	"names that break Iceberg's libraries": {
		[]step{{
			"", closed(`"":` + jsonInt + `,"a.b":` + jsonInt + `,"a":` + closed(`"b":`+jsonInt) + `,"l.element":` + jsonInt + `,"l":` + array(closed(`"Element":`+jsonInt))),
			`{"":1,"a.b":2,"a":{"b":3},"l.element":4,"l":[{"Element":5}]}`,
		}},
		"__long long, a.b long, a struct<b__long long>, l.element long, l__list_struct list<struct<Element__long long>>",
		`{"__long":1,"a":{"b__long":3},"a.b":2,"l.element":4,"l__list_struct":[{"Element__long":5}]}`,
	},
	"reserved names": {
		[]step{
			{"", record("R", "_kafka", record("K", "offset", avroInt), "_Key", avroInt, "_value", avroInt, "_deleted", avroInt, "_kafka_day", avroInt, "offset", avroInt),
				`{"_kafka":{"offset":1},"_Key":2,"_value":3,"_deleted":4,"_kafka_day":5,"offset":6}`},
			{"", avroInt, "7"},
		},
		"__kafka__struct struct<offset int>, _Key__int int, _value__int int, _deleted__int int, __kafka_day__int int, offset int, _value int",
		`{"_Key__int":2,"__kafka__struct":{"offset":1},"__kafka_day__int":5,"_deleted__int":4,"_value__int":3,"offset":6} {"_value":7}`,
	},
	"values that are not records": {
		[]step{{"", avroString, `"x"`}, {"", `["null",` + record("R", "a", avroInt) + "]", "null"}, {"", array(avroInt), "[1]"}, {"", record("R"), "{}"}},
		"_value string, a int, _value__list_int list<int>", `{"_value":"x"} {} {"_value__list_int":[1]} {}`,
	},
	"a rename takes the siblings along": {
		[]step{{"", record("R", "a", avroInt), `{"a":1}`}, {"", record("R", "a", avroString), `{"a":"x"}`}, {"", record("R", "b", `"string","aliases":["a"]`), `{"b":"y"}`}},
		"b int, b__string string", `{"b":1} {"b__string":"x"} {"b__string":"y"}`,
	},
	"a rename through a version without records, and back": {
		[]step{{"", message("int32 a = 1;"), `{"a":1}`}, {"", message("int32 b = 1;"), ""}, {"", message("int32 c = 1;"), `{"c":2}`}, {"", message("int64 a = 1;"), `{"a":3}`}},
		"a long", `{"a":1} {"a":2} {"a":3}`,
	},
	"a number is reused after a version without records": {
		[]step{{"", message("string ssn = 2;"), `{"ssn":"x"}`}, {"", message(""), ""}, {"", message("string nickname = 2;"), `{"nickname":"y"}`}},
		"ssn string, nickname string", `{"ssn":"x"} {"nickname":"y"}`,
	},
	"a number is reused after a drop that restored an earlier version": {
		[]step{{"", message("int32 id = 1;"), ""}, {"", message("int32 id = 1; string ssn = 2;"), `{"ssn":"x"}`}, {"", message("int32 id = 1; string nickname = 2;"), `{"nickname":"y"}`}},
		"id int, ssn string, nickname string", `{"id":0,"ssn":"x"} {"id":0,"nickname":"y"}`,
	},
	"a former name is reused": {
		[]step{{"", record("R", "a", avroInt), `{"a":1}`}, {"", record("R", "b", `"int","aliases":["a"]`), `{"b":2}`}, {"", record("R"), ""}, {"", record("R", "a", avroLong), `{"a":3}`}},
		"b int, a long", `{"b":1} {"b":2} {"a":3}`,
	},
	"a column with a dropped field's values is not renamed": {
		[]step{{"", record("R", "a", avroInt), `{"a":1}`}, {"", record("R"), ""}, {"", record("R", "a", avroLong), `{"a":2}`}, {"", record("R", "b", `"long","aliases":["a"]`), `{"b":3}`}},
		"a long, b long", `{"a":1} {"a":2} {"b":3}`,
	},
	"a column with another event type's values is not renamed": {
		[]step{
			{"A", record("A", "x", avroInt, "y", avroInt), `{"x":1,"y":2}`}, {"B", record("B", "x", avroInt), `{"x":3}`},
			{"A", record("A", "x2", `"int","aliases":["x"]`, "y2", `"int","aliases":["y"]`), `{"x2":4,"y2":5}`},
		},
		"x int, y2 int, x2 int", `{"x":1,"y2":2} {"x":3} {"x2":4,"y2":5}`,
	},
	"a column with a stray record's values is not renamed": {
		[]step{
			{"before", record("S", "a", avroInt), `{"a":1}`}, {"", record("R", "a", avroInt, "b", avroInt), `{"a":2,"b":3}`},
			{"after", record("T", "b", avroInt), `{"b":4}`}, {"", record("R", "c", `"int","aliases":["a"]`, "d", `"int","aliases":["b"]`), `{"c":5,"d":6}`},
		},
		"a int, b int, c int, d int", `{"a":1} {"a":2,"b":3} {"b":4} {"c":5,"d":6}`,
	},
	"a stray record yields its names": {
		[]step{{"other", record("S", "a", avroString, "B", avroInt, "c", avroInt), `{"a":"x","B":1,"c":2}`}, {"", record("R", "a", avroInt, "b", avroInt, "c", avroInt), `{"a":3,"b":4,"c":5}`}},
		"a__string string, B__int int, c int, a int, b int", `{"B__int":1,"a__string":"x","c":2} {"a":3,"b":4,"c":5}`,
	},
	"a stray record neither promotes nor renames": {
		[]step{{"", record("R", "a", avroInt, "b", avroInt), `{"a":1,"b":2}`}, {"other", record("R", "a", avroLong, "c", `"int","aliases":["b"]`), `{"a":3,"c":4}`}},
		"a int, b int, a__long long, c int", `{"a":1,"b":2} {"a__long":3,"c":4}`,
	},
}

func TestColumnsOfFields(t *testing.T) {
	for name, c := range columnCases {
		t.Run(name, func(t *testing.T) {
			f := newFlatFixture(t)
			records := f.play(c.steps...)
			f.expectTable(c.typ, c.rows)
			f.evolutions = 0
			f.add(records...)
			expect(t, f.evolutions, 0)
		})
	}
}

func TestStrayFirstRecordYieldsTheValueColumn(t *testing.T) {
	f := newFixture(t, true)
	f.play(step{"other", avroString, `"test"`}, step{"", record("R", "id", avroLong), `{"id":1}`}, step{"other", avroInt, "2"})
	f.expectTable("value__string string, value struct<id long>, value__int int", `{"value__string":"test"} {"value":{"id":1}} {"value__int":2}`)
}

func TestJSONTextOfEarlierReleaseKeepsItsColumn(t *testing.T) {
	f := newFixture(t, true)
	records := f.play(step{"", closed(`"a":{},"l":{"type":"array"}`), `{"a":1,"l":[2]}`})
	f.Layout.Mapping = "" // as release 0.4.0 left it
	f.add(records...)
	f.expectTable("value struct<a string, l list<string>>", `{"value":{"a":"1","l":["2"]}} {"value":{"a":"1","l":["2"]}}`)
}

func TestPermanentlyDeletedVersionPreventsARename(t *testing.T) {
	f := newFlatFixture(t)
	f.play(step{"", message("string ssn = 2;"), `{"ssn":"x"}`}, step{"", message(""), ""})
	f.subjects["orders-value"][1] = 0
	f.play(step{"", message("string nickname = 2;"), `{"nickname":"y"}`})
	f.expectTable("ssn string, nickname string", `{"ssn":"x"} {"nickname":"y"}`)
}

func TestRegistryThatServesOnlySchemas(t *testing.T) {
	f := newFlatFixture(t)
	status := http.StatusServiceUnavailable
	f.Registry = client.InProcess(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, "/versions") {
			w.WriteHeader(status)
		} else {
			f.ServeHTTP(w, r)
		}
	}))
	first := f.encode(f.register(client.Avro, record("R", "a", avroInt)), `{"a":1}`)
	expect(t, client.Status(f.open().Add(0, first)), status)
	status = http.StatusForbidden
	f.add(first)
	records := f.play(step{"", record("R", "b", `"int","aliases":["a"]`), `{"b":2}`})
	status = http.StatusServiceUnavailable // a known schema needs no more than itself
	f.add(records...)
	f.expectTable("b int", `{"b":1} {"b":2} {"b":2}`)
}

// The mapping is as release 0.4.0 wrote it.
func TestTableOfEarlierReleaseContinues(t *testing.T) {
	f := newFixture(t, true)
	records := f.play(step{"", message("int32 a = 1;"), `{"a":1}`}, step{"", message("int32 b = 1;"), `{"b":2}`})
	const legacy = `{"10":{"names":["a"],"tags":["M#1"],"named_by":2}}`
	f.Layout.Mapping = legacy
	f.add(records...)
	expect(t, f.Layout.Mapping, legacy)
	f.expectTable("value struct<b int>", `{"value":{"b":1}} {"value":{"b":2}} {"value":{"b":1}} {"value":{"b":2}}`)
}
