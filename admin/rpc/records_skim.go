package rpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

// Most records do not match a search. A Kafka client allocates for every byte that it reads and prefetches on all processors, which would
// delay the broker's clients. So a search first skims: it fetches one response at a time into a reused buffer, scans the records in place,
// and pauses. At the first match or error, the regular client takes over.

const (
	minSkimOffsets = 1000 // offsets of a partition
	skimBytes      = 256 << 10
	skimTimeout    = 5 * time.Second // for one response
	maxSkimPause   = 2 * time.Millisecond
	recordCost     = 64       // per-record overhead, in equivalent bytes
	yieldBytes     = 32 << 10 // of records, between yields of the processor
)

var errMatch = errors.New("a record matches")

type skimmer struct {
	stream *readStream
	topic  string
	dial   func(ctx context.Context, network, address string) (net.Conn, error)
	conns  map[string]net.Conn // by address
	buffer []byte
	record kgo.Record
	bytes  int // scanned since the last yield
}

// skim advances the remaining ranges past records that do not match the filter. It visits the partitions round-robin.
func (r *readStream) skim(client *kgo.Client, topic string) {
	var left []int32
	for p, span := range r.remaining {
		if span.End-span.Start >= minSkimOffsets {
			left = append(left, p)
		}
	}
	if len(left) == 0 {
		return
	}
	leaders := leadersOf(r.ctx, client, topic)
	s := skimmer{stream: r, topic: topic, conns: map[string]net.Conn{}}
	s.dial = client.OptValue(kgo.Dialer).(func(context.Context, string, string) (net.Conn, error))
	defer s.close()
	for len(left) > 0 {
		for _, p := range left {
			began := time.Now()
			if leaders[p] == "" || s.step(leaders[p], p) != nil || r.sendProgressIfDue() != nil || r.ctx.Err() != nil {
				return
			}
			time.Sleep(min(time.Since(began), maxSkimPause))
		}
		left = slices.DeleteFunc(left, func(p int32) bool { return r.remaining[p].Start >= r.remaining[p].End })
	}
}

// leadersOf returns the addresses of those leaders of a topic's partitions that are known.
func leadersOf(ctx context.Context, client *kgo.Client, topic string) map[int32]string {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	meta, err := req.RequestWith(ctx, client)
	if err != nil || len(meta.Topics) != 1 {
		return nil
	}
	addresses, leaders := map[int32]string{}, map[int32]string{}
	for _, b := range meta.Brokers {
		addresses[b.NodeID] = net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
	}
	for _, p := range meta.Topics[0].Partitions {
		leaders[p.Partition] = addresses[p.Leader]
	}
	return leaders
}

// step scans the records of one fetch response.
func (s *skimmer) step(leader string, partition int32) error {
	span := s.stream.remaining[partition]
	s.record.Topic = s.topic
	s.record.Partition = partition
	batches, err := s.fetch(leader, partition, span.Start)
	from := span.Start
	for err == nil && len(batches) > 0 && span.Start < span.End {
		var b kafkaproto.Batch
		if b, batches, err = kafkaproto.NextBatch(batches); err == nil {
			err = s.pass(b, &span)
		}
	}
	if s.stream.remaining[partition] = span; span.Start == from {
		return cmp.Or(err, io.ErrNoProgress)
	}
	return err
}

// pass advances the start of a range past a batch, or to its first matching record.
func (s *skimmer) pass(b kafkaproto.Batch, span *operations.OffsetRange) error {
	err := b.CheckCRC()
	if err == nil && !b.IsControl() {
		err = kafkaproto.Records(b, func(r kafkaproto.Record) error {
			if at := int64(r.Offset); at < span.Start || at >= span.End {
				return nil
			}
			s.record.Key, s.record.Value, s.record.Headers = r.Key, r.Value, s.record.Headers[:0]
			for _, h := range r.Headers {
				s.record.Headers = append(s.record.Headers, kgo.RecordHeader(h))
			}
			s.record.Offset = int64(r.Offset)
			s.record.Timestamp = time.UnixMilli(int64(r.Timestamp))
			matched, undecoded := s.stream.match(&s.record)
			if matched {
				return errMatch
			}
			if err := s.stream.ctx.Err(); err != nil {
				return err
			}
			s.stream.countUndecoded(undecoded)
			if s.bytes += len(r.Key) + len(r.Value) + recordCost; s.bytes >= yieldBytes {
				s.bytes = 0
				env.Yield()
			}
			s.stream.scanned++
			span.Start = int64(r.Offset) + 1
			return nil
		})
	}
	if err == nil {
		span.Start = min(max(span.Start, int64(b.NextOffset())), span.End)
	}
	return err
}

// fetch returns batches that are valid until the next call.
func (s *skimmer) fetch(leader string, partition int32, offset int64) ([]byte, error) {
	conn := s.conns[leader]
	if conn == nil {
		var err error
		if conn, err = s.dial(s.stream.ctx, "tcp", leader); err != nil {
			return nil, err
		}
		s.conns[leader] = conn
	}
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = partition, offset, skimBytes
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.MaxBytes = 11, skimBytes // the last version without tagged fields in its headers
	req.Topics = []kmsg.FetchRequestTopic{{Topic: s.topic, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	resp := kmsg.FetchResponse{Version: req.Version}
	body, err := s.exchange(conn, req)
	if err == nil {
		err = resp.ReadFrom(body)
	}
	switch {
	case err != nil:
		return nil, err
	case len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1:
		return nil, fmt.Errorf("no partition in a response with error %d", resp.ErrorCode)
	}
	got := &resp.Topics[0].Partitions[0]
	if got.ErrorCode != 0 {
		return nil, fmt.Errorf("error %d", got.ErrorCode)
	}
	return got.RecordBatches, nil
}

// exchange sends a request, and returns the body of the response.
func (s *skimmer) exchange(conn net.Conn, req kmsg.Request) ([]byte, error) {
	_ = conn.SetDeadline(time.Now().Add(skimTimeout)) // it fails only on a closed connection, like the write
	s.buffer = kmsg.NewRequestFormatter(kmsg.FormatterClientID(clientName)).AppendRequest(s.buffer[:0], req, 0)
	if _, err := conn.Write(s.buffer); err != nil {
		return nil, err
	}
	size, err := kafkaproto.ReadFrameSize(conn, math.MaxInt32)
	if err != nil {
		return nil, err
	}
	s.buffer = slices.Grow(s.buffer[:0], size)[:size]
	_, err = io.ReadFull(conn, s.buffer)
	return s.buffer[min(4, size):], err // without the correlation id
}

func (s *skimmer) close() {
	for _, conn := range s.conns {
		conn.Close()
	}
}
