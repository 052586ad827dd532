package formats

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func firstRule(t *testing.T, next, previous *Schema, o CheckOptions) string {
	t.Helper()
	messages, err := Check(next, previous, o)
	if err != nil {
		t.Fatal(err)
	}
	rule, _, _ := strings.Cut(strings.Join(messages, " "), " ")
	return rule
}

// ruleCase has a reader on each side of a rule.
type ruleCase struct{ rule, writer, accepted, rejected string }

func testRules(t *testing.T, typ Type, template string, lenient bool, cases []ruleCase) {
	for _, c := range cases {
		t.Run(c.rule, func(t *testing.T) {
			parse := func(text string) *Schema { return mustParse(t, typ, fmt.Sprintf(template, text)) }
			for reader, want := range map[string]string{c.writer: "", c.accepted: "", c.rejected: c.rule} {
				if got := firstRule(t, parse(reader), parse(c.writer), CheckOptions{Level: Backward, Lenient: lenient}); got != want {
					t.Errorf("%s reading %s: got %q, want %q", reader, c.writer, got, want)
				}
				if got := firstRule(t, parse(reader), parse(reader), CheckOptions{Level: Full, Lenient: lenient}); got != "" {
					t.Errorf("%s cannot read itself: %s", reader, got)
				}
			}
		})
	}
}

func TestLevels(t *testing.T) {
	narrow, wide := mustParse(t, Avro, `"int"`), mustParse(t, Avro, `"long"`)
	for text, want := range map[string][3]bool{ // widening passes, narrowing passes, transitive
		"none": {true, true}, "Backward": {true}, "FORWARD": {false, true}, "FULL": {},
		"BACKWARD_TRANSITIVE": {true, false, true}, "FORWARD_TRANSITIVE": {false, true, true}, "FULL_TRANSITIVE": {false, false, true},
	} {
		level, err := ParseLevel(text)
		o := CheckOptions{Level: level}
		if got := [3]bool{firstRule(t, wide, narrow, o) == "", firstRule(t, narrow, wide, o) == "", level.Transitive()}; err != nil || got != want {
			t.Errorf("%s: got %v, %v; want %v", text, got, err, want)
		}
	}
	if _, err := ParseLevel("NONE_TRANSITIVE"); err == nil {
		t.Error("an unknown level was accepted")
	}
	if got := firstRule(t, mustParse(t, JSON, `{}`), narrow, CheckOptions{Level: Backward}); got != "SCHEMA_TYPE_CHANGED" {
		t.Errorf("another format: %q", got)
	}
}

func TestAvroRules(t *testing.T) {
	testRules(t, Avro, `%s`, false, []ruleCase{
		{"TYPE_MISMATCH", `"long"`, `"float"`, `"int"`},
		{"MISSING_UNION_BRANCH", `["null","int"]`, `["long","null"]`, `["null","string"]`},
	})
	testRules(t, Avro, `{"type":"fixed",%s}`, false, []ruleCase{
		{"NAME_MISMATCH", `"name":"A","size":1`, `"name":"B","aliases":["A"],"size":1`, `"name":"B","size":1`},
		{"FIXED_SIZE_MISMATCH", `"name":"A","size":1`, `"name":"n.A","size":1`, `"name":"A","size":2`},
	})
	testRules(t, Avro, `{"type":"enum","name":"E","symbols":%s}`, false, []ruleCase{
		{"MISSING_ENUM_SYMBOLS", `["A","B"]`, `["A"],"default":"A"`, `["A"]`},
	})
	testRules(t, Avro, `{"type":"record","name":"R","fields":[{"name":"next","type":["null","R"]},{"type":"int",%s}]}`, false, []ruleCase{
		{"READER_FIELD_MISSING_DEFAULT_VALUE", `"name":"a"`, `"name":"b","default":0`, `"name":"b"`},
		{"AMBIGUOUS_FIELD_ALIAS", `"name":"a"},{"type":"int","name":"b"`, `"name":"c","aliases":["a"]`, `"name":"c","aliases":["a","b"]`},
	})
}

