package compat

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const benchOrderSchema = `{"type":"record","name":"Order","fields":[
	{"name":"id","type":"long"},
	{"name":"customer","type":{"type":"record","name":"Customer","fields":[{"name":"email","type":"string"},{"name":"session","type":"string"}]}},
	{"name":"note","type":["null","string"]},
	{"name":"items","type":{"type":"array","items":{"type":"record","name":"Item","fields":[
		{"name":"sku","type":"string"},{"name":"count","type":"int"},{"name":"price","type":"double"}]}}}]}`

// benchOrder returns about 200 bytes of benchOrderSchema, which has the id 1.
func benchOrder(random *rand.Rand) []byte {
	b := append(make([]byte, 0, 256), 0, 0, 0, 0, 1)
	long := func(n int) { b = binary.AppendVarint(b, int64(n)) }
	text := func(format string, args ...any) {
		s := fmt.Sprintf(format, args...)
		long(len(s))
		b = append(b, s...)
	}
	long(random.IntN(1e9))
	text("customer%d@example.com", random.IntN(1e6))
	text("%016x%016x", random.Uint64(), random.Uint64())
	long(1)
	text("leave the parcel at door %d of building %d", random.IntN(100), random.IntN(100))
	const items = 4
	long(items)
	for range items {
		text("article-%05d", random.IntN(50_000))
		long(1 + random.IntN(5))
		b = binary.LittleEndian.AppendUint64(b, math.Float64bits(float64(random.IntN(10_000))/100))
	}
	long(0)
	return b
}

// benchOrderJSON returns about 370 bytes of plain JSON with the fields of benchOrderSchema.
func benchOrderJSON(random *rand.Rand) []byte {
	b := fmt.Appendf(make([]byte, 0, 400), `{"id":%d,"customer":{"email":"customer%d@example.com","session":"%016x%016x"},`,
		random.IntN(1e9), random.IntN(1e6), random.Uint64(), random.Uint64())
	b = fmt.Appendf(b, `"note":"leave the parcel at door %d of building %d","items":[`, random.IntN(100), random.IntN(100))
	for range 4 {
		b = fmt.Appendf(b, `{"sku":"article-%05d","count":%d,"price":%.2f},`, random.IntN(50_000), 1+random.IntN(5), float64(random.IntN(10_000))/100)
	}
	return append(b[:len(b)-1], "]}"...)
}

const benchOrderJSONSchema = `{"properties":{"id":{"type":"integer"},"note":{"type":"string"},
	"customer":{"properties":{"email":{"type":"string"},"session":{"type":"string"}}},
	"items":{"type":"array","items":{"properties":{"sku":{"type":"string"},"count":{"type":"integer"},"price":{"type":"number"}}}}}}`

// BenchmarkIcebergBacklog measures the whole broker while it translates a backlog of lz4 batches into a directory.
func BenchmarkIcebergBacklog(t *testing.B) {
	const budget = 1 << 30
	for _, row := range []struct {
		mode, format          string
		partitions, megabytes int
		target                float64
	}{
		{"key_value", "AVRO", 12, 500, 50}, {"key_value", "AVRO", 12, 4000, 50}, {"key_value", "AVRO", 12, 8000, 50},
		{"schema", "AVRO", 12, 1000, 20}, {"schema", "AVRO", 1000, 1000, 20},
		{"columns", "AVRO", 12, 500, 20}, {"columns", "JSON", 12, 500, 20}, {"json", "JSON", 12, 500, 15}, {"text", "JSON", 12, 500, 50},
	} {
		t.Run(fmt.Sprintf("%s %s %d partitions %d MB", row.mode, row.format, row.partitions, row.megabytes), func(t *testing.B) {
			b := startBroker(t, "--set", "iceberg.warehouse.url=file://"+t.TempDir(), "--set", "schema.registry.listener=127.0.0.1:0",
				"--set", fmt.Sprint("node.memory.bytes=", budget))
			createTopic(t, b, "t", row.partitions)
			generate, text := benchOrder, benchOrderSchema
			configs := []kadm.AlterConfig{{Name: "iceberg.mode", Value: &row.mode}}
			if row.format == "JSON" {
				generate, text = benchOrderJSON, benchOrderJSONSchema
			}
			if row.format == "JSON" && row.mode == "columns" {
				configs = append(configs, kadm.AlterConfig{Name: "iceberg.json.subject", Value: new("t-value")})
			}
			schema, err := json.Marshal(map[string]string{"schema": text, "schemaType": row.format})
			noError(t, err)
			b.call("POST", "/schema-registry/subjects/t-value/versions", string(schema))
			records := produceBenchOrders(t, b, row.partitions, row.megabytes*1e6, generate)
			b.stop() // resets the peak memory
			b.start()

			before := cpuTime(t, b.pid())
			_, err = kadm.NewClient(openClient(t, b)).AlterTopicConfigs(t.Context(), configs, "t")
			noError(t, err)
			const translated = `streambus_iceberg_records_total{topic="t"}`
			eventuallyWithin(t, 10*time.Minute, "the table has all records", func() bool {
				time.Sleep(250 * time.Millisecond) // scrapes count as the broker's CPU time
				return strings.Contains(b.metricsPage(), translated) && metric(t, b, translated) == float64(records)
			})
			speed := float64(row.megabytes) / (cpuTime(t, b.pid()) - before).Seconds()
			peak := memory(t, b.pid(), "VmHWM")
			reportSpeed(t, speed >= row.target && peak < budget, "%.0f MB per CPU second, peak RSS %d MiB, %.0f MB of Parquet",
				speed, peak>>20, metric(t, b, `streambus_iceberg_bytes_total{topic="t"}`)/1e6)
		})
	}
}

func produceBenchOrders(t *testing.B, b *broker, partitions, bytes int, generate func(*rand.Rand) []byte) (records int) {
	client := openClient(t, b, kgo.DefaultProduceTopic("t"), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchMaxBytes(16<<10), kgo.ProducerBatchCompression(kgo.Lz4Compression()))
	defer client.Close()
	random := rand.New(rand.NewPCG(1, 1))
	for ; bytes > 0; records++ {
		r := &kgo.Record{Partition: int32(records / 64 % partitions), Value: generate(random)}
		bytes -= len(r.Value)
		client.Produce(t.Context(), r, func(_ *kgo.Record, err error) {
			if err != nil {
				t.Error(err)
			}
		})
	}
	noError(t, client.Flush(t.Context()))
	return records
}
