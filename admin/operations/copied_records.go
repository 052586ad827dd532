package operations

import (
	"context"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/config"
)

// CopiedRecord is a record that is produced again with its original partition and timestamp.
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
	client *kgo.Client
	topic  string
	writer *chunkWriter
	plan   *fillPlan
	delay  time.Duration // delivery.delay.ms
	slot   atomic.Int64  // of the buffered records; see splitByDueTime
}

// maxCopiedBatch bounds a batch, and so a record before compression. It is just below the default of socket.request.max.bytes.
const maxCopiedBatch = 99 << 20

// CreateAndFill creates a topic, and returns a Filler for it. It is an error if the topic exists. The configs that could reject, alter or
// delete records apply only from Close on. A replication factor of -1 is the cluster's default.
func CreateAndFill(ctx context.Context, t Target, topic string, partitions int, replicas int16, configs map[string]string) (*Filler, error) {
	if partitions > math.MaxInt32 {
		return nil, fmt.Errorf("%d partitions", partitions)
	}
	client, err := t.Connect(ctx, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchMaxBytes(maxCopiedBatch))
	if err != nil {
		return nil, err
	}
	creator := topicCreator{client, t, CreateTopicOptions{Name: topic, Partitions: int32(partitions), ReplicationFactor: replicas}}
	plan, err := planFill(ctx, creator, configs)
	if err == nil {
		_, err = creator.create(ctx, plan.initial, false)
	}
	if err != nil {
		client.Close()
		return nil, fmt.Errorf("create topic %s: %w", topic, err)
	}
	return &Filler{client: client, topic: topic, writer: newChunkWriter(client), plan: plan, delay: config.DeliveryDelay(plan.final)}, nil
}

// Warnings describes the configs that the topic does not get because the cluster has no object store for them, or gets early.
func (f *Filler) Warnings() []string { return f.plan.warnings }

// Write writes a record. It blocks while too many are in flight. The error may be that of an earlier record.
func (f *Filler) Write(ctx context.Context, r CopiedRecord) error {
	if err := f.splitByDueTime(ctx, r.Timestamp); err != nil {
		return err
	}
	out := &kgo.Record{Topic: f.topic, Partition: r.Partition, Timestamp: r.Timestamp, Key: r.Key, Value: r.Value}
	for _, h := range r.Headers {
		out.Headers = append(out.Headers, kgo.RecordHeader{Key: h.Key, Value: h.Value})
	}
	return f.writer.write(ctx, out)
}

// splitByDueTime ends the open batches before a waiting record of another time slot, because a batch is due only when its newest record is.
// Each split costs a round trip, so the delay is divided into at most 1,000 slots.
func (f *Filler) splitByDueTime(ctx context.Context, appended time.Time) error {
	if f.delay == 0 || time.Since(appended) > f.delay {
		return nil
	}
	slot := appended.UnixMilli() / max(f.delay/1000, time.Second).Milliseconds()
	if f.slot.Swap(slot) == slot {
		return nil
	}
	return f.writer.flush(ctx)
}

// Written counts the records that were acknowledged, and the bytes of their keys and values.
func (f *Filler) Written() (records, bytes int64) {
	return f.writer.records.Load(), f.writer.bytes.Load()
}

// Close waits until all records are acknowledged, and then gives the topic its final configs. If it cannot apply them all, the error is
// ErrConfigsNotApplied.
func (f *Filler) Close(ctx context.Context) error {
	defer f.client.Close()
	defer f.writer.close()
	err := f.writer.flush(ctx)
	if err != nil {
		return err
	}
	return f.plan.apply(ctx, f.client, f.topic)
}