func TestProtobufRules(t *testing.T) {
	testRules(t, Protobuf, `syntax="proto3"; %s`, false, []ruleCase{
		{"PACKAGE_CHANGED", `package a;`, `package a; option java_package="b";`, `package b;`},
		{"MESSAGE_REMOVED", `message A{} message B{} enum E{X=0;}`, `message C{} message B{} message A{}`, `message A{}`},
	})
	testRules(t, Protobuf, `syntax="proto3"; message A{} message B{} enum E{X=0;} message M{%s}`, false, []ruleCase{
		{"MESSAGE_REMOVED", `message N{} map<string,A> m=1;`, `message N{}`, `map<string,A> m=1;`},
		{"FIELD_KIND_CHANGED", `A a=1;`, `bytes a=2;`, `bytes a=1;`},
		{"FIELD_KIND_CHANGED", `map<string,A> a=1;`, `map<string,A> b=1;`, `repeated A a=1;`},
		{"FIELD_NAMED_TYPE_CHANGED", `A a=1;`, `repeated .A b=1;`, `B a=1;`},
		{"FIELD_NAMED_TYPE_CHANGED", `map<int32,A> a=1;`, `map<int64,A> a=1;`, `map<int32,B> a=1;`},
		{"FIELD_SCALAR_KIND_CHANGED", `message N{E a=1;}`, `message N{int32 a=1;}`, `message N{string a=1;}`},
		{"FIELD_NUMERIC_LABEL_CHANGED", `repeated int32 a=1; repeated string b=2;`, `optional string b=2;`, `optional int32 a=1;`},
		{"ONEOF_FIELD_REMOVED", `oneof o{A a=1; B b=2;}`, `oneof o{A a=1; B b=2; E c=3;}`, `oneof o{A a=1;}`},
		{"ONEOF_FIELD_REMOVED", `oneof o{A a=1; B b=2;} optional E c=3;`, ``, `oneof o{B b=2;}`},
		{"ONEOF_FIELD_REMOVED", `oneof o{A a=1; B b=2;}`, `oneof o{A a=1;} B b=2;`, `oneof renamed{A a=1;}`},
		{"MULTIPLE_FIELDS_MOVED_TO_ONEOF", `A a=1; optional B b=2;`, `oneof o{A a=1; E c=3;} B b=2;`, `oneof o{A a=1; B b=2;}`},
		{"FIELD_MOVED_TO_EXISTING_ONEOF", `oneof o{A a=1; B b=2;} E c=3;`, `oneof p{A a=1; B b=2;} E c=3;`, `oneof o{A a=1; B b=2; E c=3;}`},
	})
	testRules(t, Protobuf, `message M{%s}`, false, []ruleCase{
		{"REQUIRED_FIELD_ADDED", ``, `optional string a=1;`, `required string a=1;`},
		{"REQUIRED_FIELD_ADDED", `optional string a=1;`, `repeated string a=1;`, `required string a=1;`},
		{"REQUIRED_FIELD_REMOVED", `required string a=1; optional string b=2;`, `required string a=1;`, `optional string b=2;`},
	})
}

func TestProtobufScalarGroups(t *testing.T) {
	groups := map[*Schema]int{}
	for i, group := range []string{"int32 int64 uint32 uint64 bool E", "sint32 sint64", "string bytes", "fixed32 sfixed32", "fixed64 sfixed64", "float", "double"} {
		for _, scalar := range strings.Fields(group) {
			groups[mustParse(t, Protobuf, `enum E{X=0;} message M{optional `+scalar+` a=1;}`)] = i
		}
	}
	for r := range groups {
		for w := range groups {
			if rule := firstRule(t, r, w, CheckOptions{Level: Backward}); (rule == "") != (groups[r] == groups[w]) {
				t.Errorf("%s reading %s: %q", r.Canonical(), w.Canonical(), rule)
			}
		}
	}
}

