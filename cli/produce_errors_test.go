package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This test fails if an upgrade of franz-go changes the debug log that retriedErrors parses.
func TestRetriedErrorsParseTheClientLog(t *testing.T) {
	t.Parallel()
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(2, "orders.eu-1", "payments", "healthy"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	retried, began := &retriedErrors{}, time.Now()
	client, err := kgo.NewClient(kgo.SeedBrokers(c.ListenAddrs()...), kgo.WithLogger(retried), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(10*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	want := map[string]*kerr.Error{"orders.eu-1": kerr.NotEnoughReplicas, "payments": kerr.KafkaStorageError, "healthy": nil}
	var records []*kgo.Record
	for topic, code := range want {
		records = append(records, &kgo.Record{Topic: topic}, &kgo.Record{Topic: topic, Partition: 1})
		if code != nil {
			c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Topic: topic, Partitions: []int32{1}, Err: code})
		}
	}
	if err := client.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
		t.Fatal(err)
	}
	for topic, code := range want {
		if got := retried.last(topic, began); got != code {
			t.Errorf("%s: got %v, want %v", topic, got, code)
		}
	}
	if err := retried.timeoutError("healthy", time.Hour); !strings.Contains(err.Error(), "cluster health") {
		t.Errorf("a timeout without a broker error has no next step: %v", err)
	}
}

// BenchmarkRetriedErrors measures the cost of the debug log in the worst case, one record per request.
func BenchmarkRetriedErrors(b *testing.B) {
	for _, logger := range []kgo.Logger{nil, &retriedErrors{}} {
		b.Run(fmt.Sprintf("enabled=%v", logger != nil), func(b *testing.B) {
			c := kfake.MustCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"))
			defer c.Close()
			client, err := kgo.NewClient(kgo.SeedBrokers(c.ListenAddrs()...), kgo.WithLogger(logger), kgo.ProducerLinger(0))
			if err != nil {
				b.Fatal(err)
			}
			defer client.Close()
			b.ReportAllocs()
			for b.Loop() {
				if err := client.ProduceSync(b.Context(), &kgo.Record{Topic: "orders"}).FirstErr(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
