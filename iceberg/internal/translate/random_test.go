package translate

import (
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/streambus/streambus/internal/schema/client"
	"github.com/streambus/streambus/kafkaproto"
)

// randomType is one type in two schema languages, with a generator of its values.
type randomType struct {
	avro, json string
	value      func() any
}

func newRandomType(r *rand.Rand, depth int) randomType {
	if depth == 0 || r.IntN(6) == 0 {
		return []randomType{
			{`"boolean"`, `{"type":"boolean"}`, func() any { return r.IntN(2) == 0 }},
			{`"long"`, `{"type":"integer"}`, func() any { return int64(r.Uint64()) >> r.IntN(64) }},
			{`"double"`, `{"type":"number"}`, func() any { return r.NormFloat64() }},
			{`"string"`, `{"type":"string"}`, func() any { return strings.Repeat(string(r.Int32N(300)), r.IntN(4)) }},
		}[r.IntN(4)]
	}
	a := newRandomType(r, depth-1)
	switch r.IntN(3) {
	case 0:
		return randomType{array(`["null",` + a.avro + "]"), array(a.json), func() any {
			list := make([]any, r.IntN(4))
			for range list {
				list[r.IntN(len(list))] = a.value()
			}
			return list
		}}
	case 1:
		return randomType{`{"type":"map","values":` + a.avro + "}", `{"type":"object","additionalProperties":` + a.json + "}", func() any {
			object := map[string]any{}
			for range r.IntN(4) {
				object[fmt.Sprint(r.IntN(9))] = a.value()
			}
			return object
		}}
	}
	b := newRandomType(r, depth-1)
	avro := record(fmt.Sprint("R", r.Uint64()), "b", `["null",`+b.avro+`],"default":null`, "a", a.avro)
	return randomType{avro, `{"properties":{"b":` + b.json + `,"a":` + a.json + "}}", func() any {
		if r.IntN(3) == 0 {
			return map[string]any{"a": a.value()}
		}
		return map[string]any{"a": a.value(), "b": b.value()}
	}}
}

// The JSON Schema adds a column to every struct, so this also covers merges with new columns at any depth.
func TestRandomAvroAndJSONRoundTrip(t *testing.T) {
	for seed := range uint64(100) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			typ := newRandomType(random, 5)
			f := newFixture(t, true)
			avroID := f.register(client.Avro, typ.avro)
			jsonID := f.register(client.JSON, typ.json)
			codec := must(f.parsed(avroID).Parsed.(*client.AvroSchema).Codec())
			var records []*kafkaproto.Record
			var want []string
			for i := range 40 {
				value := typ.value()
				want = append(want, toJSON(value))
				payload := string(must(codec.Encode(value)))
				records = append(records, framed(avroID, payload[:random.IntN(len(payload))]), framed(avroID, payload))
				if i > 15 && i%2 == 0 {
					records[len(records)-1] = framed(jsonID, toJSON(value))
				}
			}
			f.add(records...)
			expect(t, f.values(), strings.Join(want, "\n"))
		})
	}
}

func protoValue(d protoreflect.FieldDescriptor, value protoreflect.Value) any {
	object := map[string]any{}
	switch v := value.Interface().(type) {
	case protoreflect.Message:
		for i := range v.Descriptor().Fields().Len() {
			if field := v.Descriptor().Fields().Get(i); v.Has(field) || !field.HasPresence() {
				object[string(field.Name())] = protoValue(field, v.Get(field))
			}
		}
		return object
	case protoreflect.Map:
		for key, element := range v.Range {
			object[key.String()] = protoValue(d.MapValue(), element)
		}
		return object
	case protoreflect.List:
		list := []any{}
		for i := range v.Len() {
			list = append(list, protoValue(d, v.Get(i)))
		}
		return list
	case protoreflect.EnumNumber:
		return d.Enum().Values().ByNumber(v).Name()
	case []byte:
		return hex.EncodeToString(v)
	}
	return value.Interface()
}

// Concatenated messages have fields in any order and more than once.
func TestConcatenatedProtobufMatchesLibrary(t *testing.T) {
	f := newFixture(t, true)
	id := f.register(client.Protobuf, message(`repeated I list = 1; I one = 2; message I {
		sint32 a = 1; sint64 b = 2; fixed32 c = 3; sfixed32 d = 4; repeated fixed64 e = 5; optional int64 f = 6; repeated float g = 7; double h = 8;
		oneof o { N n = 9; string s = 10; bool t = 11; } map<int32, N> m = 12; map<string, E> k = 13; repeated bytes l = 14; uint32 u = 15; }`))
	schema := f.parsed(id).Parsed.(*client.ProtobufSchema)
	fields := strings.Fields(`"a":-# "b":-# "c":429496729# "d":-# "e":[#,1844674407370955161#] "f":-# "g":[#.5] "h":#.1 "n":{"x":#} "n":{"y":[#]}
		"s":"#" "t":false "m":{"-#":{"y":[#]}} "m":{"-#":{}} "k":{"#":"A"} "k":{"#":"B","":"A"} "l":["","AAA#"] "u":429496729#`)
	random := rand.New(rand.NewPCG(1, 0))
	var records []*kafkaproto.Record
	var want []string
	for range 300 {
		payload := []byte{0}
		for range random.IntN(20) {
			field := strings.ReplaceAll(fields[random.IntN(len(fields))], "#", fmt.Sprint(random.IntN(3)))
			payload = append(payload, must(schema.Encode(fmt.Appendf(nil, `{"one":{%s},"list":[{%[1]s}]}`, field), ""))[1:]...)
		}
		records = append(records, framed(id, string(payload)+"\x12"), framed(id, string(payload)))
		want = append(want, toJSON(protoValue(nil, protoreflect.ValueOf(must(schema.Unmarshal(payload))))))
	}
	f.add(records...)
	got := strings.Split(f.values(), "\n")
	expect(t, len(got), len(want))
	for i := range want {
		expect(t, got[i], want[i])
	}
}
