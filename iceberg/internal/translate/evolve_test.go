package translate

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/schema/client"
	"github.com/streambus/streambus/internal/schema/formats"
	"github.com/streambus/streambus/kafkaproto"
)

func TestEvolutionInEitherOrder(t *testing.T) {
	for _, c := range []struct {
		name                        string
		format                      formats.Type
		oldSchema, oldValue, oldRow string
		newSchema, newValue, newRow string
		typ                         string
	}{
		{
			"promote, add, drop and reorder", client.Avro,
			array(record("R", "gone", array(`"int"`), "i", `"int"`, "f", `"float"`, "d", decimal(4, 0))),
			`[{"gone":[1,2],"i":-1,"f":0.5,"d":"\u00ff"}]`, `[{"d":-1,"f":0.5,"gone":[1,2],"i":-1}]`,
			array(record("R", "added", array(`"int"`), "d", decimal(30, 0), "f", `"double"`, "i", `"long"`)),
			`[{"added":[],"i":5000000000,"f":0.1,"d":"\u0001"}]`, `[{"added":[],"d":1,"f":0.1,"i":5000000000}]`,
			"list<struct<gone list<int>, i long, f double, d decimal(30, 0), added list<int>>>",
		},
		{
			"alias", client.Avro,
			record("R", "a", `"int"`), `{"a":1}`, `{"b":1}`,
			record("R", "b", `"int","aliases":["a"]`), `{"b":2}`, `{"b":2}`, "struct<b int>",
		},
		{
			"first field", client.Avro,
			record("R"), `{}`, `{}`,
			record("R", "a", `"int"`), `{"a":2}`, `{"a":2}`, "struct<_empty boolean, a int>",
		},
		{
			"union branch", client.Avro,
			`["int","string"]`, `{"string":"a"}`, `{"string":"a"}`,
			`["boolean","string"]`, `{"boolean":true}`, `{"boolean":true}`, "struct<int int, string string, boolean boolean>",
		},
		{
			"field number", client.Protobuf,
			message("int32 a = 1;"), `{"a":1}`, `{"b":1}`,
			message("int64 b = 1;"), `{"b":2}`, `{"b":2}`, "struct<b long>",
		},
		{
			"swapped and reused names", client.Protobuf,
			message("int32 a = 1; int32 b = 2; int32 c = 3;"), `{"a":1,"b":2,"c":3}`, `{"a":1,"b":2,"c":3}`,
			message("int32 b = 1; int32 a = 2; int32 d = 3; int32 c = 4;"), `{"b":1,"c":4}`, `{"a":0,"b":1,"c":4,"d":0}`,
			"struct<a int, b int, c int, d int>",
		},
		{
			"renumbered after a drop", client.Protobuf,
			message("int32 age = 1; int32 zip = 2;"), `{"age":1,"zip":2}`, `{"age":1,"zip":2}`,
			message("int32 zip = 1;"), `{"zip":3}`, `{"zip":3}`, "struct<age int, zip int>",
		},
		{
			"renumbered after an insertion", client.Protobuf,
			message("int32 zip = 1;"), `{"zip":3}`, `{"zip":3}`,
			message("int32 age = 1; int32 zip = 2;"), `{"age":1,"zip":2}`, `{"age":1,"zip":2}`, "struct<zip int, age int>",
		},
		{
			"number reused for another type", client.Protobuf,
			message("int32 a = 1;"), `{"a":1}`, `{"a":1}`,
			message("string b = 1;"), `{"b":"x"}`, `{"b":"x"}`, "struct<a int, b string>",
		},
		{
			"same number in another message", client.Protobuf,
			message("int32 a = 1;"), `{"a":1}`, `{"a":1}`,
			`syntax = "proto3"; message Other { string b = 1; }`, `{"b":"x"}`, `{"b":"x"}`, "struct<a int, b string>",
		},
		{
			"property", client.JSON,
			`{"properties":{"a":{"type":"integer"}}}`, `{"a":1}`, `{"a":1}`,
			`{"properties":{"b":{"type":"boolean"}}}`, `{"b":true}`, `{"b":true}`, "struct<a long, _additional_properties string, b boolean>",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			for first := range 2 {
				f := newFixture(t, true)
				records := []*kafkaproto.Record{f.encode(f.register(c.format, c.oldSchema), c.oldValue), f.encode(f.register(c.format, c.newSchema), c.newValue)}
				rows := []string{c.oldRow, c.newRow}
				f.add(&kafkaproto.Record{}, records[first], records[1-first])
				f.evolutions = 0
				f.add(records...)
				expect(t, f.evolutions, 0)
				f.expectReasons()
				expect(t, f.values(), strings.Join([]string{"null", rows[first], rows[1-first], c.oldRow, c.newRow}, "\n"))
				if first == 0 {
					expect(t, f.valueType(), c.typ)
				}
			}
		})
	}
}

