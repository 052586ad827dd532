package formats

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/streambus/streambus/internal/schema/formats/limit"
)

// parse takes references as pairs of name and text.
func parse(typ Type, text string, o Options, references ...string) (*Schema, error) {
	src := Source{Type: typ, Text: text}
	for i := 0; i < len(references); i += 2 {
		src.References = append(src.References, Reference{references[i], "s", int32(i + 1)})
	}
	return Parse(context.Background(), src, func(r Reference) (Source, error) { return Source{Type: typ, Text: references[r.Version]}, nil }, o)
}

func mustParse(t *testing.T, typ Type, text string, references ...string) *Schema {
	t.Helper()
	s, err := parse(typ, text, Options{}, references...)
	if err != nil {
		t.Fatalf("%.3000s: %v", text, err)
	}
	return s
}

func repeat(n int, part func(int) string) string {
	var b strings.Builder
	for i := range n {
		b.WriteString(part(i))
	}
	return b.String()
}

func equal(t *testing.T, what, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("%s:\n got %s\nwant %s", what, got, want)
	}
}

// checkStable parses each printed form again.
func checkStable(t *testing.T, s *Schema, references ...string) {
	t.Helper()
	equal(t, "canonical again", mustParse(t, s.Type(), s.Canonical(), references...).Canonical(), s.Canonical())
	serialized := mustParse(t, s.Type(), s.Serialized(), references...)
	if s.IndexesDependOnForm() { // a descriptor has explicit map entries
		checkSameFile(t, serialized, s, references...)
	} else {
		equal(t, "serialized again", serialized.Canonical(), s.Canonical())
	}
	equal(t, "normalized again", mustParse(t, s.Type(), s.Normalized(), references...).Canonical(), s.Normalized())
	stored, err := parse(s.Type(), s.Canonical(), Options{Stored: true}, references...)
	if err != nil {
		t.Fatal(err)
	}
	equal(t, "stored", stored.Canonical(), s.Canonical())
}

func TestCanonicalAndNormalizedText(t *testing.T) {
	for _, c := range []struct {
		typ                               Type
		text, name, canonical, normalized string
	}{
		{Avro, `/* licence */ {"z":1.50, "a":"//", "size":1, "name":"n.F", "type":"fixed"} // end`, "n.F",
			`{"type":"fixed","name":"F","namespace":"n","size":1,"z":1.5,"a":"//"}`, `{"type":"fixed","name":"F","namespace":"n","size":1,"a":"//","z":1.5}`},
		{JSON, `{"title": "\u003cT", "items": {"minimum": 1.50, "maximum": 2}}`, "<T",
			`{"title":"<T","items":{"minimum":1.50,"maximum":2}}`, `{"items":{"maximum":2,"minimum":1.50},"title":"<T"}`},
		{Protobuf, `syntax='proto3'; package p; /* c */ message M{M b_c=2 [json_name="bC"]; optional int32 a=1;}`, "p.M",
			"syntax = \"proto3\";\npackage p;\n\nmessage M {\n  .p.M b_c = 2;\n  optional int32 a = 1;\n}\n",
			"syntax = \"proto3\";\npackage p;\n\nmessage M {\n  optional int32 a = 1;\n  .p.M b_c = 2;\n}\n"},
	} {
		s := mustParse(t, c.typ, "\uFEFF"+c.text+"\r\n")
		equal(t, "name", s.Name(), c.name)
		equal(t, "canonical", s.Canonical(), c.canonical)
		equal(t, "normalized", s.Normalized(), c.normalized)
		checkStable(t, s)
	}
	for _, pair := range avroPairs(300) {
		text, _, _ := strings.Cut(pair, "\t")
		checkStable(t, mustParse(t, Avro, text))
	}
}

