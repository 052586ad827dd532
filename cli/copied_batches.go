package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

const (
	maxOpenBatchBytes = 32 * largeRecord // of all partitions
	batchAttempts     = 30
	batchRetryPause   = 250 * time.Millisecond // grows with each attempt
	batchTimeout      = 10 * time.Second
)

// batchProducer is an idempotent producer for timestamps that the Kafka client would change. It sends one batch at a time.
type batchProducer struct {
	client *kgo.Client
	topic  string
	done   func(records, bytes int64, err error) // receives the result of each batch

	mu       sync.Mutex
	producer *kmsg.InitProducerIDResponse
	metadata kadm.TopicDetail // zero after a failure
	open     map[int32]*openBatch
	buffered int
	failed   bool // the next sequence number is unknown
}

type openBatch struct {
	*kafkaproto.Builder
	bytes int64 // of keys and values
}

// produce sends a batch when it is full. size is that of the record with its headers.
func (p *batchProducer) produce(ctx context.Context, r *kgo.Record, size int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	b := p.open[r.Partition]
	if b == nil {
		b = &openBatch{Builder: kafkaproto.NewBuilder()}
		b.BaseSequence = 0
		p.open[r.Partition] = b
	}
	if b.Len()+size > largeRecord {
		p.send(ctx, r.Partition)
	}
	record := kafkaproto.Record{Timestamp: kafkaproto.Timestamp(r.Timestamp.UnixMilli()), Key: r.Key, Value: r.Value}
	for _, h := range r.Headers {
		record.Headers = append(record.Headers, kafkaproto.Header(h))
	}
	before := b.Len()
	b.Append(record)
	b.bytes += int64(len(r.Key) + len(r.Value))
	if p.buffered += b.Len() - before; p.buffered > maxOpenBatchBytes {
		p.sendAll(ctx)
	}
}

func (p *batchProducer) flush(ctx context.Context) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sendAll(ctx)
}

func (p *batchProducer) sendAll(ctx context.Context) {
	for _, partition := range slices.Sorted(maps.Keys(p.open)) {
		p.send(ctx, partition)
	}
}

func (p *batchProducer) send(ctx context.Context, partition int32) {
	b := p.open[partition]
	if b.Count() == 0 || p.failed {
		return
	}
	err := p.request(ctx, partition, b.Builder)
	for attempt := 1; err != nil && attempt < batchAttempts && ctx.Err() == nil; attempt++ {
		if rejected, ok := errors.AsType[*kerr.Error](err); ok && !rejected.Retriable {
			break
		}
		p.metadata = kadm.TopicDetail{}
		select {
		case <-ctx.Done():
		case <-time.After(time.Duration(attempt) * batchRetryPause):
		}
		err = p.request(ctx, partition, b.Builder)
	}
	if p.failed = err != nil; p.failed {
		p.done(0, 0, fmt.Errorf("partition %d: %w", partition, err))
		return
	}
	p.done(int64(b.Count()), b.bytes, nil)
	p.buffered -= b.Len()
	next := kafkaproto.NewBuilder() // Reset would keep the memory of every partition
	next.BaseSequence = (b.BaseSequence + int32(b.Count())) & math.MaxInt32
	*b = openBatch{Builder: next}
}

func (p *batchProducer) request(ctx context.Context, partition int32, b *kafkaproto.Builder) error {
	if err := p.prepare(ctx); err != nil {
		return err
	}
	target, ok := p.metadata.Partitions[partition]
	if !ok || target.Leader < 0 {
		return kerr.LeaderNotAvailable
	}
	b.Codec = kafkaproto.CodecSnappy
	b.ProducerID = kafkaproto.ProducerID(p.producer.ProducerID)
	b.ProducerEpoch = kafkaproto.ProducerEpoch(p.producer.ProducerEpoch)
	batch, err := b.Batch()
	if err != nil {
		return err
	}
	req := kmsg.NewPtrProduceRequest()
	req.Acks = -1
	req.TimeoutMillis = int32(batchTimeout.Milliseconds())
	req.Topics = []kmsg.ProduceRequestTopic{{
		Topic: p.topic, TopicID: p.metadata.ID, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: batch}},
	}}
	resp, err := req.RequestWith(ctx, p.client.Broker(int(target.Leader)))
	if err != nil {
		return err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return errors.New("the produce response has no partition")
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

// prepare requests the producer id and the topic's metadata, unless they are known.
func (p *batchProducer) prepare(ctx context.Context) error {
	if p.producer == nil {
		resp, err := kmsg.NewPtrInitProducerIDRequest().RequestWith(ctx, p.client)
		if err == nil {
			err = kerr.ErrorForCode(resp.ErrorCode)
		}
		if err != nil {
			return err
		}
		p.producer = resp
	}
	if p.metadata.Partitions != nil {
		return nil
	}
	metadata, err := kadm.NewClient(p.client).Metadata(ctx, p.topic)
	if err != nil {
		return err
	}
	p.metadata = metadata.Topics[p.topic]
	return p.metadata.Err
}
