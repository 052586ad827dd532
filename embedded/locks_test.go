package embedded_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/embedded"
	"github.com/streambus/streambus/embedded/streambustest"
)

// BenchmarkLocks is the load of `make bench-locks`: replicated, compressed writes, read by consumers with a fetch session, by consumers
// that find the session cache full, and by consumers that request no session. Each client has its own partition and its own quotas, so a
// lock that two clients contend for belongs to a node or to a log directory.
func BenchmarkLocks(b *testing.B) {
	const partitions = 48
	c := streambustest.Start(b, embedded.Options{
		Nodes: 3, Dir: b.TempDir(), Topics: map[string]int{"orders": partitions}, Logger: slog.New(slog.DiscardHandler),
		Config: map[string]string{"max.incremental.fetch.session.cache.slots": "24", "log.wal.file.bytes": "67108864"},
	})
	dial := func(id string, opts ...kgo.Opt) *kgo.Client {
		client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(c.Addrs()...), kgo.ClientID(id), kgo.DisableClientMetrics())...)
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(client.Close)
		return client
	}
	setDefaultQuotas(b, kadm.NewClient(dial("admin")))

	ctx, stop := context.WithCancel(b.Context())
	var consumers, producers sync.WaitGroup
	var left, consumed atomic.Int64
	left.Store(int64(b.N))
	value := bytes.Repeat([]byte("order "), 200)
	b.ResetTimer()
	for p := range int32(partitions) {
		from := kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"orders": {p: kgo.NewOffset().AtStart()}})
		for i, opts := range [][]kgo.Opt{{from}, {from}, {from, kgo.DisableFetchSessions()}} {
			client := dial(fmt.Sprint("consumer-", p, "-", i), opts...)
			consumers.Go(func() {
				for ctx.Err() == nil {
					consumed.Add(int64(client.PollFetches(ctx).NumRecords()))
				}
			})
		}
		client := dial(fmt.Sprint("producer-", p), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
			kgo.ProducerBatchCompression(kgo.Lz4Compression()))
		producers.Go(func() {
			for left.Add(-1) >= 0 {
				if err := client.ProduceSync(ctx, &kgo.Record{Topic: "orders", Partition: p, Value: value}).FirstErr(); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	producers.Wait()
	b.StopTimer()
	stop()
	consumers.Wait()
	b.ReportMetric(float64(consumed.Load())/float64(b.N), "reads/op")
}

// setDefaultQuotas gives every client ID quotas that are measured but never reached.
func setDefaultQuotas(b *testing.B, admin *kadm.Client) {
	results, err := admin.AlterClientQuotas(b.Context(), []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "client-id"}},
		Ops: []kadm.AlterClientQuotaOp{
			{Key: "producer_byte_rate", Value: 1e12}, {Key: "consumer_byte_rate", Value: 1e12}, {Key: "request_percentage", Value: 1e6},
		},
	}})
	if err != nil || results[0].Err != nil {
		b.Fatal(results, err)
	}
}
