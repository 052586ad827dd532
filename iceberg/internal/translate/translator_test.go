package translate

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/internal/schema/client"
	"github.com/streambus/streambus/internal/schema/formats"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

const dayMillis = 86400000

func TestKeyValueRows(t *testing.T) {
	f := newFixture(t, false)
	fields := append(f.Layout.Schema.Fields, optional("reason", spec.List, optional("element", spec.Int)))
	slices.Reverse(fields)
	assignIDs(fields, 100)
	f.Layout.Schema.Fields = fields
	tr := f.open()
	for _, r := range []kafkaproto.Record{
		{Offset: 1, Timestamp: dayMillis, Key: []byte{}, Value: []byte("a"), Headers: []kafkaproto.Header{{Key: "a\xff"}, {Value: []byte{}}}},
		{Offset: 2, Timestamp: -1},
		{Offset: 3, Timestamp: math.MaxInt64, Value: []byte{}},
	} {
		expect(t, tr.Add(7, &r), nil)
	}
	expect(t, tr.Reject(7, &kafkaproto.Record{Value: []byte("b")}, "bad\xff"), nil)
	files := f.close(tr)
	expect(t, fmt.Sprint(len(files), files[0].Partition, files[1].Partition, files[1].Records), "2 {true 1 } {false 0 } 2")
	expect(t, toJSON(f.read(f.Layout.Schema, f.rows)),
		`[{"headers":[{"key":"a�"},{"key":"","value":""}],"key":"","offset":1,"partition":7,"timestamp":86400000000,"value":"61"},`+
			`{"headers":[],"offset":2,"partition":7},{"headers":[],"offset":3,"partition":7,"value":""}]`)
	expect(t, toJSON(f.read(DeadLetterSchema(), f.deadLetters)), `[{"headers":[],"offset":0,"partition":7,"reason":"bad�","timestamp":0,"value":"62"}]`)
}

