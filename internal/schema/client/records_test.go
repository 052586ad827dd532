package client

import (
	"errors"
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
	c.PrefixedBytes = []string{"new-key", "old*-value"}
	expectDecoded := func(r *kgo.Record, want string) {
		t.Helper()
		if got, err := c.NewDecoder().Decode(t.Context(), r, Value); err != nil || string(got) != want {
			t.Errorf("%q in %s is decoded as %s, %v, want %s", r.Value, r.Topic, got, err, want)
		}
	}
	encoder, err := c.NewEncoder(t.Context(), &Schema{ID: 1, Text: `"bytes"`}, "")
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		topic, text, payload string
		headers              int
	}{
		{"new", `"abc"`, "abc", 0}, {"new", `""`, "", 0}, {"new", `"\u0000"`, "\x00", 1}, {"new", `"\u0006abc"`, "\x06abc", 1},
		{"old.a", `"abc"`, "\x06abc", 0}, {"old.a", `""`, "\x00", 0}, {"old.a", `"\u0006abc"`, "\x08\x06abc", 0},
	} {
		expectDecoded(&kgo.Record{Topic: test.topic, Value: []byte(id + test.payload)}, test.text)
		r := &kgo.Record{Topic: test.topic, Value: []byte(test.text), Headers: []kgo.RecordHeader{{Key: Value.RawHeader(), Value: []byte(id)}}}
		if err := encoder.EncodeRecord(r, Value); err != nil || string(r.Value) != id+test.payload || len(r.Headers) != test.headers {
			t.Errorf("%s in %s is encoded as %q with the headers %v, %v", test.text, test.topic, r.Value, r.Headers, err)
		}
		if test.headers > 0 {
			r.Topic = "old.b" // the header takes precedence over the setting
		}
		expectDecoded(r, test.text)
		r.Value = []byte("\x00\x00\x00\x00\x02\x02a") // an application has kept the headers
		expectDecoded(r, `"a"`)
	}
	if got, err := encoder.Encode([]byte(`"\u0006abc"`)); err != nil || string(got) != id+"\x06abc" {
		t.Errorf("Encode returns %q, %v", got, err)
	}
	if got, err := c.NewDecoder().Decode(t.Context(), &kgo.Record{Topic: "old", Value: []byte(id + "abc")}, Value); !errors.Is(err, errNoLengthPrefix) {
		t.Errorf("a value without its prefix is decoded as %s, %v", got, err)
	}
}
