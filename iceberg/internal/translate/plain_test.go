package translate

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/iceberg/internal/translate/decode"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/schema/client"
	"github.com/streambus/streambus/internal/schema/formats"
	"github.com/streambus/streambus/kafkaproto"
)

func newFixtureOf(t testing.TB, mode config.IcebergMode) *fixture {
	f := newFixture(t, false)
	f.Layout = NewLayout(mode)
	f.Layout.Transform = spec.Unpartitioned
	f.Layout.MaxInferredColumns = 100
	return f
}

func (f *fixture) addPlain(values ...string) {
	var records []*kafkaproto.Record
	for _, value := range values {
		records = append(records, &kafkaproto.Record{Value: []byte(value)})
	}
	f.add(records...)
}

// expectFields compares the rows without their metadata and null columns.
func (f *fixture) expectFields(want ...string) {
	f.t.Helper()
	var got []string
	for _, row := range f.read(f.Layout.Schema, f.rows) {
		delete(row, spec.MetadataColumn)
		got = append(got, toJSON(row))
	}
	expect(f.t, strings.Join(got, "\n"), strings.Join(want, "\n"))
}

// fieldTypes describes the columns after the metadata.
func (f *fixture) fieldTypes() string {
	return describe(spec.Type{Kind: spec.Struct, Fields: f.Layout.Schema.Fields[1:]})
}

func TestInferredColumns(t *testing.T) {
	f := newFixtureOf(t, config.IcebergJSON)
	f.addPlain(
		`{"id":1,"price":2.5,"ok":true,"geo":{"a": [1, " "]},"none":null}`,
		`{"id":"x\n","price":3,"geo":"{}","ID":2}`,
		`{"id":1.5,"price":9007199254740993,"ok":[],"id__string":false}`,
		`{"id":18446744073709551616,"price":123456789012345678.91,"geo":"\ud83d","\ud83d":1,"ok":false,"ok":true}`,
		`{"price":0.10000000000000001,"_kafka":1,"_kafka.offset":2,"":3,"_additional_properties":4}`,
		`{"price":1e-400}`, `{}`, `[1, 2]`, `null`,
	)
	f.add(&kafkaproto.Record{})
	expect(t, f.fieldTypes(), "struct<_additional_properties string, id long, price double, ok boolean, geo string, id__string string, geo__string string, "+
		"ID__long long, id__double double, price__long long, ok__json string, id__string__boolean boolean, __kafka__long long, _kafka.offset__long long, "+
		"__long long, _additional_properties__long long>")
	f.expectFields(
		`{"geo":"{\"a\":[1,\" \"]}","id":1,"ok":true,"price":2.5}`,
		`{"ID__long":2,"geo__string":"{}","id__string":"x\n","price":3}`,
		`{"id__double":1.5,"id__string__boolean":false,"ok__json":"[]","price__long":9007199254740993}`,
		`{"_additional_properties":`+toJSON(`{"id":18446744073709551616,"price":123456789012345678.91,"geo":"\ud83d","\ud83d":1,"ok":true}`)+`,"ok":false}`,
		`{"__kafka__long":1,"__long":3,"_additional_properties__long":4,"_kafka.offset__long":2,"price":0.1}`,
		`{"_additional_properties":"{\"price\":1e-400}"}`, `{}`, `{"_additional_properties":"[1,2]"}`, `{"_additional_properties":"null"}`, `{}`,
	)
	f.expectReasons()
}