func TestProtobufPrintingKeepsTheDescriptor(t *testing.T) {
	for _, text := range []string{
		`syntax="proto3"; package a.b; import "google/type/money.proto"; import public "confluent/meta.proto"; import "confluent/types/decimal.proto";
		option java_package="x\n\"é";
		message M { message A{} map<string,A> z=9; message B{} map<int32,E> y=8; message C{} reserved 20 to max, 11; reserved "q";
			optional google.type.Money m=1 [json_name="M"]; oneof o { string s=5; bytes t=2; }
			confluent.type.Decimal d=3 [(confluent.field_meta)={tags:["a","b"] params:[{key:"scale" value:"2"},{key:"precision" value:"4"}]}]; }
		enum E { option allow_alias=true; X=0; Y=0 [deprecated=true]; Z=-1; reserved 5 to max; }
		service S { rpc A(stream M) returns (M); rpc B(M) returns (stream M) { option deprecated=true; } }`,
		`package io.confluent; import "confluent/meta.proto"; import "google/protobuf/descriptor.proto";
		extend google.protobuf.MessageOptions { repeated double d=5000; }
		message M { option (d)=-inf; option (d)=1e30; option (.confluent.message_meta).doc="x"; extensions 100 to 200; map<string,A> t=7; message A{}
			repeated group G=1 { required bytes b=1 [default="\xff\0"]; } oneof o { group H=2 {} } enum E{X=1;Y=2;}
			optional float f=3 [default=0.1]; optional E e=4 [default=Y]; optional double n=5 [default=nan]; optional string s=6 [default=""]; }
		extend M { optional group X=100 {} } message Last{}`,
		`package a.b; import "google/protobuf/descriptor.proto"; import "google/protobuf/any.proto";
		message R { optional double d=1; repeated R r=2; optional bytes b=3; optional google.protobuf.Any any=4; map<string,int64> m=5; message N{}
			optional E e=6; extensions 9; } enum E{X=0;Y=-1;} extend R { optional string x=9; } extend google.protobuf.FieldOptions { optional R rule=5000; }
		message M { map<int32,R> m=1 [json_name="n", deprecated=true,
			(rule)={d:-inf r:[{e:Y},{[a.b.x]:"é\"\n"}] b:"\xff" m:{key:"k" value:-1} any:{[type.googleapis.com/a.b.R]:{d:1}}}]; message N{} }`,
		`edition="2023"; option features.enum_type=CLOSED;
		message M { reserved x; int32 a=1 [features.field_presence=LEGACY_REQUIRED]; M m=2 [features.message_encoding=DELIMITED]; repeated int32 r=3;
			map<string,M> s=4 [features.utf8_validation=NONE]; message N{} }`,
	} {
		s := mustParse(t, Protobuf, text)
		equal(t, s.Canonical(), mustParse(t, Protobuf, s.Canonical()).Serialized(), s.Serialized())
		checkStable(t, s)
	}
}

func TestProtobufAcceptsDescriptorsFromProtoc(t *testing.T) {
	var set descriptorpb.FileDescriptorSet
	data, err := os.ReadFile("protobuf/google_type.binpb")
	if err := errors.Join(err, proto.Unmarshal(data, &set)); err != nil {
		t.Fatal(err)
	}
	files := append(set.File, protodesc.ToFileDescriptorProto(structpb.File_google_protobuf_struct_proto))
	for _, want := range files {
		path := want.GetName()
		mustParse(t, Protobuf, `syntax="proto3"; import "`+path+`"; message M {}`)
		got := &descriptorpb.FileDescriptorProto{}
		data, _ := proto.Marshal(want)
		data, _ = base64.StdEncoding.DecodeString(mustParse(t, Protobuf, base64.StdEncoding.EncodeToString(data)).Serialized())
		want.Name = new("default")
		if err := proto.Unmarshal(data, got); err != nil || !proto.Equal(got, want) {
			t.Errorf("%s: %v\n got %v\nwant %v", path, err, got, want)
		}
	}
	if len(files) < 18 {
		t.Errorf("only %d files", len(files))
	}
}

func TestProtobufExplicitMapEntryEqualsMapField(t *testing.T) {
	const head = `syntax="proto3"; import "confluent/meta.proto"; message M { optional int32 i=2 [(confluent.field_meta)={doc:"d"}]; `
	explicit := mustParse(t, Protobuf, head+`repeated .M.TagsEntry tags=1; message TagsEntry { option map_entry=true; string key=1; M value=2; } }`)
	equal(t, "canonical", explicit.Canonical(), mustParse(t, Protobuf, head+`map<string,M> tags=1; }`).Canonical())
}

