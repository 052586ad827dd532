package spec

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestSchemaJSONRoundTrips(t *testing.T) {
	const text = `{"type":"struct","schema-id":3,"fields":[` +
		`{"id":1,"name":"a","required":true,"type":"decimal(9, 2)","doc":"price"},` +
		`{"id":2,"name":"b","required":false,"type":{"type":"list","element-id":4,"element":"fixed[16]","element-required":false}},` +
		`{"id":3,"name":"c","required":false,"type":{"type":"map","key-id":5,"key":"string","value-id":6,"value":{"type":"struct","fields":[]},"value-required":true}}]}`
	var schema Schema
	if err := json.Unmarshal([]byte(text), &schema); err != nil {
		t.Fatal(err)
	}
	if got, err := json.Marshal(schema); err != nil || string(got) != text {
		t.Fatalf("got %s, %v", got, err)
	}
}

func TestInvalidTypesAreRejected(t *testing.T) {
	for _, text := range []string{`null`, `1`, `"variant"`, `"decimal"`, `"decimal(39,0)"`, `"fixed[1]x"`, `"list"`, `{"type":"list"}`, `{"type":"struct","fields":[{"id":1}]}`} {
		if err := json.Unmarshal([]byte(text), new(Type)); err == nil {
			t.Errorf("%s was accepted", text)
		}
	}
}

func TestErrorsNameTheInvalidMember(t *testing.T) {
	for field, want := range map[string]string{`{"type":5}`: "type is 5", `{"id":"1"}`: "fields.0.id"} {
		if err := json.Unmarshal([]byte(`{"type":"struct","fields":[`+field+`]}`), new(Schema)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", field, err, want)
		}
	}
}
