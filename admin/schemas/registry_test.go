package schemas

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/avro"

	"github.com/streambus/streambus/internal/schema/client"
)

// mock is the HTTP API of a schema registry.
type mock struct {
	*httptest.Server
	responses map[string]any // by path: a value to send as JSON, or a handler
	requests  atomic.Int32
}

func startMock(t *testing.T, responses map[string]any) *mock {
	m := &mock{responses: responses}
	m.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		m.requests.Add(1)
		switch a := m.responses[r.URL.EscapedPath()].(type) {
		case nil:
			http.Error(w, `{"error_code":40403,"message":"Schema not found"}`, http.StatusNotFound)
		case http.HandlerFunc:
			a(w, r)
		default:
			_ = json.NewEncoder(w).Encode(a)
		}
	}))
	t.Cleanup(m.Close)
	return m
}

const (
	address = `{"type":"record","name":"Address","namespace":"shop","fields":[{"name":"zip","type":"string"},{"name":"city","type":"string"}]}`
	order   = `{"type":"record","name":"Order","namespace":"shop","fields":[
		{"name":"total","type":{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}},{"name":"id","type":"long"},{"name":"note","type":["null","string"]},
		{"name":"at","type":{"type":"long","logicalType":"timestamp-millis"}},{"name":"to","type":"Address"},{"name":"tags","type":{"type":"map","values":"int"}}]}`
	places = `syntax = "proto3"; package shop; message Place { string city = 1; }`
	parcel = `syntax = "proto3"; package shop; import "place.proto"; import "google/protobuf/timestamp.proto";
		message Other {}
		message Parcel { Place to = 2; int64 id = 1; repeated int32 sizes = 3; State state = 4; google.protobuf.Timestamp at = 5; map<string, bool> flags = 6;
			enum State { NEW = 0; SENT = 1; } message Label { bytes code = 1; } }`
)

func refersTo(name, subject string) []map[string]any {
	return []map[string]any{{"name": name, "subject": subject, "version": 3}}
}

func TestValuesAreReadByTheirSchemas(t *testing.T) {
	m := startMock(t, map[string]any{
		"/schemas/ids/1":                      map[string]any{"schema": order, "references": refersTo("shop.Address", "shop/address")},
		"/subjects/shop%2Faddress/versions/3": map[string]any{"schema": address, "version": 3},
		"/schemas/ids/2":                      map[string]any{"schema": parcel, "schemaType": "PROTOBUF", "references": refersTo("place.proto", "place")},
		"/subjects/place/versions/3":          map[string]any{"schema": places, "schemaType": "PROTOBUF"},
	})
	var known avro.SchemaCache
	if _, err := known.Parse(address); err != nil {
		t.Fatal(err)
	}
	s, err := known.Parse(order)
	if err != nil {
		t.Fatal(err)
	}
	written, err := s.Encode(map[string]any{
		"total": json.Number("12.50"), "id": 7, "note": nil, "at": time.UnixMilli(1_700_000_000_000), "to": map[string]any{"zip": "1010", "city": "Wien"}, "tags": map[string]any{"b": 2, "a": 1},
	})
	if err != nil {
		t.Fatal(err)
	}
	// To Place{city: "Wien"}, id 7, sizes 1 and 2, SENT, at 1 s, flags {x: true}
	fields := "\x08\x07\x12\x06\x0a\x04Wien\x1a\x02\x01\x02\x20\x01\x2a\x02\x08\x01\x32\x05\x0a\x01x\x10\x01"
	r := New(Options{URLs: []string{m.URL + "/"}})
	for _, c := range []struct {
		id          uint32
		value, want string
	}{
		{1, string(written), `Avro [{total 12.5} {id 7} {note <nil>} {at 2023-11-14 22:13:20 +0000 UTC} {to [{zip 1010} {city Wien}]} {tags [{a 1} {b 2}]}]`},
		{1, string(written) + "x", "Avro the value does not match its schema"},
		{1, string(written[:9]), "Avro the value does not match its schema"},
		{1, strings.Repeat("x", maxValue+1), "Avro values larger than 256 KiB are not decoded"},
		{2, "\x02\x02" + fields, `Protobuf [{to [{city Wien}]} {id 7} {sizes [1 2]} {state SENT} {at 1970-01-01 00:00:01 +0000 UTC} {flags [{x true}]}]`},
		{2, "\x04\x02\x00\x0a\x01!", `Protobuf [{code [33]}]`},
		{2, "\x00", `Protobuf []`},
		{2, "\x02\x08", "Protobuf the value does not match its schema"},
		{2, "\x03", "Protobuf the value does not match its schema"},
		{2, "", "Protobuf the value does not match its schema"},
	} {
		schema, err := r.Lookup(t.Context(), client.ID{Number: c.id})
		if err != nil {
			t.Fatal(err)
		}
		value, err := schema.Read([]byte(c.value))
		got := fmt.Sprint(schema.Format, " ", value)
		if err != nil {
			got = schema.Format + " " + err.Error()
		}
		if got != c.want {
			t.Errorf("%.40q by schema %d:\ngot  %s\nwant %s", c.value, c.id, got, c.want)
		}
	}
	if n := m.requests.Load(); n != 4 {
		t.Errorf("%d requests, want one for each schema", n)
	}
}

