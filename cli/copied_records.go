package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/registry/topicconfig"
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
	client  *kgo.Client
	topic   string
	writer  *chunkWriter
	configs *map[string]string // applied by Close; a pointer keeps Filler comparable
	delay   time.Duration      // delivery.delay.ms
	slot    atomic.Int64       // of the buffered records; see splitByDueTime
}

// CreateAndFill creates a topic, with properties of its own, and returns a Filler for it. It is an error if the topic exists.
func CreateAndFill(ctx context.Context, t Target, topic string, partitions int, configs map[string]string) (*Filler, error) {
	return CreateAndFillReplicated(ctx, t, topic, partitions, -1, configs)
}

// maxCopiedBatch bounds a batch, and so a record before compression. It is just below the default of socket.request.max.bytes.
const maxCopiedBatch = 99 << 20

// fillConfigs apply while a topic is filled, so that it accepts every record that it once held, with its timestamp.
var fillConfigs = map[string]string{
	"max.message.bytes":               strconv.Itoa(math.MaxInt32),
	"message.timestamp.type":          "CreateTime",
	"message.timestamp.before.max.ms": strconv.FormatInt(math.MaxInt64, 10),
	"message.timestamp.after.max.ms":  strconv.FormatInt(math.MaxInt64, 10),
}

// CreateAndFillReplicated is CreateAndFill with a replication factor; -1 is the cluster's default.
func CreateAndFillReplicated(ctx context.Context, t Target, topic string, partitions int, replicas int16, configs map[string]string) (*Filler, error) {
	if partitions > math.MaxInt32 {
		return nil, fmt.Errorf("%d partitions", partitions)
	}
	f := &Filler{topic: topic, configs: &configs, delay: config.DeliveryDelay(configs)}
	own := map[string]*string{}
	for _, layer := range []map[string]string{configs, fillConfigs} {
		for name, value := range layer {
			own[name] = &value
		}
	}
	// The schema registry's configs would reject the records. The owner is never restored, because an incomplete copy would assign ids twice.
	maps.DeleteFunc(own, func(name string, _ *string) bool { return topicconfig.IsKey(name) })
	delete(own, config.DeliveryDelayKey) // it would replace the timestamps, from which the records are due
	var err error
	f.client, err = t.Connect(ctx, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchMaxBytes(maxCopiedBatch))
	if err != nil {
		return nil, err
	}
	if _, err := kadm.NewClient(f.client).CreateTopic(ctx, int32(partitions), replicas, own, topic); err != nil {
		f.client.Close()
		return nil, fmt.Errorf("create topic %s: %w", topic, err)
	}
	f.writer = newChunkWriter(f.client)
	return f, nil
}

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

// Close waits until all records are acknowledged, and then gives the topic its final configs.
func (f *Filler) Close(ctx context.Context) error {
	defer f.client.Close()
	defer f.writer.close()
	return errors.Join(f.writer.flush(ctx), f.applyConfigs(ctx))
}

// applyConfigs reverts fillConfigs, and restores schema id validation and the delivery delay.
func (f *Filler) applyConfigs(ctx context.Context) error {
	var changes []kadm.AlterConfig
	for name := range fillConfigs {
		change := kadm.AlterConfig{Op: kadm.DeleteConfig, Name: name}
		if value, ok := (*f.configs)[name]; ok {
			change = kadm.AlterConfig{Op: kadm.SetConfig, Name: name, Value: &value}
		}
		changes = append(changes, change)
	}
	for name, value := range *f.configs {
		if topicconfig.IsKey(name) && name != topicconfig.OwnerKey || name == config.DeliveryDelayKey {
			changes = append(changes, kadm.AlterConfig{Op: kadm.SetConfig, Name: name, Value: &value})
		}
	}
	responses, err := kadm.NewClient(f.client).AlterTopicConfigs(ctx, changes, f.topic)
	for _, r := range responses {
		err = errors.Join(err, r.Err)
	}
	if err != nil {
		return fmt.Errorf("set the configs of topic %s: %w", f.topic, err)
	}
	return nil
}