func TestInferenceHasLimits(t *testing.T) {
	f := newFixtureOf(t, config.IcebergJSON)
	f.Layout.MaxInferredColumns = 2
	long := strings.Repeat("n", maxInferredNameBytes+1)
	f.addPlain(`{"`+long+`":0,"a":1,"a":2,"a":3,"b":4,"c":5}`, `{"a":"x","c":6}`)
	f.Layout.MaxInferredColumns = 3
	f.addPlain(`{"c":7,"d":8}`)
	f.Layout.MaxInferredColumns = 0
	f.addPlain(`{"c":9}`)
	f.expectFields(`{"_additional_properties":"{\"`+long+`\":0,\"a\":2,\"a\":3,\"c\":5}","a":1,"b":4}`,
		`{"_additional_properties":"{\"a\":\"x\",\"c\":6}"}`, `{"_additional_properties":"{\"d\":8}","c":7}`, `{"c":9}`)

	for _, nameFormat := range []string{"%d", "%0255d", strings.Repeat(`\u0001`, 40) + "%d"} {
		f = newFixtureOf(t, config.IcebergJSON)
		f.Layout.MaxInferredColumns = 1000
		var members []string
		for i := range 5000 {
			members = append(members, fmt.Sprintf(`"`+nameFormat+`":%d`, i, i))
		}
		f.addPlain("{" + strings.Join(members, ",") + "}")
		expect(t, checkSize(f.Layout.Schema), nil)
		expect(t, len(f.Layout.Mapping) < maxMappingBytes && len(f.Layout.Schema.Fields) <= 1002, true)
		expect(t, len(f.restore()[0]), len(members))
	}

	f = newFixtureOf(t, config.IcebergJSON)
	nested := func(depth int) string { return `{"a":` + strings.Repeat("[", depth) + strings.Repeat("]", depth) + "}" }
	f.addPlain(nested(9999), nested(1e6), "", `{"a":NaN}`, "{}{}", "\"\xff\"", "\x00\x00\x00\x00\x01{}")
	f.expectReasons("exceeded max depth", "invalid JSON", "invalid JSON", "invalid JSON", "invalid UTF-8", "needs iceberg.mode=columns")
	expect(t, f.fieldTypes(), "struct<_additional_properties string, a string>")
}

func parseExactly(text string) (v any) {
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	if err := decoder.Decode(&v); err != nil {
		panic(err)
	}
	return v
}

// canonical makes equal numbers look equal at the top level of an object, and omits its nulls.
func canonical(object map[string]any) string {
	result := map[string]any{}
	for name, v := range object {
		if n, ok := v.(json.Number); ok {
			exact, _ := new(big.Rat).SetString(string(n))
			v = struct{ Number string }{exact.String()}
		}
		if v != nil {
			result[name] = v
		}
	}
	return toJSON(result)
}

// restore rebuilds the records' objects from a table of plain JSON.
func (f *fixture) restore() (objects []map[string]any) {
	fields, _, err := inferredColumns(f.Layout)
	expect(f.t, err, nil)
	for _, row := range f.read(f.Layout.Schema, f.rows) {
		object := map[string]any{}
		if rest, ok := row[restColumn].(string); ok {
			object = parseExactly(rest).(map[string]any)
		}
		for _, column := range f.Layout.Schema.Fields {
			field, inferred := fields[column.ID]
			if v := row[column.Name]; inferred && v != nil {
				expect(f.t, object[field.Name], nil)
				if field.Type != decode.InferredJSON {
					v = toJSON(v)
				}
				object[field.Name] = parseExactly(v.(string))
			}
		}
		objects = append(objects, object)
	}
	return objects
}

func TestInferenceLosesNoValue(t *testing.T) {
	names := []string{"a", "A", "a__long", "a__json", "a.b", "", "\x00", "é", "_kafka", "_pos", restColumn}
	values := []string{
		"null", "true", "0", "-7", "9007199254740993", "9223372036854775808", "1.5", "1e2", "0.30000000000000004", "5e-324", "3e-324", "1e400",
		"123456789012345.67", "1234567890123456.78", `""`, `"7"`, `"[]"`, `"\u00e9\""`, "[]", `{"a":[1.10,null]}`,
	}
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		f := newFixtureOf(t, config.IcebergJSON)
		f.Layout.MaxInferredColumns = random.IntN(40)
		var records []string
		for range 30 {
			var members []string
			for _, i := range random.Perm(len(names))[:random.IntN(len(names))] {
				members = append(members, toJSON(names[i])+": "+values[random.IntN(len(values))])
			}
			records = append(records, "{"+strings.Join(members, ", ")+"}")
		}
		survey := f.open().NewSurvey()
		for _, text := range records {
			if err := survey.Add(0, &kafkaproto.Record{Value: []byte(text)}); err != nil {
				expect(t, err, ErrFull)
			}
		}
		surveyed := must(Evolve(f.Layout, survey.Change()))
		f.addPlain(records...)
		expect(t, toJSON(surveyed.Schema), toJSON(f.Layout.Schema))
		restored := f.restore()
		expect(t, len(restored), len(records))
		for i, object := range restored {
			expect(t, canonical(object), canonical(parseExactly(records[i]).(map[string]any)))
		}
		columns := map[string]bool{}
		for _, column := range f.Layout.Schema.Fields {
			columns[strings.ToLower(column.Name)] = true
		}
		expect(t, len(columns), len(f.Layout.Schema.Fields))
	}
}