func TestReferencesTakePartInValuesAndChecks(t *testing.T) {
	for _, c := range []struct {
		typ                              Type
		text, name, reference, wire, bad string
	}{
		{Avro, `{"type":"record","name":"n.R","fields":[{"name":"a","type":"A"}]}`, "n.A",
			`{"type":"record","name":"n.A","fields":[{"name":"s","type":"string"}]}`, "\x02x", "int"},
		{Protobuf, `import "dir/a.proto"; message R{optional A a=1;}`, "dir/a.proto", `message A{optional string s=1;}`, "\x00\x0a\x03\x0a\x01x", "int32"},
		{JSON, `{"$id":"https://example.invalid/x/r.json","properties":{"a":{"$ref":"../a.json"}},"additionalProperties":false}`, "../a.json",
			`{"properties":{"s":{"type":"string"}}}`, `{"a":{"s":"x"}}`, "integer"},
	} {
		s := mustParse(t, c.typ, c.text, c.name, c.reference)
		checkStable(t, s, c.name, c.reference)
		wire, encodeErr := s.Encode([]byte(`{"a": {"s": "x"}}`), "")
		text, decodeErr := s.Decode([]byte(c.wire))
		if string(wire) != c.wire || string(text) != `{"a":{"s":"x"}}` {
			t.Errorf("%s: encoded %q, %v; decoded %s, %v", c.typ, wire, encodeErr, text, decodeErr)
		}
		for _, value := range []string{`{"a":{"s":1}}`, `{"a":{"s":"x"},"typo":1}`, `{"a":{"s":"x"}} 1`, "{\"a\":{\"s\":\"\xff\"}}", ``} {
			if _, err := s.Encode([]byte(value), ""); err == nil {
				t.Errorf("%s encoded %q", c.typ, value)
			}
		}
		if _, err := s.Decode([]byte(c.wire + "\x01")); err == nil {
			t.Errorf("%s ignored trailing bytes", c.typ)
		}
		changed := mustParse(t, c.typ, c.text, c.name, strings.Replace(c.reference, "string", c.bad, 1))
		if firstRule(t, changed, s, CheckOptions{Level: Backward}) == "" {
			t.Errorf("%s: an incompatible reference passed", c.typ)
		}
	}
}

func TestAvroResolvedEqualsTheInlineSchema(t *testing.T) {
	const fixed = `{"type":"fixed","name":"F","size":1}`
	s := mustParse(t, Avro, `["null","F"]`, "F", fixed, "again", fixed)
	equal(t, "canonical", s.Canonical(), `["null","F"]`)
	equal(t, "resolved", s.Resolved(), `["null",`+fixed+`]`)
	if _, err := parse(Avro, `{"type":"fixed","name":"F","size":2}`, Options{}, "F", fixed); err == nil {
		t.Error("a conflicting definition was accepted")
	}
}

func TestValuesRoundTrip(t *testing.T) {
	for _, c := range []struct {
		typ                        Type
		text, message, value, wire string
	}{
		{Avro, `["null","int","long"]`, "", `{"long":1}`, "\x04\x02"},
		{Avro, `"long"`, "", `9007199254740993`, "\x82\x80\x80\x80\x80\x80\x80\x20"},
		{Avro, `{"type":"long","logicalType":"timestamp-millis"}`, "", `1`, "\x02"},
		{Avro, `{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}`, "", `"A"`, "A"},
		{Protobuf, `package p; message A{} message B{message C{optional int32 i=1;}}`, "B.C", `{"i":1}`, "\x04\x02\x00\x08\x01"},
		{JSON, `{"pattern":"^\\u00e9$"}`, "", `"é"`, `"é"`},
	} {
		s := mustParse(t, c.typ, c.text)
		wire, encodeErr := s.Encode([]byte(c.value), c.message)
		text, decodeErr := s.Decode([]byte(c.wire))
		if string(wire) != c.wire || string(text) != c.value {
			t.Errorf("%s: encoded %q, %v; decoded %s, %v", c.text, wire, encodeErr, text, decodeErr)
		}
	}
}

