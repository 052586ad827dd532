package recordfilter

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

func TestKeyConditions(t *testing.T) {
	records := map[string]record{
		"42": {Key: []byte("42")}, "142": {Key: []byte("142")}, "042": {Key: []byte("042")}, "null": {}, "empty": {Key: []byte{}},
		"phrase": {Key: []byte("a b")}, "quoted": {Key: []byte(`"42"`)}, "binary": {Key: []byte{0, 0xff}},
		"object": {Key: []byte(`{"id":42}`)}, "large": {Key: []byte(`{"id":9007199254740993,"tenant":{"name":"acme"}}`)},
		"avro string": {Key: []byte("\x00string")}, "avro long": {Key: []byte("\x00long")}, "avro record": {Key: []byte("\x00record")},
		"int": {Key: []byte{0xff, 0xff, 0xff, 0xf9}}, "long": {Key: []byte{0, 0, 0, 0, 0, 0, 1, 0}}, "digits": {Key: []byte("1234")},
		"avro of 8": {Key: []byte("\x00\x00\x00\x00\x01\x04ab")}, "code": {Key: []byte("4x"), Value: []byte("if key==9 {")},
		"url":     {Key: []byte("1"), Value: []byte("/get?key=42&key.id=7 key.pem")},
		"escaped": {Key: []byte("2"), Value: []byte("\x00\x00\x00\x00\x01" + `{"url":"?key\u003d42"}`)},
		"header":  {Key: []byte("3"), Headers: []header{{Key: "query", Value: []byte("key=420")}}},
	}
	decoded := map[string]string{"\x00string": `"42"`, "\x00long": "42", "\x00record": `{"id":42}`, "\x00\x00\x00\x00\x01\x04ab": `"ab"`}
	for text, want := range map[string]string{
		"key==42":   "42, avro long, avro string",
		"key=42":    "42, avro long, avro string, escaped, header, url",
		`"key=42"`:  "escaped, header, url",
		`key=="42"`: "42, avro string, quoted", `key="a b"`: "phrase", "key=4": "escaped, header, url", "key==4": "",
		"key=null": "null", `key==""`: "code, empty", "key=0x00FF": "binary", "key=0x00": "", `key={"id":42}`: "avro record, object",
		"key.id=42": "avro record, object", "key.id>42": "large", "key.id=9007199254740992": "", "key.tenant.name:cm": "large",
		"key=-7": "int", "key==256": "long", "key=0256": "", `key="256"`: "", "key=825373492": "", "key=ab": "avro of 8", "key=17064290": "", "key==9": "code",
		"key.id=7": "url", "key.id==7": "", "key.pem": "url", "key:42 -key==42 -key.id=42": "042, 142, quoted", "key==142 OR key==042": "042, 142",
	} {
		f, err := Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		var found []string
		for name, r := range records {
			matched, _ := Match(f, r.Key, r.Value, r.Headers, func(key bool) ([][]byte, error) {
				if json, ok := decoded[string(r.Key)]; ok && key {
					return [][]byte{[]byte(json)}, nil
				}
				return nil, nil
			})
			if matched {
				found = append(found, name)
			}
		}
		slices.Sort(found)
		if got := strings.Join(found, ", "); got != want {
			t.Errorf("%s finds %q, want %q", text, got, want)
		}
	}
}

func TestKeyConditionsReportOnlyUndecodedKeys(t *testing.T) {
	for _, text := range []string{"key=42", "key==42", "key.id=42"} {
		for _, brokenKey := range []bool{false, true} {
			f, _ := Parse(text)
			matched, err := Match[header](f, []byte("7"), []byte("\x00value"), nil, func(key bool) ([][]byte, error) {
				if key == brokenKey {
					return nil, errors.New("no schema")
				}
				return nil, nil
			})
			if matched || (err != nil) != brokenKey {
				t.Errorf("%s, broken key %v: %v, %v", text, brokenKey, matched, err)
			}
		}
	}
}

func TestTextTermsDoNotFailOnBinaryKeys(t *testing.T) {
	for text, fails := range map[string]bool{"key.serializer=Long": false, "key.id>7": false, "key.id==7": true} {
		f, _ := Parse(text)
		matched, err := Match[header](f, []byte{0, 0, 0, 42}, []byte("other"), nil, nil)
		if matched || (err != nil) != fails || strings.Contains(f.Warning(), "the key is binary") == fails {
			t.Errorf("%s: %v, %v, warning %q", text, matched, err, f.Warning())
		}
	}
}

func TestTermsThatLookLikeConditionsWarn(t *testing.T) {
	for text, want := range map[string]string{
		"status=paid": `"value.status=paid"`, "-total>=100": `"value.total>=100"`, `"status":"paid"`: `"value.status:paid"`, "a.b:c": `"value.a.b:c"`,
		"key!=42": "-key=42", "key.id!=42": "-key=42", "key>42": "key.FIELD>10", "Key=42": "key=text", "value=paid": "value:text",
		"headers.trace:1": "header.NAME:text", "offset>5": "outside the filter", "key = 42": "without spaces", "key= 42": "without spaces",
		"total >100": "without spaces", "value.id==1": "a single =",
		`"status=paid"`: "", `-"key=42"`: "", "key=42": "", "key.id>1": "", "key:a=b": "", "value.a=b": "", `value.a="=1"`: "", "header.a:b=c": "",
		"paid": "", "12:30": "", "http://a/b": "", "urn:a:b": "", "YQ==": "", "YWI=": "", "<order>": "", "key.pem": "", "": "",
	} {
		f, err := Parse(text)
		if got := f.Warning(); err != nil || !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: warning %q, want %q: %v", text, got, want, err)
		}
	}

	f, _ := Parse("key=42")
	if matched, _ := Match[header](f, []byte("42"), []byte("key=42"), nil, nil); !matched || f.Warning() != "" {
		t.Errorf("a match of the key: %v, warning %q", matched, f.Warning())
	}
	if matched, _ := Match[header](f, []byte("7"), []byte("key=42"), nil, nil); !matched || !strings.Contains(f.Warning(), "key==42") {
		t.Errorf("a match of the text: %v, warning %q", matched, f.Warning())
	}
}
