package cli

import (
	"context"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// CopiedRecord is a record that is written again as it was: to its partition, with its time.
type CopiedRecord struct {
	Partition  int32
	Timestamp  time.Time
	Key, Value []byte // nil for null
	Headers    []CopiedHeader
}

// CopiedHeader is one header of a record.
type CopiedHeader struct {
	Key   string
	Value []byte
}

// Filler fills a topic that it has created.
type Filler struct {
	client  *kgo.Client
	topic   string
	mu      sync.Mutex
	failed  error
	records int64
	bytes   int64
}

// CreateAndFill creates a topic, with properties of its own, and returns a Filler for it. It is an error if the topic exists.
func CreateAndFill(ctx context.Context, t Target, topic string, partitions int, configs map[string]string) (*Filler, error) {
	client, err := t.Connect(ctx, kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchMaxBytes(1<<20),
		kgo.RecordDeliveryTimeout(time.Minute), kgo.MaxBufferedRecords(100_000), kgo.MaxBufferedBytes(64<<20))
	if err != nil {
		return nil, err
	}
	own := map[string]*string{}
	for name, value := range configs {
		own[name] = &value
	}
	if partitions > math.MaxInt32 {
		return nil, fmt.Errorf("%d partitions", partitions)
	}
	if _, err := kadm.NewClient(client).CreateTopic(ctx, int32(partitions), -1, own, topic); err != nil {
		client.Close()
		return nil, fmt.Errorf("create topic %s: %w", topic, err)
	}
	return &Filler{client: client, topic: topic}, nil
}

// Write writes a record. It waits while too many are on their way. The error may be that of an earlier record.
func (f *Filler) Write(ctx context.Context, r CopiedRecord) error {
	out := &kgo.Record{Partition: r.Partition, Timestamp: r.Timestamp, Key: r.Key, Value: r.Value}
	for _, h := range r.Headers {
		out.Headers = append(out.Headers, kgo.RecordHeader{Key: h.Key, Value: h.Value})
	}
	f.client.Produce(ctx, out, func(r *kgo.Record, err error) {
		f.mu.Lock()
		defer f.mu.Unlock()
		if err != nil && f.failed == nil {
			f.failed = err
		}
		f.records, f.bytes = f.records+1, f.bytes+int64(len(r.Key)+len(r.Value))
	})
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.failed
}

// Written counts the records that were acknowledged, and the bytes of their keys and values.
func (f *Filler) Written() (records, bytes int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.records, f.bytes
}

// Close waits until all records are acknowledged.
func (f *Filler) Close(ctx context.Context) error {
	defer f.client.Close()
	if err := f.client.Flush(ctx); err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.failed
}