func TestAvroFloatsAreNonFiniteOnlyOnRequest(t *testing.T) {
	s := mustParse(t, Avro, `["float",{"type":"array","items":"float"},
		{"type":"record","name":"n.R","fields":[{"name":"a","type":"float"},{"name":"b","type":["null","double"]}]}]`)
	for _, form := range []string{`%s`, `{"float":%s}`, `[1,%s]`, `{"a":%s,"b":null}`, `{"n.R":{"a":%s,"b":1e300}}`} {
		for value, valid := range map[string]bool{`1.5`: true, `null`: false, `1e300`: false} {
			if _, err := s.Encode(fmt.Appendf(nil, form, value), ""); (err == nil) != valid {
				t.Errorf("%s in %s: %v", value, form, err)
			}
		}
	}
	if _, err := s.Encode([]byte(`["NaN","-Infinity"]`), ""); err != nil {
		t.Error(err)
	}
}

func TestAvroLogicalTypesConstrainOnlyEncoding(t *testing.T) {
	s := mustParse(t, Avro, `["null",{"type":"long","logicalType":"time-micros"},{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}]`)
	for wire, want := range map[string]string{
		string(binary.AppendVarint([]byte{2}, 1<<62)): `{"long":4611686018427387904}`,
		"\x04\x08ABCD": `{"bytes":"ABCD"}`,
	} {
		if text, err := s.Decode([]byte(wire)); string(text) != want {
			t.Errorf("decoded %s, %v; want %s", text, err, want)
		}
	}
	if _, err := s.Encode([]byte(`{"bytes":"ABCD"}`), ""); err == nil || !strings.Contains(err.Error(), "precision") {
		t.Errorf("a decimal beyond its precision: %v", err)
	}
	for precision, converted := range map[int]bool{1000: true, 1001: false} {
		s := mustParse(t, Avro, fmt.Sprintf(`{"type":"bytes","logicalType":"decimal","precision":%d,"scale":2}`, precision))
		if _, err := s.Encode([]byte(`1.5`), ""); (err == nil) != converted {
			t.Errorf("a number with precision %d: %v", precision, err)
		}
	}
}

func TestJSONValidationFailsWhenItCannotDecide(t *testing.T) {
	doubling := repeat(60, func(i int) string {
		return fmt.Sprintf(`"%d":{"allOf":[{"$ref":"#/definitions/%d"},{"$ref":"#/definitions/%[2]d"}]},`, i, i+1)
	})
	for want, text := range map[string]string{
		"too many steps":    `{"$ref":"#/definitions/0","definitions":{` + doubling + `"60":{}}}`,
		"steps to validate": `{"pattern":"` + strings.Repeat(".{1000}", 100) + `"}`,
		"$dynamicRef":       `{"$schema":"https://json-schema.org/draft/2020-12/schema","$dynamicRef":"#a","$defs":{"a":{"$dynamicAnchor":"a"}}}`,
		"cannot validate":   `{"not":{"pattern":"(?=x)"}}`,
	} {
		if _, err := mustParse(t, JSON, text).Encode([]byte(`"`+strings.Repeat("x", 1000)+`"`), ""); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestInvalidSchemas(t *testing.T) {
	for typ, texts := range map[Type][]string{
		Avro: {``, `{`, `1`, `"Missing"`, `"int" x`, `["int","int"]`, `[["int"]]`, `{"type":"array"}`, `{"type":"record","name":"R"}`,
			`{"type":"fixed","name":"a-b","size":1}`, `{"type":"enum","name":"E","symbols":["A","A"]}`,
			`{"type":"record","name":"R","fields":[{"name":"a","type":"int"},{"name":"a","type":"int"}]}`},
		Protobuf: {`message`, `abcd`, `message M{optional X x=1;}`, `message M{optional M a=1; optional M b=1;}`, `import "default";`},
		JSON:     {`null`, `[]`, `{"type":"text"}`, `{"$ref":"#/missing"}`, `{"pattern":"("}`, "{\"title\":\"\xff\"}"},
		"XML":    {`<a/>`},
	} {
		for _, text := range texts {
			if _, err := parse(typ, text, Options{}); err == nil || errors.Is(err, ErrTooLarge) {
				t.Errorf("%s %q: %v", typ, text, err)
			}
		}
	}
}

func TestStoredSchemasAreParsedLeniently(t *testing.T) {
	for _, c := range [][3]string{
		{"AVRO", `{"type":"record","name":"R","fields":[{"name":"a","type":"int","default":null}]}`, "\x02"},
		{"PROTOBUF", `message M{optional int32 a=1 [unknown=true];}`, "\x00\x08\x01"},
		{"JSON", `{"properties":{"a":{"required":true}}}`, `{"a":1}`},
	} {
		if _, err := parse(Type(c[0]), c[1], Options{}); err == nil {
			t.Errorf("%s was accepted as a new schema", c[1])
		}
		s, err := parse(Type(c[0]), c[1], Options{Stored: true, Limits: Limits{Bytes: 1, Depth: 1}})
		if err != nil {
			t.Fatal(err)
		}
		if rule := firstRule(t, s, s, CheckOptions{Level: Backward}); rule != "" {
			t.Errorf("%s compared with itself: %q", c[0], rule)
		}
		if text, err := s.Decode([]byte(c[2])); string(text) != `{"a":1}` {
			t.Errorf("%s: %s, %v", c[0], text, err)
		}
	}
}

func TestReferencesReachNeitherFilesNorNetwork(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { t.Errorf("request for %s", r.URL) }))
	defer server.Close()
	dir := t.TempDir()
	t.Chdir(dir)
	if err := errors.Join(os.WriteFile("a.json", []byte(`{}`), 0o600), os.WriteFile("a.proto", []byte(`message A{}`), 0o600)); err != nil {
		t.Fatal(err)
	}
	for _, base := range []string{"a", filepath.Join(dir, "a"), "file://" + dir + "/a", server.URL + "/a"} {
		for typ, text := range map[Type]string{JSON: `{"$ref":"` + base + `.json"}`, Protobuf: `import "` + base + `.proto";`} {
			if _, err := parse(typ, text, Options{}); err == nil || !strings.Contains(err.Error(), "a reference of the schema") {
				t.Errorf("%s: %v", text, err)
			}
		}
		mustParse(t, JSON, `{"$ref":"`+base+`.json"}`, base+".json", `{"$schema":"`+base+`"}`)
	}
}