// jsonRules shortens the tables: INT, NUM and STR are schemas of one type, CLOSED forbids other properties.
func jsonRules(t *testing.T, template string, lenient bool, cases ...ruleCase) {
	expand := strings.NewReplacer("INT", `{"type":"integer"}`, "NUM", `{"type":"number"}`, "STR", `{"type":"string"}`, "CLOSED", `"additionalProperties":false`).Replace
	for i, c := range cases {
		cases[i] = ruleCase{c.rule, expand(c.writer), expand(c.accepted), expand(c.rejected)}
	}
	testRules(t, JSON, expand(template), lenient, cases)
}

func TestJSONSchemaBounds(t *testing.T) {
	for keyword, rule := range map[string]string{
		"minimum": "MINIMUM", "maximum": "MAXIMUM", "exclusiveMinimum": "EXCLUSIVE_MINIMUM", "exclusiveMaximum": "EXCLUSIVE_MAXIMUM",
		"minLength": "MIN_LENGTH", "maxLength": "MAX_LENGTH", "minItems": "MIN_ITEMS", "maxItems": "MAX_ITEMS",
		"minProperties": "MIN_PROPERTIES", "maxProperties": "MAX_PROPERTIES",
	} {
		at := func(n int) string { return fmt.Sprintf(`%q:%d`, keyword, n) }
		changed := ruleCase{rule + "_DECREASED", at(5), at(6), at(4)}
		if strings.Contains(rule, "MIN") {
			changed = ruleCase{rule + "_INCREASED", at(5), at(4), at(6)}
		}
		jsonRules(t, `{%s}`, false, changed, ruleCase{changed.rule, at(5), ``, changed.rejected}, ruleCase{rule + "_ADDED", ``, `"minLength":0`, at(5)})
	}
}