func TestInferredColumnsSurviveOtherEngines(t *testing.T) {
	f := newFixtureOf(t, config.IcebergJSON)
	f.addPlain(`{"a":1,"b":2}`)
	f.Layout.Schema.Fields[2].Name = "renamed"
	f.Layout.LastColumnID++
	f.Layout.Schema.Fields[3].ID = f.Layout.LastColumnID // dropped, and added for another purpose
	f.addPlain(`{"a":3,"b":4,"renamed":5}`)
	f.expectFields(`{"renamed":1}`, `{"b__long":4,"renamed":3,"renamed__long":5}`)
}

// encodings returns the text in UTF-8, and in both byte orders of UTF-16 and UTF-32.
func encodings(text string) []string {
	all := []string{text}
	for _, order := range []binary.AppendByteOrder{binary.BigEndian, binary.LittleEndian} {
		var narrow, wide []byte
		for _, unit := range utf16.Encode([]rune(text)) {
			narrow = order.AppendUint16(narrow, unit)
		}
		for _, r := range text {
			wide = order.AppendUint32(wide, uint32(r))
		}
		all = append(all, string(narrow), string(wide))
	}
	return all
}

func TestEncodingsGiveTheSameRow(t *testing.T) {
	const compact, spaced = `{"😀":"é","o":{"a":[1]}}`, "\r\n {\t\"😀\" : \"é\",\n\"o\": { \"a\": [ 1 ] } }\n"
	variants := slices.Concat(encodings(compact), encodings(spaced), encodings("\uFEFF"+compact), encodings("\uFEFF"+spaced))
	want := slices.Repeat([]string{`{"o":"{\"a\":[1]}","😀":"é"}`}, len(variants))
	f := newFixtureOf(t, config.IcebergJSON)
	f.addPlain(variants...)
	f.expectFields(want...)

	f = newSubjectFixture(t)
	f.register(client.JSON, `{"properties":{"😀":{"type":"string"},"o":{}}}`)
	f.addPlain(variants...)
	f.expectFields(want...)

	f = newFixtureOf(t, config.IcebergText)
	f.addPlain(append(encodings("\uFEFF a😀\n"), " a😀\n", "", "\uFEFF", "\xff\xfe", "caf\xe9", "\xff\xfe\x3d\xd8")...)
	f.add(&kafkaproto.Record{})
	expect(t, f.fieldTypes(), "struct<value string>")
	f.expectFields(append(slices.Repeat([]string{`{"value":" a😀\n"}`}, 6), `{"value":""}`, `{"value":""}`, `{"value":""}`, `{}`)...)
	f.expectReasons("invalid UTF-8", "invalid UTF-16")
}

// newSubjectFixture reads plain JSON with the schema that was registered last.
func newSubjectFixture(t testing.TB) *fixture {
	f := newFixtureOf(t, config.IcebergColumns)
	f.Layout.JSONSubject = "shared"
	f.Registry = client.InProcess(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path != "/subjects/shared/versions/latest" || f.status != 0:
			f.ServeHTTP(w, r)
		case len(f.schemas) == 0:
			http.Error(w, `{"error_code":40401,"message":"Subject not found"}`, http.StatusNotFound)
		default:
			latest := f.schemas[len(f.schemas)-1]
			latest.ID = uint32(len(f.schemas))
			fmt.Fprint(w, toJSON(latest))
		}
	}))
	return f
}

func TestPlainJSONUsesTheLatestSchema(t *testing.T) {
	for format, versions := range map[formats.Type][2]string{
		client.JSON: {
			`{"properties":{"id":{"type":"integer"}},"additionalProperties":false}`,
			`{"properties":{"id":{"type":"integer"},"note":{"type":"string"}},"additionalProperties":false}`,
		},
		client.Avro:     {record("R", "id", `"long"`), record("R", "id", `"long"`, "note", `["null","string"],"default":null`)},
		client.Protobuf: {message("int64 id = 1;"), message("int64 id = 1; optional string note = 2;")},
	} {
		t.Run(string(format), func(t *testing.T) {
			f := newSubjectFixture(t)
			err := f.open().Add(0, &kafkaproto.Record{Value: []byte("{}")})
			expect(t, strings.Contains(fmt.Sprint(err), "waiting for subject shared"), true)

			f.register(client.Avro, `"string"`) // the topic's own subject does not make the other one a stray
			first := f.registerAs("shared", format, versions[0])
			f.addPlain(`{"id":9007199254740993}`, `{"id":2,"note":"early"}`, `{"id":true}`, "text")
			f.registerAs("shared", format, versions[1])
			f.addPlain(`{"id":3,"note":"n"}`, `{"id":4}`)
			f.add(f.encode(first, `{"id":5}`), &kafkaproto.Record{})
			expect(t, f.fieldTypes(), "struct<id long, note string>")
			f.expectFields(`{"id":9007199254740993}`, `{"id":3,"note":"n"}`, `{"id":4}`, `{"id":5}`, `{}`)
			f.expectReasons("note", "schema 2", "invalid JSON")

			f.status = http.StatusServiceUnavailable
			expect(t, client.Status(f.open().Add(0, &kafkaproto.Record{Value: []byte("{}")})), f.status)
		})
	}
}