func TestLimits(t *testing.T) {
	nested := func(open, inner string) func(int) string {
		return func(n int) string { return strings.Repeat(open, n) + inner + strings.Repeat("}", n) }
	}
	padded := func(format, pad string) func(int) string {
		return func(n int) string { return fmt.Sprintf(format, strings.Repeat(pad, n)) }
	}
	numbered := func(format, item string) func(int) string {
		return func(n int) string {
			return fmt.Sprintf(format, repeat(n, func(i int) string { return fmt.Sprintf(item, i+1) }))
		}
	}
	for i, c := range []struct {
		typ            Type
		text           func(int) string
		within, beyond int
	}{
		{Avro, padded(`"int"%s`, " "), DefaultBytes - 5, DefaultBytes - 4},
		{Avro, nested(`{"type":"array","items":`, `"int"`), 100, 101},
		{Avro, padded(`{"type":"fixed","size":1,"name":"%s"}`, "n"), 1024, 1025},
		{Protobuf, nested(`message M{`, ``), 31, 101},
		{Protobuf, padded(`message %s{}`, "n"), 1000, 1025},
		{JSON, nested(`{"not":`, `true`), 100, 101},
		{JSON, padded(`{"anyOf":[%s{}]}`, "{},"), 500, 10_000},
		{JSON, padded(`{"properties":{"`+strings.Repeat("n", 4000)+`":{"anyOf":[%s{}]}}}`, "{},"), 100, 600},
		{JSON, numbered(`{"anyOf":[%s{}]}`, `{"$id":"%d.json"},`), 1000, 1001},
		{JSON, numbered(`{"$defs":{%s"end":{}}}`, `"%d":{"$ref":"#/$defs/%[1]d"},`), 2000, 2001},
		{JSON, padded(`{"pattern":"%s"}`, "a"), 16 << 10, 16<<10 + 1},
		{JSON, padded(`{"patternProperties":{"%s":{}}}`, ".{1000}"), 400, 600},
		{Protobuf, numbered(`enum E{%s}`, `V%d=%[1]d;`), 500, 10_001},
		{Protobuf, numbered(`message M{%s}`, `extensions %d;`), 100, 101},
		{Avro, numbered(`{"type":"record","name":"R","fields":[{"name":"a","default":[%s"z"],
			"type":{"type":"array","items":{"type":"enum","name":"E","symbols":[%[1]s"z"]}}}]}`, `"s%d",`), 500, 9000},
		{JSON, padded(`{"properties":{"%s":{}}}`, "n"), 4000, 4100},
		{JSON, padded(`{"minimum":1e%s}`, "9"), 3, 30},
	} {
		mustParse(t, c.typ, c.text(c.within))
		if _, err := parse(c.typ, c.text(c.beyond), Options{}); !errors.Is(err, ErrTooLarge) {
			t.Errorf("case %d: %v", i, err)
		}
	}
}