func TestConcurrentChangesBothApply(t *testing.T) {
	f := newFlatFixture(t)
	late := framed(f.register(client.Avro, record("R", "a", decimal(9, 3))), "\x02a")
	e, _ := errors.AsType[*EvolveError](f.open().Add(0, late))
	f.add(framed(f.register(client.Avro, record("R", "a", decimal(9, 2))), "\x02b"))
	f.Layout = must(Evolve(f.Layout, e.Change))
	f.add(late)
	expect(t, f.evolutions, 1)
	f.expectTable("a decimal(9, 2), a__decimal_9_3 decimal(9, 3)", `{"a":98} {"a__decimal_9_3":97}`)
	for _, change := range []string{"", "{}", `{"value":{"kind":15,"fields":[null]}}`} {
		if _, err := Evolve(f.Layout, []byte(change)); err == nil {
			t.Errorf("applied %s", change)
		}
	}
}

func TestRandomRenamesConverge(t *testing.T) {
	for seed := range uint64(100) {
		random := rand.New(rand.NewPCG(seed, 0))
		f := newFixture(t, true)
		var records []*kafkaproto.Record
		for i := range 5 {
			subject := []string{"orders-value", fmt.Sprint("type", i%2), []string{"orders-value", "other"}[i%2]}[seed%3]
			names := random.Perm(6)
			n := random.Perm(6)
			if seed%2 == 0 {
				text := fmt.Sprintf(`syntax = "proto3"; message M { int32 f%d = %d; int32 f%d = %d; }`, names[0], n[0]+1, names[1], n[1]+1)
				records = append(records, f.encode(f.registerAs(subject, client.Protobuf, text), fmt.Sprintf(`{"f%d":7,"f%d":8}`, names[0], names[1])))
			} else {
				text := record("R", "f%d", `"int","aliases":["f%d"]`, "f%d", `"int","aliases":["f%d"]`)
				records = append(records, framed(f.registerAs(subject, client.Avro, fmt.Sprintf(text, names[0], n[0], names[1], n[1])), longs(7, 8)))
			}
		}
		random.Shuffle(len(records), func(i, j int) { records[i], records[j] = records[j], records[i] })
		for range 4 {
			f.evolutions = 0
			f.add(records...)
		}
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			f.t = t
			expect(t, f.evolutions, 0)
			f.expectReasons()
			values := f.values()
			expect(t, strings.Count(values, ":7")+strings.Count(values, ":8"), 2*20)
		})
	}
}

func TestOversizedSchemaBecomesDeadLetter(t *testing.T) {
	f := newFixture(t, true)
	properties := map[string]bool{}
	for i := range 600 {
		properties[fmt.Sprintf("%01000d", i)] = true
	}
	f.add(framed(f.register(client.JSON, `{"type":"object","properties":`+toJSON(properties)+`}`), "{}"))
	f.expectReasons("schema would take more")
}

func TestRenameInAMessageWhoseIndexAMapEntryMoves(t *testing.T) {
	const (
		entry    = `repeated TagsEntry tags = 1; message TagsEntry { option map_entry = true; string key = 1; string value = 2; }`
		siblings = `message Paid { int32 %s = 1; } message Refunded { int32 refunded = 1; }`
	)
	f := newFlatFixture(t)
	f.add(framed(f.register(client.Protobuf, message(fmt.Sprintf(siblings, "cents"))), "\x04\x00\x00\x08\x01"))
	f.add(framed(f.register(client.Protobuf, message(entry+fmt.Sprintf(siblings, "paid"))), "\x04\x00\x02\x08\x02"))
	f.expectTable("paid int", `{"paid":1} {"paid":2}`)
}
