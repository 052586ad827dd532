package translate

import (
	"encoding/binary"
	"errors"
	"slices"
	"testing"

	"github.com/streambus/streambus/internal/schema/client"
	"github.com/streambus/streambus/kafkaproto"
)

func TestMetadataColumnNeverChanges(t *testing.T) {
	f := newFlatFixture(t)
	before := toJSON(f.Layout.Schema.Fields[0])
	r := f.encode(f.register(client.Avro, record("R", "offset", `["null","int"]`)), `{"offset":null}`)
	r.Offset = 1
	r.Timestamp = 2
	r.Key = f.encode(f.registerAs("orders-key", client.Avro, avroInt), "3").Value
	r.Headers = []kafkaproto.Header{{Key: "h"}}
	f.add(&kafkaproto.Record{Timestamp: -1}, r)
	expect(t, toJSON(f.Layout.Schema.Fields[0]), before)
	expect(t, toJSON(f.read(f.Layout.Schema, f.rows)), `[{"_kafka":{"headers":[],"offset":0,"partition":0,"tombstone":true}},`+
		`{"_kafka":{"headers":[{"key":"h"}],"key":"000000000206","offset":1,"partition":0,"timestamp":2000,"tombstone":false},"_key":3}]`)
}

func TestTypedKeys(t *testing.T) {
	f := newFlatFixture(t)
	value := f.encode(f.register(client.Avro, record("R", "_key", avroString)), `{"_key":"v"}`).Value
	key := func(subject, schema, text string) []byte {
		return f.encode(f.registerAs(subject, client.Avro, schema), text).Value
	}
	id := key("orders-key", record("K", "id", avroInt, "n", avroInt), `{"id":1,"n":2}`)
	f.add(
		&kafkaproto.Record{Key: id[:len(id)-1], Value: value},
		&kafkaproto.Record{Key: id},
		&kafkaproto.Record{Key: id[:len(id)-1], Value: value},
		&kafkaproto.Record{Key: id[5:], Value: value, Headers: []kafkaproto.Header{{Key: "__key_schema_id", Value: id[:5]}}},
		&kafkaproto.Record{Key: key("orders-key", avroString, `"k"`), Value: value},
		&kafkaproto.Record{Key: key("other", avroInt, "3"), Value: value},
		&kafkaproto.Record{Key: []byte("plain"), Value: value},
	)
	f.expectTable("_key__string string, _key struct<id int, n int>, _key__string_2 string",
		`{"_key__string":"v"} {"_key":{"id":1,"n":2}} {"_key__string":"v"} {"_key":{"id":1,"n":2},"_key__string":"v"} `+
			`{"_key__string":"v","_key__string_2":"k"} {"_key__string":"v"} {"_key__string":"v"}`)
}

func TestDeniedKeyOfATableWithTypedKeysIsADeadLetter(t *testing.T) {
	f := newFlatFixture(t)
	key := f.encode(f.registerAs("com.acme.Key", client.Avro, record("Key", "id", avroInt)), `{"id":1}`).Value
	denied := f.encode(f.registerAs("com.acme.Other", client.Avro, record("Other", "id", avroInt)), `{"id":2}`).Value
	f.MayUseSchema = func(_, _, recordName string) bool { return recordName == "Key" }
	f.add(&kafkaproto.Record{Key: denied}, &kafkaproto.Record{Key: key}, &kafkaproto.Record{Key: denied})
	f.expectReasons("key: schema 2: no DESCRIBE permission")
}

func TestSchemaModeKeepsBinaryKeys(t *testing.T) {
	f := newFixture(t, true)
	r := f.encode(f.register(client.Avro, avroInt), "1")
	r.Key = f.encode(f.registerAs("orders-key", client.Avro, avroInt), "2").Value
	f.add(r)
	f.expectTable("value int", `{"value":1}`)
}

func TestLongKeysAreNotRecordsOfAnotherSubject(t *testing.T) {
	const long = 1<<24 | 0x808001 // schema 1, and the int 8192
	for subject, want := range map[string]string{"customers-key": "{}", "orders-key": `{"_key":{"id":8192}}`} {
		f := newFlatFixture(t)
		f.registerAs(subject, client.Avro, record("Key", "id", avroInt))
		f.add(&kafkaproto.Record{Key: binary.BigEndian.AppendUint64(nil, long)})
		_, rows := f.topLevel()
		expect(t, rows, want)
	}
}

func TestNumericKeysCauseFewRequestsAndNoWait(t *testing.T) {
	f := newFlatFixture(t)
	f.AwaitSchemas = true
	tr := f.open()
	for n := range uint64(1000) {
		expect(t, tr.Add(0, &kafkaproto.Record{Key: binary.BigEndian.AppendUint64(nil, n<<24)}), nil)
	}
	expect(t, f.requests, 3*maxUnknownKeyIDs)
	f.registerAs("orders-key", client.Avro, avroInt)
	expect(t, errors.Is(f.open().Add(0, &kafkaproto.Record{Key: framed(9, "").Value}), ErrUnknownSchema), true)
}

func TestForeignSchemaIDsStopKeysAndValues(t *testing.T) {
	f := newFlatFixture(t)
	f.ForeignIDs = errors.New("foreign")
	long := binary.BigEndian.AppendUint64(nil, 1<<24)
	for _, r := range []*kafkaproto.Record{framed(1, "\x02"), {Key: framed(1, "\x02").Value}, {Key: long}} {
		expect(t, errors.Is(f.open().Add(0, r), f.ForeignIDs), true)
	}
	expect(t, f.open().Add(0, &kafkaproto.Record{Key: []byte("text")}), nil)

	f = newSubjectFixture(t)
	f.register(client.Avro, record("Order", "id", avroInt))
	f.ForeignIDs = errors.New("foreign")
	f.add(&kafkaproto.Record{Key: slices.Concat(long, long), Value: []byte(`{"id":7}`)}) // a UUID
	_, rows := f.topLevel()
	expect(t, rows, `{"id":7}`)
}
