package formats

import (
	"fmt"
	"strings"
	"testing"
)

// checkSameFile checks that a schema with explicit map entries is the file of want, also once it is stored.
func checkSameFile(t *testing.T, explicit, want *Schema, references ...string) {
	t.Helper()
	for _, o := range []Options{{}, {Stored: true}} {
		stored, err := parse(Protobuf, explicit.Canonical(), o, references...)
		if err != nil {
			t.Fatalf("%s: %v", explicit.Canonical(), err)
		}
		equal(t, "canonical again", stored.Canonical(), explicit.Canonical())
		equal(t, "identity", fmt.Sprint(stored.Identity()), fmt.Sprint(want.Identity()))
		equal(t, "descriptor", stored.Serialized(), want.Serialized())
	}
}

const (
	mapField    = `map<string,string> tags=1;`
	mapEntry    = `repeated TagsEntry tags=1; message TagsEntry{option map_entry=true; string key=1; string value=2;}`
	paidMessage = `message Paid{string paid=1; map<int32,int32> n=2; message Card{string card=1;}}`
	siblings    = paidMessage + `message Refunded{string refunded=1;}`
)

func event(body string) string { return `syntax="proto3"; package p; message Event{` + body + `}` }

func TestProtobufIndexesCountTheRegisteredMessages(t *testing.T) {
	text := mustParse(t, Protobuf, event(mapField+siblings))
	descriptor := mustParse(t, Protobuf, text.Serialized())
	for _, c := range []struct {
		name, text           string
		paid, card, refunded byte
	}{
		{"map field", event(mapField + siblings), 0, 0, 1},
		{"descriptor", text.Serialized(), 1, 1, 2},
		{"normalized descriptor", descriptor.Normalized(), 0, 0, 1},
		{"explicit entry", event(mapEntry + siblings), 1, 0, 2},
		{"explicit entry last", event(siblings + mapEntry), 0, 0, 1},
		{"both forms", event(`map<int32,int32> a=2;` + paidMessage + mapEntry + `message Refunded{string refunded=1;}`), 0, 0, 2},
		{"entry before an earlier field's", event(strings.Replace(mapEntry, "repeated TagsEntry tags=1;", "", 1) + paidMessage +
			`map<int32,int32> a=2; repeated TagsEntry tags=1; message Refunded{string refunded=1;}`), 1, 0, 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			registered := mustParse(t, Protobuf, c.text)
			stored, err := parse(Protobuf, registered.Canonical(), Options{Stored: true})
			if err != nil {
				t.Fatal(err)
			}
			equal(t, "stored", stored.Canonical(), registered.Canonical())
			equal(t, "messages", fmt.Sprint(stored.Messages()), "[p.Event p.Event.Paid p.Event.Paid.Card p.Event.Refunded]")
			for message, indexes := range map[string][]byte{
				"p.Event.Paid": {4, 0, 2 * c.paid}, "p.Event.Paid.Card": {6, 0, 2 * c.paid, 2 * c.card}, "p.Event.Refunded": {4, 0, 2 * c.refunded},
			} {
				for _, s := range []*Schema{registered, stored} {
					wire, encodeErr := s.Encode([]byte(`{}`), message)
					_, decoded, decodeErr := s.Editable(indexes)
					if string(wire) != string(indexes) || decoded != message {
						t.Errorf("%s is %x: encoded %x, %v; decoded %s, %v", message, indexes, wire, encodeErr, decoded, decodeErr)
					}
				}
			}
		})
	}
}

func TestProtobufIndexesOfAReferenceDoNotAffectTheSchema(t *testing.T) {
	reference := mustParse(t, Protobuf, event(mapField+siblings)).Serialized()
	s := mustParse(t, Protobuf, `syntax="proto3"; package q; import "e"; message M{map<int32,p.Event> m=1; message N{}}`, "e", reference)
	if wire, err := s.Encode([]byte(`{}`), "M.N"); string(wire) != "\x04\x00\x00" {
		t.Errorf("encoded %x, %v", wire, err)
	}
}

func TestProtobufIndexesThatSelectNothingAreCountedInTheOtherForm(t *testing.T) {
	text := mustParse(t, Protobuf, event(mapField+siblings))
	descriptor := mustParse(t, Protobuf, text.Serialized())
	for _, c := range []struct {
		schema           *Schema
		indexes, message string
	}{
		{text, "\x04\x00\x04", "p.Event.Refunded"},
		{text, "\x06\x00\x02\x02", "p.Event.Paid.Card"},
		{descriptor, "\x04\x00\x00", "p.Event.Paid"},
		{text, "\x04\x00\x06", ""},
		{text, "\x04\x00\x01", ""},
		{text, "\x04\x00", ""},
		{text, "\x01", ""},
		{text, "", ""},
	} {
		if _, message, err := c.schema.Editable([]byte(c.indexes)); message != c.message || (err == nil) != (message != "") {
			t.Errorf("%x selects %q, %v; want %q", c.indexes, message, err, c.message)
		}
	}
}

func TestProtobufFieldsAreWrittenByNumber(t *testing.T) {
	s := mustParse(t, Protobuf, `import "google/protobuf/any.proto";
		message M {
			oneof late { int32 c=3; } oneof early { int32 a=1; } optional int32 b=2; repeated int32 list=4;
			optional M inner=5; map<string,M> map=6; optional google.protobuf.Any any=7; optional bytes raw=8;
			optional group G=16 { oneof o { int32 a=1; } optional int32 b=2; } extensions 20 to 30; optional int32 last=31;
		}
		extend M { optional M x=20; }`)
	const pair, pairWire = `"a":1,"b":2`, "\x08\x01\x10\x02"
	for value, want := range map[string]string{
		`{"c":3,"list":[9,7,8],` + pair + `}`:          pairWire + "\x18\x03\x20\x09\x20\x07\x20\x08",
		`{"inner":{"inner":{` + pair + `}},"a":1}`:     "\x08\x01\x2a\x06\x2a\x04" + pairWire,
		`{"map":{"z":{` + pair + `},"y":{}},"a":1}`:    "\x08\x01\x32\x05\x0a\x01y\x12\x00\x32\x09\x0a\x01z\x12\x04" + pairWire,
		`{"any":{"@type":"/M",` + pair + `}}`:          "\x3a\x0a\x0a\x02/M\x12\x04" + pairWire,
		`{"g":{` + pair + `},"last":1,"a":1}`:          "\x08\x01\x83\x01" + pairWire + "\x84\x01\xf8\x01\x01",
		`{"[x]":{` + pair + `},"last":1,` + pair + `}`: pairWire + "\xa2\x01\x04" + pairWire + "\xf8\x01\x01",
		`{"raw":"EAIIAQ=="}`:                           "\x42\x04\x10\x02\x08\x01",
	} {
		if wire, err := s.Encode([]byte(value), ""); string(wire) != "\x00"+want {
			t.Errorf("%s: encoded %x, %v; want 00%x", value, wire, err, want)
		}
	}
}