func TestJSONSchemaRules(t *testing.T) {
	jsonRules(t, `{%s}`, false, []ruleCase{
		{"TYPE_CHANGED", `"type":"integer"`, `"type":"number"`, `"type":"string"`},
		{"TYPE_NARROWED", `"type":"number"`, `"type":["number","null"]`, `"type":"integer"`},
		{"ENUM_ADDED", `"type":"string"`, `"type":"string","description":"x"`, `"enum":["a"]`},
		{"ENUM_ARRAY_NARROWED", `"enum":[1,2]`, `"enum":[3,2.0,1]`, `"enum":[1]`},
		{"ENUM_ARRAY_NARROWED", `"const":{"a":1,"b":[2]}`, `"enum":[{"b":[2],"a":1}]`, `"const":{"a":1}`},
		{"EXCLUSIVE_MAXIMUM_DECREASED", `"maximum":5`, `"exclusiveMaximum":5.1`, `"exclusiveMaximum":5`},
		{"MINIMUM_INCREASED", `"exclusiveMinimum":5`, `"minimum":5`, `"minimum":5.1`},
		{"MULTIPLE_OF_ADDED", `"type":"number"`, `"maxLength":1`, `"multipleOf":2`},
		{"MULTIPLE_OF_CHANGED", `"multipleOf":0.3`, `"multipleOf":0.1`, `"multipleOf":0.6`},
		{"PATTERN_ADDED", `"type":"string"`, `"format":"email"`, `"pattern":"a"`},
		{"PATTERN_CHANGED", `"pattern":"(?!a)b"`, ``, `"pattern":"b"`},
		{"UNIQUE_ITEMS_ADDED", ``, `"uniqueItems":false`, `"uniqueItems":true`},
		{"CONTAINS_CHANGED", `"contains":INT`, `"contains":NUM`, `"contains":STR`},
		{"NOT_TYPE_EXTENDED", `"not":NUM`, `"not":INT`, `"not":{"type":["number","null"]}`},
		{"CONDITION_CHANGED", `"if":NUM,"then":INT`, `"if":NUM,"then":NUM`, `"if":STR,"then":INT`},
		{"TYPE_CHANGED", `"if":STR,"else":INT`, `"if":STR,"else":NUM`, `"if":STR,"else":STR`},
		{"SUM_TYPE_NARROWED", `"oneOf":[INT,STR]`, `"anyOf":[STR,{"type":"null"},NUM]`, `"oneOf":[INT]`},
		{"SUM_TYPE_NARROWED", `"type":["string","integer"]`, `"oneOf":[STR,INT]`, `"oneOf":[STR,{"type":"null"}]`},
		{"COMBINED_TYPE_CHANGED", `"anyOf":[INT,{"minimum":1}]`, `"anyOf":[NUM,{"minimum":1}]`, `"oneOf":[INT,{"minimum":1}]`},
		{"MAXIMUM_ADDED", `"allOf":[INT,{"minimum":1}]`, `"allOf":[{"minimum":0}]`, `"allOf":[INT,{"minimum":1},{"maximum":2}]`},
		{"REQUIRED_ATTRIBUTE_ADDED", `"required":["a","b"]`, `"required":["b"]`, `"required":["c"]`},
		{"REQUIRED_ATTRIBUTE_ADDED", `CLOSED`, `"properties":{"a":{"default":1}},"required":["a"]`, `"properties":{"a":{}},"required":["a"]`},
		{"TYPE_CHANGED", `"properties":{"a":INT},CLOSED`, `"properties":{"a":NUM,"b":STR},CLOSED`, `"properties":{"a":STR},CLOSED`},
		{"PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", ``, `"properties":{"a":{"title":"any"}}`, `"properties":{"a":INT}`},
		{"PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", `"properties":{"a":INT},CLOSED`, `"properties":{"b":INT}`, `CLOSED`},
		{"PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", `"additionalProperties":INT`, `"properties":{"a":NUM}`, `"properties":{"a":STR}`},
		{"PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", `"patternProperties":{"^a":INT}`, `"properties":{"ab":NUM}`, `"properties":{"ab":STR}`},
		{"PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", `"properties":{"a":INT},CLOSED`, `"additionalProperties":NUM`, `"additionalProperties":STR`},
		{"PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", `"properties":{"a":INT},CLOSED`, `"patternProperties":{"a":NUM},CLOSED`, `"patternProperties":{"a":STR}`},
		{"PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", `"patternProperties":{"a":INT},CLOSED`, `"patternProperties":{"a":NUM},CLOSED`, `CLOSED`},
		{"UNSUPPORTED_PATTERN", `"patternProperties":{"(?=a)":INT}`, `"patternProperties":{"(?=a)":NUM}`, `"properties":{"a":INT}`},
		{"ADDITIONAL_PROPERTIES_REMOVED", `"additionalProperties":INT`, `"additionalProperties":NUM`, `CLOSED`},
		{"MAX_LENGTH_DECREASED", `"propertyNames":{"maxLength":2}`, `"propertyNames":{"maxLength":3}`, `"propertyNames":{"maxLength":1}`},
		{"DEPENDENCY_ARRAY_EXTENDED", `"dependencies":{"a":["b","c"]}`, `"dependencies":{"a":["c"]}`, `"dependencies":{"a":["d"]}`},
		{"REQUIRED_ATTRIBUTE_ADDED", `"dependencies":{"a":{"required":["b"]}}`, `"dependencies":{"a":{}}`, `"dependencies":{"c":{"required":["b"]}}`},
		{"TYPE_CHANGED", `"items":INT`, `"items":NUM`, `"items":STR`},
		{"TYPE_CHANGED", `"items":[INT],"additionalItems":false`, `"items":[NUM,STR]`, `"items":[STR]`},
		{"ITEM_ADDED_TO_OPEN_CONTENT_MODEL", `"items":[INT]`, `"items":[INT,true]`, `"items":[INT,STR]`},
		{"ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL", `"items":[INT,STR],"additionalItems":false`, `"items":[INT]`, `"items":[INT],"additionalItems":false`},
		{"ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", `"items":[STR],"additionalItems":INT`, `"items":[STR,NUM]`, `"items":[STR,STR]`},
		{"ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", `"items":[INT],"additionalItems":false`, `"items":NUM`, `"items":STR`},
		{"ADDITIONAL_ITEMS_REMOVED", `"items":[INT]`, `"items":[INT],"additionalItems":true`, `"items":[INT],"additionalItems":false`},
	}...)
	jsonRules(t, `{"$schema":"https://json-schema.org/draft/2020-12/schema","$defs":{"n":NUM},%s}`, false, []ruleCase{
		{"TYPE_CHANGED", `"prefixItems":[INT],"items":false`, `"prefixItems":[NUM,STR]`, `"prefixItems":[STR]`},
		{"MINIMUM_INCREASED", `"$ref":"#/$defs/n","minimum":1`, `"$ref":"#/$defs/n","minimum":0`, `"$ref":"#/$defs/n","minimum":2`},
		{"DEPENDENCY_ARRAY_EXTENDED", `"dependentRequired":{"a":["b"]}`, `"dependentRequired":{"a":[]}`, `"dependentRequired":{"b":["a"]}`},
		{"ADDITIONAL_PROPERTIES_REMOVED", `"type":"object"`, `"unevaluatedProperties":true`, `"unevaluatedProperties":false`},
		{"MIN_CONTAINS_INCREASED", `"contains":INT`, `"contains":INT,"minContains":0`, `"contains":INT,"minContains":2`},
		{"MAX_CONTAINS_ADDED", `"contains":INT`, `"maxContains":1`, `"contains":INT,"maxContains":1`},
		{"MAX_CONTAINS_DECREASED", `"contains":INT,"maxContains":2`, `"contains":INT,"maxContains":3`, `"contains":INT,"maxContains":1`},
	}...)
	jsonRules(t, `{"properties":{"next":{"oneOf":[{"type":"null"},{"$ref":"#"}]},"v":{"$ref":"#/definitions/v"}},"definitions":{"v":%s}}`, false,
		ruleCase{"TYPE_CHANGED", `INT`, `NUM`, `STR`})
}