func TestUnusableLayoutFails(t *testing.T) {
	for want, damage := range map[string]func(*Layout){
		`no column "key"`:     func(l *Layout) { l.Schema.Fields[3].Name = "x" },
		`required column "x"`: func(l *Layout) { l.Schema.Fields[0].Name = "x" },
		"mapping is invalid":  func(l *Layout) { l.Mapping = "null" },
	} {
		f := newFixture(t, true)
		damage(&f.Layout)
		if _, err := New(t.Context(), f.Options); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestFileLimitAndFailedUpload(t *testing.T) {
	f := newFixture(t, false)
	tr := f.open()
	for day := range kafkaproto.Timestamp(maxFiles) {
		expect(t, tr.Add(0, &kafkaproto.Record{Timestamp: day * dayMillis}), nil)
	}
	for day := kafkaproto.Timestamp(maxFiles); day < minRows; day++ {
		if err := tr.Add(0, &kafkaproto.Record{Timestamp: day * dayMillis}); err != nil {
			t.Fatal(err)
		}
	}
	expect(t, tr.Add(0, &kafkaproto.Record{Timestamp: -1}), ErrFull)
	expect(t, tr.Add(0, &kafkaproto.Record{}), nil)
	files := f.close(tr)
	expect(t, len(files), maxFiles+1)
	expect(t, files[maxFiles].Transform, spec.Unpartitioned)
	expect(t, files[maxFiles].Records, minRows-maxFiles)

	outage := errors.New("outage")
	f.Put = func(bool, objstore.Content) (string, error) { return "", outage }
	tr = f.open()
	large := &kafkaproto.Record{Value: make([]byte, f.MemoryBytes)}
	must(rand.NewChaCha8([32]byte{}).Read(large.Value))
	expect(t, tr.Add(0, large), nil)
	expect(t, errors.Is(tr.Add(0, large), outage), true)
	_, _, err := tr.Close()
	expect(t, errors.Is(err, outage), true)
}

func TestOnlyDefiniteRegistryResponsesCauseDeadLetters(t *testing.T) {
	f := newFixture(t, true)
	tr := f.open()
	for _, f.status = range []int{200, 401, 403, 404, 429, 500, 503} {
		if tr.Add(0, framed(9, "")) == nil {
			t.Fatalf("no error for status %d", f.status)
		}
	}
	f.status = 0
	for range 2 {
		f.requests = 0
		expect(t, tr.Add(0, framed(9, "")), nil)
	}
	expect(t, f.requests, 0)
	f.close(tr)
	f.add(&kafkaproto.Record{Value: []byte{}}, framed(f.register(client.Avro, `"R"`, formats.Reference{Name: "R", Subject: "r", Version: 9}), ""))
	f.expectReasons("Schema not found", "Schema not found", "no schema id", `reference "R"`)
}

func TestReferencesAndHeaderIDs(t *testing.T) {
	for format, texts := range map[formats.Type][2]string{
		client.Avro:     {record("R", "x", `"int"`), record("M", "r", `"R"`)},
		client.Protobuf: {`syntax = "proto3"; message R { int32 x = 1; }`, `syntax = "proto3"; import "R"; message M { R r = 1; }`},
		client.JSON:     {`{"$id":"https://example.com/r","properties":{"x":{"type":"integer"}}}`, `{"properties":{"r":{"$ref":"R"}}}`},
	} {
		f := newFixture(t, true)
		f.register(format, texts[0])
		const value = `{"r":{"x":1}}`
		r := f.encode(f.register(format, texts[1], formats.Reference{Name: "R", Subject: "r", Version: 1}), value)
		for _, header := range [][]byte{r.Value[:5], {0: 1, 16: 2}} {
			f.add(&kafkaproto.Record{Value: r.Value[5:], Headers: []kafkaproto.Header{{Key: "__value_schema_id", Value: header}}})
		}
		expect(t, f.values(), value+"\n"+value)
	}
}

func liveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func TestMemoryIsBounded(t *testing.T) {
	for _, c := range []struct{ columns, days, records int }{{1, 1, 30000}, {1, 30, 20000}, {1500, 1, 1500}, {1500, 50, 50}} {
		f := newFixture(t, true)
		var fields []string
		size := max(1000/c.columns, 8)
		for i := range c.columns {
			fields = append(fields, fmt.Sprint("f", i), fmt.Sprintf(`{"type":"fixed","name":"F%d","size":%d}`, i, size))
		}
		r := framed(f.register(client.Avro, record("R", fields...)), strings.Repeat("x", size*c.columns))
		f.add(r)
		f.Put = func(bool, objstore.Content) (string, error) { return "", nil }
		random := rand.NewChaCha8([32]byte{})
		runtime.GC() // the second collection empties pools
		before := liveHeap()
		tr := f.open()
		var peak, records int64
		for i := range c.records {
			must(random.Read(r.Value[5:]))
			r.Timestamp = kafkaproto.Timestamp(i % c.days * dayMillis)
			expect(t, tr.Add(0, r), nil)
			if i%(c.records/15) == 0 {
				peak = max(peak, liveHeap()-before)
			}
		}
		files := f.close(tr)
		for _, file := range files {
			records += file.Records
		}
		expect(t, records, int64(c.records))
		if t.Logf("%+v: %d files, %d bytes of memory", c, len(files), peak); peak > f.MemoryBytes {
			t.Errorf("more than %d bytes", f.MemoryBytes)
		}
	}
}

func TestAwaitedSchemaCausesNoDeadLetter(t *testing.T) {
	f := newFixture(t, true)
	f.AwaitSchemas = true
	tr := f.open()
	expect(t, errors.Is(tr.Add(0, framed(9, "")), ErrUnknownSchema), true)
	expect(t, tr.Add(0, &kafkaproto.Record{Value: []byte{}}), nil)
	f.close(tr)
	f.expectReasons("no schema id")
}
