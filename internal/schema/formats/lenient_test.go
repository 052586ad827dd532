package formats

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"
)

func parseLeniently(t *testing.T, typ Type, text string, references ...string) *Schema {
	t.Helper()
	s, err := parse(typ, text, Options{Lenient: true}, references...)
	if err == nil {
		err = s.Prepare()
	}
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return s
}

func TestProtobufBuiltInFilesNeedNoImport(t *testing.T) {
	for path, field := range map[string]string{
		"confluent/meta.proto":            `int32 a=1 [(confluent.field_meta)={params:[{key:"connect.type",value:"int8"}]}];`,
		"confluent/type/decimal.proto":    `confluent.type.Decimal a=1;`,
		"google/protobuf/timestamp.proto": `map<string,google.protobuf.Timestamp> a=1;`,
		"google/type/date.proto":          `.google.type.Date a=1;`,
	} {
		const head = `syntax="proto3"; package io.confluent.shop;` // for protoc, this package hides the package confluent
		s := mustParse(t, Protobuf, head+`message M{`+field+`}`)
		equal(t, path, s.Canonical(), mustParse(t, Protobuf, head+`import "`+path+`"; message M{`+field+`}`).Canonical())
		checkStable(t, s)

		var descriptor descriptorpb.FileDescriptorProto
		data, _ := base64.StdEncoding.DecodeString(s.Serialized())
		if err := proto.Unmarshal(data, &descriptor); err != nil {
			t.Fatal(err)
		}
		descriptor.Dependency = nil
		data, _ = proto.Marshal(&descriptor)
		equal(t, "descriptor without "+path, mustParse(t, Protobuf, base64.StdEncoding.EncodeToString(data)).Canonical(), s.Canonical())
	}
}

func TestProtobufFilesThatProtocRejects(t *testing.T) {
	references := []string{"a.proto", `message A{}`, "again.proto", `message A{}`, "b.proto", `import "a.proto";`}
	for _, c := range []struct{ text, printed, value string }{
		{`import "validate.proto"; message M{int32 a=1 [(v.rules).int32={gt:0 in:[1,-2.5] m<s:'x'> [e.x]:Y}];}`, `[(v.rules).int32 = {gt: 0, in: [1, -2.5], m: {s: "x"}, [e.x]: Y}]`, `{"a":1}`},
		{`option (o)=""; message M{option (p)=-1; int32 a=1 [(confluent.field_meta)={later:1}];}`, `option (o) = "";`, `{"a":1}`},
		{`message M{E a=1; enum E{NONE=0; X=1;} enum F{NONE=0; X=1; a=2;}}`, "    NONE = 0;\n    X = 1;\n    a = 2;", `{"a":"X"}`},
		{`package shop-db.t; /* " */ message M{int32 a=1 [(x)="a-b",(y)=1e-3]; M b=2;}`, ".shop-db.t.M b", `{"a":1}`},
		{`import "b.proto"; message M{int32 a=1; A b=2;}`, ".A b", `{"a":1}`},
		{`message M{int32 a=1; A b=2;}`, ".A b", `{"a":1}`},
		{`import "a.proto"; import "again.proto"; message M{int32 a=1; A b=2;}`, ".A b", `{"a":1}`},
		{`message M{int32 a=1 [(x)={y:1}]; repeated BEntry b=2; message BEntry{option map_entry=true; string key=1; M value=2;}}`, "map<string, .M>", `{"a":1,"b":{}}`},
	} {
		text := `syntax="proto3"; ` + c.text
		if _, err := parse(Protobuf, text, Options{}, references...); err == nil {
			t.Errorf("%s passed the validation", text)
		}
		s := parseLeniently(t, Protobuf, text, references...)
		if !strings.Contains(s.Canonical(), c.printed) {
			t.Errorf("%s lacks %s", s.Canonical(), c.printed)
		}
		equal(t, "canonical again", parseLeniently(t, Protobuf, s.Canonical(), references...).Canonical(), s.Canonical())
		if value, err := s.Decode([]byte{0, 8, 1}); string(value) != c.value {
			t.Errorf("%s: decoded %s, %v", text, value, err)
		}
	}
	unresolved := parseLeniently(t, Protobuf, `import "x.proto"; import public "a.proto"; option (x)=1;`, references...)
	equal(t, "serialized", mustParse(t, Protobuf, unresolved.Serialized(), references...).Canonical(), "syntax = \"proto2\";\n\nimport public \"a.proto\";\n")
}

func TestAmbiguousProtobufMessagesConvertNoValues(t *testing.T) {
	for _, text := range []string{`message M{optional int32 a=1; optional M b=1;}`, `message M{optional E e=1;} enum E{}`} {
		s, err := parse(Protobuf, text, Options{Stored: true})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.Decode([]byte{0, 8, 1}); err == nil || s.Prepare() == nil {
			t.Errorf("%s decoded a value", text)
		}
	}
}

