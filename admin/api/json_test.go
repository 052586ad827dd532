package api

import (
	"encoding/json"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

// randomMessage sets about half of the fields.
func randomMessage(r *rand.Rand, m protoreflect.Message) {
	fields := m.Descriptor().Fields()
	if m.Descriptor().FullName() == timestampName {
		m.Set(fields.ByName("seconds"), protoreflect.ValueOfInt64(r.Int64N(1<<33)))
		m.Set(fields.ByName("nanos"), protoreflect.ValueOfInt32(r.Int32N(1e9)))
		return
	}
	for i := range fields.Len() {
		f := fields.Get(i)
		switch {
		case r.IntN(2) == 0:
		case f.IsMap():
			for range r.IntN(4) {
				entries := m.Mutable(f).Map()
				value := entries.NewValue()
				if f.MapValue().Message() != nil {
					randomMessage(r, value.Message())
				} else {
					value = randomValue(r, f.MapValue())
				}
				entries.Set(randomValue(r, f.MapKey()).MapKey(), value)
			}
		case f.IsList():
			for range 1 + r.IntN(3) {
				if f.Message() != nil {
					randomMessage(r, m.Mutable(f).List().AppendMutable().Message())
				} else {
					m.Mutable(f).List().Append(randomValue(r, f))
				}
			}
		case f.Message() != nil:
			randomMessage(r, m.Mutable(f).Message())
		default:
			m.Set(f, randomValue(r, f))
		}
	}
}

func randomValue(r *rand.Rand, f protoreflect.FieldDescriptor) protoreflect.Value {
	texts := []string{"", "orders", "two words", "\"\\\n\t\x00\x7f\u0085", "héé 日本 \u202e\ufeff", "<a>&", "\U0001f600"}
	switch f.Kind() {
	case protoreflect.StringKind:
		return protoreflect.ValueOfString(texts[r.IntN(len(texts))])
	case protoreflect.BytesKind:
		b := []byte(texts[r.IntN(len(texts))])
		if r.IntN(2) == 0 {
			b = append(b, 0xff, byte(r.Uint32()))
		}
		return protoreflect.ValueOfBytes(b)
	case protoreflect.BoolKind:
		return protoreflect.ValueOfBool(r.IntN(2) == 0)
	case protoreflect.Int32Kind:
		return protoreflect.ValueOfInt32(int32(r.Uint32()))
	case protoreflect.Int64Kind:
		return protoreflect.ValueOfInt64(int64(r.Uint64()) >> r.IntN(64))
	case protoreflect.DoubleKind:
		return protoreflect.ValueOfFloat64(math.Ldexp(r.Float64(), r.IntN(200)-100))
	case protoreflect.FloatKind: // all are in lists
		if r.IntN(4) == 0 {
			return protoreflect.ValueOfFloat32(float32(math.NaN()))
		}
		return protoreflect.ValueOfFloat32(r.Float32() * 1e6)
	}
	panic(f.Kind())
}

func TestJSONRoundTrip(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	types := 0
	protoregistry.GlobalTypes.RangeMessages(func(mt protoreflect.MessageType) bool {
		if mt.Descriptor().ParentFile().Package() != "streambus.v1" || mt.Descriptor().IsMapEntry() {
			return true
		}
		types++
		for range 50 {
			m, again := mt.New(), mt.New()
			randomMessage(r, m)
			text := AppendJSON(nil, m.Interface())
			if !json.Valid(text) {
				t.Fatalf("%s: not JSON: %s", mt.Descriptor().FullName(), text)
			}
			if err := ReadJSON(text, again.Interface()); err != nil || !proto.Equal(m.Interface(), again.Interface()) {
				t.Fatalf("%s: %v\n%s\n%v\n%v", mt.Descriptor().FullName(), err, text, m, again)
			}
		}
		return true
	})
	if types < 80 {
		t.Errorf("only %d types were tried", types)
	}
}

func TestJSONMatchesCLIOutput(t *testing.T) {
	offset, leader := int64(7), int32(1)
	for want, m := range map[string]proto.Message{
		`{"topic":"t","offset":7,"key":"k","value":"/w==","valueEncoding":"base64","headers":[{"key":"h","value":"/g==","encoding":"base64"}]}`: &v1.Record{
			Topic: "t", Offset: &offset, Key: []byte("k"), Value: []byte{0xff}, Headers: []*v1.Header{{Key: []byte("h"), Value: []byte{0xfe}}},
		},
		`{"topic":"","leaderEpoch":1,"value":"","headers":[]}`: &v1.Record{LeaderEpoch: &leader, Value: []byte{}},
		`{"executed":false,"offsets":[{"group":"","topic":"","partition":0,"offset":9007199254740992},{"group":"","topic":"","partition":0,"offset":"9007199254740993"}],"errors":[]}`: &v1.ResetOffsetsResponse{
			Offsets: []*v1.ResetOffset{{Offset: 1 << 53}, {Offset: 1<<53 + 1}},
		},
		`{"memberId":"","clientId":"","host":"","subscribed":[],"assignment":{"a":[0,2],"b":[]}}`: &v1.GroupMember{
			Assignment: map[string]*v1.PartitionList{"b": {}, "a": {Partitions: []int32{0, 2}}},
		},
	} {
		if got := string(AppendJSON(nil, m)); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func TestMalformedJSONIsExplained(t *testing.T) {
	for text, want := range map[string]string{
		``: "unexpected end of input", `{"topic":"a"`: "unexpected end of input", `{"topic":"a"}}`: "at byte 14: invalid character '}' after top-level value", `{"topic" "a"}`: "at byte 10", `[]`: "is not an object", `null x`: "after top-level value",
		`{"topc":"a"}`: `unknown field "topc" (allowed: topic,`, `{"partitions":"x"}`: `partitions: "x" is not a 32-bit integer`, `{"partitions":4294967296}`: "32-bit",
		`{"partitions":1.5}`: "integer", `{"topic":{}}`: "is not a string", `{"dryRun":1.5}`: "true or false", `{"configs":["a"]}`: "configs: [\"a\"] is not an object",
		`{"configs":{"a":{}}}`: `configs: "a": {} is not a string`, "{\"topic\":\"\xff\"}": "not UTF-8",
		`{"configs":{"a":"\ud800"}}`: `unpaired surrogate (\ud800 to \udfff) in "/configs/a"`, `{"topic":"\udc00\ud800 "}`: `in "/topic"`,
	} {
		if err := ReadJSON([]byte(text), &v1.CreateTopicRequest{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
	for text, want := range map[string]string{
		`{"value":"x","valueEncoding":"rot13"}`: "unknown encoding", `{"value":"x","valueEncoding":"hex"}`: "hex", `{"value":7}`: "is not a string", `{"value":"x","valueEncoding":{}}`: "unknown encoding",
	} {
		if err := ReadJSON([]byte(text), &v1.Record{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

func TestRepeatedNamesKeepTheirLastValue(t *testing.T) {
	var got v1.CreateTopicRequest
	err := ReadJSON([]byte(`{"topic":1,"topic":"t","partitions":{},"partitions":2,"configs":{"a":"1"},"configs":{"b":9007199254740993}}`), &got)
	if err != nil || got.Topic != "t" || got.GetPartitions() != 2 || len(got.Configs) != 1 || got.Configs["b"] != "9007199254740993" {
		t.Errorf("got %v, %v", &got, err)
	}
}

func FuzzReadJSON(f *testing.F) {
	f.Add([]byte(`{"topic":"t","partition":1,"key":"k","value":"AQ==","valueEncoding":"base64","headers":[{"key":"a","value":null}]}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		var m, again v1.Record
		if ReadJSON(data, &m) != nil {
			return
		}
		if err := ReadJSON(AppendJSON(nil, &m), &again); err != nil || !proto.Equal(&m, &again) {
			t.Errorf("%v: %v became %v", err, &m, &again)
		}
	})
}
