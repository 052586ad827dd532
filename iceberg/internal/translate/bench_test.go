package translate

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/schema/client"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

const benchmarkRecords = 20000 // they repeat only far beyond the compressor's window

func order(r *rand.Rand) string {
	item := func() string {
		return fmt.Sprintf(`{"sku":"SKU-%08d","quantity":%d,"price":%.2f}`, r.IntN(1e5), r.IntN(9), r.Float64()*100)
	}
	return fmt.Sprintf(`{"id":"%016x%016x","time":%d,"status":%q,"customer":{"email":"user%d@example.com","street":"%d Station Road, Springfield"},`+
		`"items":[%s,%s,%s],"labels":{"channel":"web","campaign":"c%d"}}`,
		r.Uint64(), r.Uint64(), 17e11+r.Int64N(1e8), []string{"created", "paid", "shipped"}[r.IntN(3)], r.IntN(1e6), r.IntN(999), item(), item(), item(), r.IntN(50))
}

func BenchmarkKeyValue(b *testing.B) {
	for _, size := range []int{100, 1000} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			measure(b, newFixture(b, false), func(r *rand.Rand) *kafkaproto.Record {
				return &kafkaproto.Record{Value: []byte(order(r) + order(r) + order(r))[:size]}
			})
		})
	}
}

func orderSchemas() []client.Schema {
	const text = `{"type":"string"}`
	return []client.Schema{
		{Type: client.Avro, Text: record("Order", "id", text, "time", `"long"`, "status", text,
			"customer", record("Customer", "email", `["null","string"]`, "street", text),
			"items", array(record("Item", "sku", text, "quantity", `"int"`, "price", `"double"`)), "labels", `{"type":"map","values":"string"}`)},
		{Type: client.Protobuf, Text: message(`string id = 1; int64 time = 2; string status = 3; C customer = 4; repeated I items = 5; map<string, string> labels = 6;
			message C { string email = 1; string street = 2; } message I { string sku = 1; int32 quantity = 2; double price = 3; }`)},
		{Type: client.JSON, Text: fmt.Sprintf(`{"properties":{"id":%s,"time":{"type":"integer"},"status":%[1]s,"customer":{"properties":{"email":%[1]s,"street":%[1]s}},
			"items":{"type":"array","items":{"properties":{"sku":%[1]s,"quantity":{"type":"integer"},"price":{"type":"number"}}}},
			"labels":{"type":"object","additionalProperties":%[1]s}}}`, text)},
	}
}

func BenchmarkSchema(b *testing.B) {
	for _, s := range orderSchemas() {
		b.Run(string(s.Type), func(b *testing.B) {
			f := newFixture(b, true)
			id := f.register(s.Type, s.Text)
			measure(b, f, func(r *rand.Rand) *kafkaproto.Record { return f.encode(id, order(r)) })
		})
	}
}

func BenchmarkWithoutSchemaID(b *testing.B) {
	plain := func(r *rand.Rand) *kafkaproto.Record { return &kafkaproto.Record{Value: []byte(order(r))} }
	b.Run("text", func(b *testing.B) { measure(b, newFixtureOf(b, config.IcebergText), plain) })
	b.Run("json", func(b *testing.B) { measure(b, newFixtureOf(b, config.IcebergJSON), plain) })
	b.Run("json of 150 small fields", func(b *testing.B) {
		measure(b, newFixtureOf(b, config.IcebergJSON), func(r *rand.Rand) *kafkaproto.Record {
			value := []byte("{")
			for i := range 75 {
				value = fmt.Appendf(value, `"n%d":%d,"x%[1]d":%.3[3]f,`, i, r.IntN(1000), r.Float64())
			}
			value[len(value)-1] = '}'
			return &kafkaproto.Record{Value: value}
		})
	})
	for _, s := range orderSchemas() {
		b.Run("latest "+string(s.Type), func(b *testing.B) {
			f := newSubjectFixture(b)
			f.register(s.Type, s.Text)
			measure(b, f, plain)
		})
	}
}

// measure reports the bytes of keys and values for each second of the process's CPU time.
func measure(b *testing.B, f *fixture, generate func(*rand.Rand) *kafkaproto.Record) {
	random := rand.New(rand.NewPCG(1, 0))
	records := make([]*kafkaproto.Record, benchmarkRecords)
	for i := range records {
		r := generate(random)
		r.Key = fmt.Append(nil, random.IntN(1e8))
		r.Offset = kafkaproto.Offset(i)
		r.Timestamp = 17e11 + kafkaproto.Timestamp(i/3)
		records[i] = r
	}
	f.add(records[0])
	var in, out float64
	f.MemoryBytes = 32 << 20
	f.Put = func(deadLetters bool, c objstore.Content) (string, error) {
		expect(b, deadLetters, false)
		out += float64(c.Size())
		return "", nil
	}
	start := env.UsedCPU()
	for b.Loop() {
		tr := f.open()
		for _, r := range records {
			if err := tr.Add(0, r); err != nil {
				b.Fatal(err)
			}
			in += float64(len(r.Key) + len(r.Value))
		}
		f.close(tr)
	}
	b.ReportMetric(in/1e6/(env.UsedCPU()-start).Seconds(), "MB/cpu-s")
	b.ReportMetric(in/float64(b.N*benchmarkRecords), "B/record")
	b.ReportMetric(in/out, "compression")
}