func TestPlainJSONHasAvroLogicalTypesAsStrings(t *testing.T) {
	f := newSubjectFixture(t)
	f.register(client.Avro, record("R", "prices", array(`["null",`+decimal(20, 2)+`]`), "note", `"string"`,
		"at", `["null",`+record("At", "day", logical("int", "date"), "time", logical("long", "timestamp-millis"))+`]`))
	f.addPlain(
		`{"prices":["12.50",null,123456789012345678.91,"-1"],"note":"12.50","at":{"day":"1970-01-03","time":"1970-01-01T00:00:01.5Z"}}`,
		`{"prices":[],"note":"","at":{"At":{"day":3,"time":"1970-01-01 00:01"}}}`,
		`{"prices":["free"],"note":""}`, `{"prices":[""],"note":""}`, `{"prices":["0.001"],"note":""}`,
	)
	f.expectReasons("not a decimal number", "not a decimal number", "does not match")
	f.expectFields(
		`{"at":{"day":2,"time":1500000},"note":"12.50","prices":[1250,null,12345678901234567891,-100]}`,
		`{"at":{"day":3,"time":60000000},"note":"","prices":[]}`,
	)
}

func TestPlainJSONForAvroLosesNoValue(t *testing.T) {
	f := newSubjectFixture(t)
	price := `["null",` + decimal(9, 2) + `]`
	f.register(client.Avro, record("R", "price", price+`,"aliases":["cost"]`, "tags", `["null",{"type":"map","values":"string"}]`,
		"either", `["null",`+decimal(9, 2)+`,"string"]`, "in", `["null",`+record("shop.In", "price", price)+`]`))
	f.addPlain(
		`{"price":1,"price":2}`, `{"price":1,"cost":2}`, `{"tags":{"a":"x","\u0061":"y"}}`, `{"tags":{"a":"\ud83d"}}`, `{"either":"n/a"}`,
		`{"cost":"1.5"}`, `{"price":{"bytes.decimal":"1.5"}}`, `{"in":{"In":{"price":"1.5"}}}`, `{"either":"1.5"}`, `{"either":{"string":"n/a"}}`,
	)
	f.expectReasons("duplicate", "duplicate", "duplicate", "surrogate", "not a decimal number")
	f.expectFields(`{"price":150}`, `{"price":150}`, `{"in":{"price":150}}`, `{"either":{"bytes":150}}`, `{"either":{"string":"n/a"}}`)
}

// FuzzPlainJSON checks that any value ends in exactly one readable row, after at most one schema change.
func FuzzPlainJSON(fuzz *testing.F) {
	fuzz.Add(`{"a":1,"a":"x","A":null}`, "\xff\xfe{\x00}\x00")
	fuzz.Add(`{"a":null,"a":1}`, `{"a":1.5,"a":1,"b":1,"b":1,"b":1,"b":1,"c":1}`)
	fuzz.Fuzz(func(t *testing.T, first, second string) {
		f := newFixtureOf(t, config.IcebergJSON)
		f.Layout.MaxInferredColumns = 4
		f.addPlain(first, second, first)
		expect(t, len(f.read(f.Layout.Schema, f.rows))+len(f.read(DeadLetterSchema(), f.deadLetters)), 3)
	})
}

func TestDeniedJSONSubjectStopsTranslation(t *testing.T) {
	f := newSubjectFixture(t)
	f.register(client.JSON, `{"properties":{"id":{"type":"integer"}}}`)
	allowed := false
	f.MayUseSchema = func(_, _, _ string) bool { return allowed }
	r := &kafkaproto.Record{Value: []byte(`{"id":1}`)}
	expect(t, errors.Is(f.open().Add(0, r), ErrSchemaDenied), true)
	allowed = true
	f.add(r)
	f.expectReasons()
	expect(t, len(f.rows), 1)
}
