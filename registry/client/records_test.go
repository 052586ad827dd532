package client

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestTopLevelAvroBytes(t *testing.T) {
	const id = "\x00\x00\x00\x00\x01"
	c := InProcess(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"schema":%q}`, map[string]string{"/schemas/ids/1": `"bytes"`, "/schemas/ids/2": `"string"`}[r.URL.Path])
	}))
	expectDecoded := func(r *kgo.Record, want string) {
		t.Helper()
		if got, err := c.NewDecoder().Decode(t.Context(), r, Value); err != nil || string(got) != want {
			t.Errorf("%q is decoded as %s, %v, want %s", r.Value, got, err, want)
		}
	}
	for payload, want := range map[string]string{"abc": `"abc"`, "\x06abc": `"abc"`, "": `""`, "\x00": `""`, "\x04abc": `"\u0004abc"`} {
		expectDecoded(&kgo.Record{Value: []byte(id + payload)}, want)
	}

	encoder, err := c.NewEncoder(t.Context(), &Schema{ID: 1, Text: `"bytes"`}, "")
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		text, payload string
		headers       int
	}{{`"abc"`, "abc", 0}, {`""`, "", 0}, {`"\u0000"`, "\x00", 1}, {`"\u0006abc"`, "\x06abc", 1}} {
		r := &kgo.Record{Value: []byte(test.text), Headers: []kgo.RecordHeader{{Key: Value.RawHeader(), Value: []byte(id)}}}
		if err := encoder.EncodeRecord(r, Value); err != nil || string(r.Value) != id+test.payload || len(r.Headers) != test.headers {
			t.Errorf("%s is encoded as %q with the headers %v, %v", test.text, r.Value, r.Headers, err)
		}
		expectDecoded(r, test.text)
		withoutHeaders, err := encoder.Encode([]byte(test.text))
		if err != nil {
			t.Fatal(err)
		}
		expectDecoded(&kgo.Record{Value: withoutHeaders}, test.text)
		r.Value = []byte("\x00\x00\x00\x00\x02\x02a") // an application has kept the headers
		expectDecoded(r, `"a"`)
	}
}