func TestReferenceGraph(t *testing.T) {
	calls := 0
	chain := func(n int32) Source { // every version refers twice to the one before
		if n == 1 {
			return Source{Text: `"int"`}
		}
		return Source{Text: `"int"`, References: []Reference{{"a", "s", n - 1}, {"b", "s", n - 1}}}
	}
	resolve := func(r Reference) (Source, error) {
		calls++
		return chain(r.Version), nil
	}
	if _, err := Parse(t.Context(), chain(DefaultReferences+1), resolve, Options{}); err != nil || calls != DefaultReferences {
		t.Errorf("%d calls, %v", calls, err)
	}
	if _, err := Parse(t.Context(), chain(DefaultReferences+2), resolve, Options{}); !errors.Is(err, ErrTooLarge) {
		t.Errorf("too many: %v", err)
	}
	if _, err := Parse(t.Context(), chain(2), func(Reference) (Source, error) { return chain(2), nil }, Options{}); err == nil {
		t.Error("a cycle was accepted")
	}
	if _, err := Parse(t.Context(), chain(2), func(Reference) (Source, error) { return Source{}, os.ErrPermission }, Options{}); !errors.Is(err, os.ErrPermission) {
		t.Errorf("the resolver's error: %v", err)
	}
}

func TestSmallValuesCannotExpandWithoutBound(t *testing.T) {
	doubling := func(fieldDefault string) string {
		text := `{"type":"record","name":"R0","fields":[]}`
		for i := range 21 {
			text = fmt.Sprintf(`{"type":"record","name":"R%d","fields":[{"name":"a","type":%s%s},{"name":"b","type":"R%d"%[3]s}]}`, i+1, text, fieldDefault, i)
		}
		return text
	}
	if _, err := parse(Avro, doubling(`,"default":{}`), Options{}); !errors.Is(err, ErrTooLarge) {
		t.Errorf("doubling defaults: %v", err)
	}
	if _, err := mustParse(t, Avro, doubling("")).Decode(nil); !errors.Is(err, limit.ErrValue) {
		t.Errorf("doubling empty records: %v", err)
	}
	long := strings.Repeat("n", 1000)
	list := mustParse(t, Avro, `{"type":"array","items":{"type":"record","name":"R","fields":[{"name":"`+long+`","type":"string","default":"`+long+`"}]}}`)
	message := mustParse(t, Protobuf, `syntax="proto3"; message M{repeated M m=1; int32 `+long+`=2;}`)
	for count, want := range map[int]error{100: nil, 70_000: limit.ErrValue} {
		_, defaults := list.Encode([]byte("["+strings.Repeat("{},", count)+"{}]"), "")
		_, avroNames := list.Decode(append(binary.AppendVarint(nil, int64(count)), make([]byte, count+1)...))
		_, protobufNames := message.Decode([]byte("\x00" + strings.Repeat("\x0a\x00", count)))
		if !errors.Is(defaults, want) || !errors.Is(avroNames, want) || !errors.Is(protobufNames, want) {
			t.Errorf("%d elements: %v; %v; %v", count, defaults, avroNames, protobufNames)
		}
	}
}

func TestCREndsALineComment(t *testing.T) {
	equal(t, "Protobuf", mustParse(t, Protobuf, "syntax='proto3';\r// c\rmessage M {}\n").Name(), "M")
	equal(t, "Avro", mustParse(t, Avro, "// c\r"+`{"type":"fixed","name":"F","size":1}`).Name(), "F")
}