func TestProtobufMessageMayMoveToAnotherPackage(t *testing.T) {
	using := func(pkg, body string) *Schema {
		return mustParse(t, Protobuf, `import "t"; message M{optional `+pkg+`.T t=1;}`, "t", `package `+pkg+`; message T{`+body+`}`)
	}
	const body = `optional int32 i=1; message N{}`
	for moved, want := range map[string]string{body: "", `optional bytes i=1; message N{}`: "FIELD_SCALAR_KIND_CHANGED", ``: "MESSAGE_REMOVED"} {
		equal(t, moved, firstRule(t, using("b.c", moved), using("a", body), CheckOptions{Level: Backward}), want)
	}
}

func TestAvroNamesNeedNotBeValid(t *testing.T) {
	s := parseLeniently(t, Avro, `{"type":"record","name":"a-b.1c","fields":[{"name":"d e","type":{"type":"enum","name":"E$","symbols":["x-y"]}}]}`)
	if value, err := s.Decode([]byte{0}); string(value) != `{"d e":"x-y"}` {
		t.Errorf("decoded %s, %v", value, err)
	}
}

func TestMalformedJSONKeywordsAreTranslatedOrIgnored(t *testing.T) {
	const draft2020 = `"$schema":"https://json-schema.org/draft/2020-12/schema",`
	for malformed, meaning := range map[string]string{
		`"properties":{"a":{"type":"string","required":true},"b":"text"}`:                `"properties":{"a":{"type":"string"}}`,
		`"minimum":1,"exclusiveMinimum":true,"exclusiveMaximum":false`:                   `"exclusiveMinimum":1`,
		`"enum":[1,1.0,2],"description":null,"examples":1`:                               `"enum":[1,2]`,
		`"required":["a","a"],"type":"any","maxLength":"1","anyOf":[]`:                   `"required":["a"]`,
		`"items":[{"$id":"x","type":["null","null"]},{"$id":"x"}]`:                       `"items":[{"type":"null"},{}]`,
		draft2020 + `"items":[{"type":"null"}],"additionalItems":false`:                  `"items":[{"type":"null"}],"additionalItems":false`,
		`"$schema":"http://json-schema.org/draft-04/schema#","required":[],"maxItems":1`: `"maxItems":1`,
	} {
		malformed = "{" + malformed + "}"
		if _, err := parse(JSON, malformed, Options{}, "unused", "{}"); err == nil {
			t.Errorf("%s passed the validation", malformed)
		}
		for _, s := range []*Schema{parseLeniently(t, JSON, malformed), mustParse(t, JSON, `{"$ref":"r"}`, "r", malformed)} {
			equal(t, malformed, firstRule(t, mustParse(t, JSON, "{"+meaning+"}"), s, CheckOptions{Level: Full}), "")
		}
	}
}

func TestJSONIdentityIgnoresTheSpellingOfNumbers(t *testing.T) {
	groups := []string{"1.50 1.5 15E-1 0.15e+1", "-1.5", "15", "150 1.5e2 150.0", "0 -0.0 0e5", "1e308 1E+308", "9007199254740993", "9007199254740992"}
	identities := map[string]string{}
	for _, group := range groups {
		for _, number := range strings.Fields(group) {
			identity, _ := mustParse(t, JSON, fmt.Sprintf(`{"minimum":%s}`, number)).Identity()
			if other, known := identities[identity]; known && other != group {
				t.Errorf("%s equals %s", number, other)
			}
			identities[identity] = group
		}
	}
	if len(identities) != len(groups) {
		t.Errorf("equal numbers differ: %q", identities)
	}
}

func TestProtobufHyphenOutsideAPackageIsRejected(t *testing.T) {
	if s, err := parse(Protobuf, `package a-b; message M{optional int32 c-d=1;}`, Options{Lenient: true}); err == nil {
		t.Errorf("parsed as %s", s.Canonical())
	}
}

func TestProtobufPartlyQualifiedExtensionInOptionValue(t *testing.T) {
	references := []string{"o", `package acme.opts; message R{repeated R r=1; extensions 10;} extend R{optional int32 x=10;}
		extend google.protobuf.MessageOptions{optional R rule=5000;}`}
	const text = `package acme.app; import "o"; message M{option (%s)={r:[{[%s]:1}]};}`
	s := mustParse(t, Protobuf, fmt.Sprintf(text, "opts.rule", "opts.x"), references...)
	equal(t, "canonical", s.Canonical(), mustParse(t, Protobuf, fmt.Sprintf(text, "opts.rule", "acme.opts.x"), references...).Canonical())
	checkStable(t, s, references...)

	s = parseLeniently(t, Protobuf, fmt.Sprintf(text, "unknown", "opts.x"), references...)
	equal(t, "in an unknown option", parseLeniently(t, Protobuf, s.Canonical(), references...).Canonical(), s.Canonical())
}
