package main

// Each batch goes to a random partition, as if it had its own producer, which is the worst order for shared files.

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/streambus/streambus/admin/bench"
	"github.com/streambus/streambus/internal/network/rawconn"
	"github.com/streambus/streambus/internal/system/env"
)

const (
	producers    = 8       // each has a connection with one request in flight
	requestBytes = 1 << 20 // on average, if there are enough partitions
)

type load struct {
	broker  *broker
	topics  []topic
	value   []byte
	keys    int64 // distinct ones
	sockets []net.Conn
	conns   []*rawconn.Conn

	mu        sync.Mutex // guards the following during write
	random    *rand.Rand
	latencies []time.Duration
}

// newLoad creates the topics and connects the producers.
func newLoad(ctx context.Context, b *broker, topics []topic, valueBytes int, keys int64) (*load, error) {
	err := b.create(ctx, topics...)
	if err != nil {
		return nil, err
	}
	l := &load{broker: b, topics: topics, value: bench.DistinctValues(valueBytes)(), keys: keys, random: rand.New(rand.NewPCG(1, 1))}
	for range producers {
		socket, err := net.Dial("tcp", b.address)
		if err != nil {
			l.close()
			return nil, err
		}
		l.sockets = append(l.sockets, socket)
		l.conns = append(l.conns, rawconn.New(socket, socket, rawconn.Options{ClientID: "ageing", MaxResponseBytes: 1 << 20}))
	}
	return l, nil
}

func (l *load) close() {
	for _, socket := range l.sockets {
		socket.Close()
	}
}

// tail consumes a topic until ctx ends. One is enough for every WAL file to have had a reader, which affects its recycling.
func (l *load) tail(ctx context.Context, topic string) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(l.broker.address), kgo.ConsumeTopics(topic), kgo.FetchMinBytes(100_000))
	if err != nil {
		return err
	}
	defer client.Close()
	for {
		err := client.PollFetches(ctx).Err()
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return fmt.Errorf("consume %s: %w", topic, err)
		}
	}
}

func (l *load) replaceTemporaryTopic(ctx context.Context) error {
	t := &l.topics[slices.IndexFunc(l.topics, func(t topic) bool { return t.kind == temporary })]
	_, err := l.broker.admin.DeleteTopic(ctx, t.name())
	if err != nil {
		return fmt.Errorf("delete topic %s: %w", t.name(), err)
	}
	t.number++
	return l.broker.create(ctx, *t)
}

func (l *load) deleteRecords(ctx context.Context) error {
	ends, err := l.broker.admin.ListEndOffsets(ctx, topic{kind: repartition}.name())
	if err != nil {
		return err
	}
	deleted, err := l.broker.admin.DeleteRecords(ctx, ends.Offsets())
	return errors.Join(err, deleted.Error())
}

// batch returns a batch with one record. All have the same size.
func (l *load) batch() []byte {
	const lengthAt, lengthEnd, crcAt, crcEnd = 8, 12, 17, 21
	record := kmsg.Record{Key: binary.BigEndian.AppendUint32(nil, uint32(l.random.Int64N(l.keys))), Value: l.value}
	record.Length = int32(len(record.AppendTo(nil)) - 1)
	now := time.Now().UnixMilli()
	header := kmsg.RecordBatch{
		Magic: 2, PartitionLeaderEpoch: -1, FirstTimestamp: now, MaxTimestamp: now,
		ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, NumRecords: 1,
	}
	b := record.AppendTo(header.AppendTo(nil))
	binary.BigEndian.PutUint32(b[lengthAt:], uint32(len(b)-lengthEnd))
	binary.BigEndian.PutUint32(b[crcAt:], crc32.Checksum(b[crcEnd:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}

// request returns a request and the size of its batches. It has at most one batch for each partition, with a probability that is
// proportional to the partition's traffic.
func (l *load) request() (*kmsg.ProduceRequest, int64) {
	batch := l.batch()
	scale := requestBytes / float64(len(batch))
	for _, t := range l.topics {
		scale = min(scale, float64(t.partitions)/t.share)
	}
	var entries []kmsg.ProduceRequestTopic
	for len(entries) == 0 {
		for _, t := range l.topics {
			name := t.name()
			for i := range t.partitions {
				if l.random.Float64() < scale*t.share/float64(t.partitions) {
					entries = append(entries, kmsg.ProduceRequestTopic{Topic: name, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: i, Records: batch}}})
				}
			}
		}
	}
	l.random.Shuffle(len(entries), func(i, j int) { entries[i], entries[j] = entries[j], entries[i] })
	return &kmsg.ProduceRequest{Version: 9, Acks: -1, TimeoutMillis: 60_000, Topics: entries}, int64(len(entries) * len(batch))
}

// produce sends one request. A full disk is an error.
func (l *load) produce(conn *rawconn.Conn, req *kmsg.ProduceRequest) error {
	began := time.Now()
	var resp kmsg.ProduceResponse
	err := conn.RoundTrip(req, &resp)
	if err != nil {
		return fmt.Errorf("produce: %w", err)
	}
	latency := time.Since(began)
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != 0 {
				return fmt.Errorf("produce to %s-%d: %w", t.Topic, p.Partition, kerr.ErrorForCode(p.ErrorCode))
			}
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.latencies = append(l.latencies, latency)
	return nil
}

// write produces at least the given bytes, at no more than rate MB/s.
func (l *load) write(ctx context.Context, bytes int64, rate float64) (written int64, err error) {
	defer context.AfterFunc(ctx, l.close)()
	began := time.Now()
	next := func() (req *kmsg.ProduceRequest, due time.Time) {
		l.mu.Lock()
		defer l.mu.Unlock()
		if written >= bytes {
			return nil, due
		}
		req, size := l.request()
		written += size
		return req, began.Add(time.Duration(float64(written)/rate) * time.Microsecond)
	}
	group, ctx := errgroup.WithContext(ctx)
	for _, conn := range l.conns {
		group.Go(func() error {
			for ctx.Err() == nil {
				req, due := next()
				if req == nil {
					return nil
				}
				env.Sleep(ctx, env.System().Clock, time.Until(due))
				err := l.produce(conn, req)
				if err != nil {
					return err
				}
			}
			return ctx.Err()
		})
	}
	err = group.Wait()
	return written, err
}