type countingTransport struct {
	next  http.RoundTripper
	count atomic.Int32
}

func (c *countingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	c.count.Add(1)
	return c.next.RoundTrip(r)
}

// However the registry fails, lookups return promptly, and are not retried immediately.
func TestRegistryOutagesAndInvalidResponses(t *testing.T) {
	slow := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	respondWith := func(status int, text string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			_, _ = w.Write([]byte(text))
		}
	}
	for what, c := range map[string]struct {
		response any
		want     error
	}{
		"slow": {slow, errUnavailable}, "broken": {respondWith(500, "no database"), errUnavailable}, "another server": {respondWith(200, "<html>"), errInvalidResponse}, "empty": {respondWith(200, "{}"), errInvalidResponse},
		"endless": {respondWith(200, `{"schema":"`+strings.Repeat("x", maxResponseBytes)+`"}`), errInvalidResponse}, "without this id": {nil, errUnknown}, "closed": {respondWith(401, ""), errCredentialsRejected},
	} {
		m := startMock(t, map[string]any{"/schemas/ids/1": c.response})
		r := New(Options{URLs: []string{m.URL}})
		sent := &countingTransport{next: r.client.HTTP.Transport} // a request may time out before the server sees it
		r.client.HTTP.Transport = sent
		if what == "slow" {
			r.timeout = 10 * time.Millisecond
		}
		for range 3 {
			if _, err := r.Lookup(t.Context(), client.ID{Number: 1}); !errors.Is(err, c.want) {
				t.Errorf("%s: %v, want %v", what, err, c.want)
			}
		}
		if n := sent.count.Load(); n != 1 {
			t.Errorf("%s: asked %d times", what, n)
		}
		if _, err := r.Lookup(t.Context(), client.ID{Number: 2}); errors.Is(c.want, errUnavailable) && (!errors.Is(err, errUnavailable) || sent.count.Load() != 1) {
			t.Errorf("%s: another schema: %v, after %d requests", what, err, sent.count.Load())
		}
	}
	m := startMock(t, map[string]any{"/schemas/ids/1": map[string]any{"schema": `{"type":"thing"}`}, "/schemas/ids/2": map[string]any{"schema": "message {", "schemaType": "PROTOBUF"}})
	for id := range uint32(2) {
		if _, err := New(Options{URLs: []string{m.URL}}).Lookup(t.Context(), client.ID{Number: id + 1}); err == nil || !strings.Contains(err.Error(), "invalid schema") {
			t.Errorf("a schema that is none: %v", err)
		}
	}
}

func TestFailoverSendsCredentials(t *testing.T) {
	m := startMock(t, map[string]any{"/schemas/ids/1": http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user != "me" || password != "a:b" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		_, _ = w.Write([]byte(`{"schema":"\"string\""}`))
	})})
	gone := startMock(t, nil)
	gone.Close()
	r := New(Options{URLs: []string{gone.URL, m.URL}, User: "me", Password: "a:b"})
	var lookups sync.WaitGroup
	for range 10 {
		lookups.Go(func() {
			if s, err := r.Lookup(t.Context(), client.ID{Number: 1}); err != nil || s.Format != "Avro" {
				t.Error(s, err)
			}
		})
	}
	if lookups.Wait(); m.requests.Load() != 1 {
		t.Errorf("asked %d times", m.requests.Load())
	}
}

func TestNestedAvroFieldsKeepTheirOrder(t *testing.T) {
	const nested = `{"type":"record","name":"Outer","fields":[{"name":"id","type":"int"},{"name":"items","type":["null",{"type":"array","items":
		{"type":"record","name":"Inner","fields":[{"name":"sku","type":"int"},{"name":"id","type":"int"}]}}]},{"name":"last","type":["null","Outer","Inner"]}]}`
	m := startMock(t, map[string]any{"/schemas/ids/1": map[string]any{"schema": nested}})
	schema, err := New(Options{URLs: []string{m.URL}}).Lookup(t.Context(), client.ID{Number: 1})
	if err != nil {
		t.Fatal(err)
	}
	value, err := schema.Read([]byte{2, 2, 2, 4, 6, 0, 4, 8, 10})
	if want := "[{id 1} {items [[{sku 2} {id 3}]]} {last [{sku 4} {id 5}]}]"; fmt.Sprint(value) != want {
		t.Errorf("got %v, %v, want %s", value, err, want)
	}
}