func TestJSONSchemaLenientPolicy(t *testing.T) {
	jsonRules(t, `{%s}`, true, []ruleCase{
		{"REQUIRED_ATTRIBUTE_ADDED", ``, `"properties":{"a":INT}`, `"properties":{"a":INT},"required":["a"]`},
		{"TYPE_CHANGED", `"properties":{"a":INT},CLOSED`, `CLOSED`, `"properties":{"a":STR},CLOSED`},
	}...)
	jsonRules(t, `{"allOf":[{"properties":{"a":INT}},{"properties":{"b":%s}}]}`, true, ruleCase{"TYPE_CHANGED", `INT`, `NUM,"c":STR`, `STR`})
}

func TestExhaustedBudgetIsAnError(t *testing.T) {
	for typ, text := range map[Type]string{Avro: `["null","int"]`, Protobuf: `message M{optional M m=1;}`, JSON: `{"items":{"type":"null"}}`} {
		s := mustParse(t, typ, text)
		if _, err := Check(s, s, CheckOptions{Level: Backward, Limits: Limits{Steps: 2}}); !errors.Is(err, ErrTooLarge) {
			t.Errorf("%s: %v", typ, err)
		}
	}
	cycle := func(n int) *Schema {
		definitions := repeat(n, func(i int) string { return fmt.Sprintf(`"%d":{"items":{"$ref":"#/definitions/%d"}},`, i, (i+1)%n) })
		return mustParse(t, JSON, `{"$ref":"#/definitions/0","definitions":{`+definitions+`"end":{}}}`)
	}
	if _, err := Check(cycle(101), cycle(103), CheckOptions{Level: Backward}); !errors.Is(err, ErrTooLarge) {
		t.Errorf("cycles of coprime lengths: %v", err)
	}
}
