package main

// The load keeps about 72% of the disk's capacity, so that the file system is at least three quarters full:
//
//	topics       share of the traffic   removed by
//	long-*       60%                    retention, after one pass
//	short-*      30%                    retention, after a third of a pass
//	temporary-*   5%                    deleting the topic, twice in each pass
//	repartition   3%                    DeleteRecords, after each sixteenth of a pass
//	compacted     2%                    compaction by key
//
// Each batch goes to a random partition, as if it had its own producer, which is the worst order for shared files. Retention is by size,
// so that the result does not depend on the machine's speed. The topics have different segment sizes, and so expire at different times.

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/internal/rawconn"
)

const (
	// partitionsPerPercent gives all partitions the same traffic.
	partitionsPerPercent = 2
	maxRequestBytes      = 4 << 20
	minSegmentBytes      = 1 << 20
	repartitionTopic     = "repartition"
	temporaryPercent     = 5
)

type partition struct {
	topic string
	index int32
}

type load struct {
	admin      *kadm.Client
	conn       *rawconn.Conn
	random     *rand.Rand
	value      []byte
	keys       int64 // distinct ones
	partitions []partition
	temporary  int // number of the current temporary topic
}

func newLoad(ctx context.Context, admin *kadm.Client, conn net.Conn, capacity int64, batchBytes int, deletes bool) (_ *load, err error) {
	perPass := capacity / 100 / partitionsPerPercent // of one partition
	l := &load{
		admin: admin, random: rand.New(rand.NewPCG(1, 1)),
		conn:  rawconn.New(conn, conn, rawconn.Options{ClientID: "ageing", MaxResponseBytes: 1 << 20}),
		value: bytes.Repeat([]byte{'x'}, batchBytes), keys: max(perPass/8/int64(batchBytes), 1),
	}
	if deletes {
		err = errors.Join(
			l.create(ctx, l.temporaryTopic(), temporaryPercent, nil),
			l.create(ctx, repartitionTopic, 3, map[string]*string{"segment.bytes": segmentBytes(perPass / 16)}),
			l.create(ctx, "compacted", 2, map[string]*string{"segment.bytes": segmentBytes(perPass / 16), "cleanup.policy": new("compact")}),
		)
	}
	for i := range int64(10) {
		err = errors.Join(err,
			l.create(ctx, fmt.Sprint("long-", i), 6, retention(perPass, perPass/(5+i))),
			l.create(ctx, fmt.Sprint("short-", i), 3, retention(perPass/3, perPass/3/(3+i))))
	}
	return l, err
}

func segmentBytes(n int64) *string { return new(strconv.FormatInt(max(n, minSegmentBytes), 10)) }

// retention returns the configs with which a partition has the given size on average.
func retention(size, segment int64) map[string]*string {
	return map[string]*string{"segment.bytes": segmentBytes(segment), "retention.bytes": new(strconv.FormatInt(size-segment/2, 10))}
}

func (l *load) temporaryTopic() string { return fmt.Sprint("temporary-", l.temporary) }

func (l *load) create(ctx context.Context, topic string, percent int32, configs map[string]*string) error {
	if _, err := l.admin.CreateTopic(ctx, percent*partitionsPerPercent, 1, configs, topic); err != nil {
		return fmt.Errorf("create topic %s: %w", topic, err)
	}
	for i := range percent * partitionsPerPercent {
		l.partitions = append(l.partitions, partition{topic, i})
	}
	return nil
}

func (l *load) replaceTemporaryTopic(ctx context.Context) error {
	old := l.temporaryTopic()
	if _, err := l.admin.DeleteTopic(ctx, old); err != nil {
		return fmt.Errorf("delete topic %s: %w", old, err)
	}
	l.partitions = slices.DeleteFunc(l.partitions, func(p partition) bool { return p.topic == old })
	l.temporary++
	return l.create(ctx, l.temporaryTopic(), temporaryPercent, nil)
}

func (l *load) deleteRecords(ctx context.Context) error {
	ends, err := l.admin.ListEndOffsets(ctx, repartitionTopic)
	if err != nil {
		return err
	}
	deleted, err := l.admin.DeleteRecords(ctx, ends.Offsets())
	return errors.Join(err, deleted.Error())
}

// retained returns the size of all partitions.
func (l *load) retained(ctx context.Context) (int64, error) {
	dirs, err := l.admin.DescribeBrokerLogDirs(ctx, 1, nil)
	return dirs.Size(), errors.Join(err, dirs.Error())
}

// batch returns a batch with one record.
func (l *load) batch() []byte {
	const lengthAt, lengthEnd, crcAt, crcEnd = 8, 12, 17, 21
	record := kmsg.Record{Key: strconv.AppendInt(nil, l.random.Int64N(l.keys), 10), Value: l.value}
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

// produce sends one request, and returns the acknowledged bytes. A full disk is an error.
func (l *load) produce() (acknowledged int64, err error) {
	batch := l.batch()
	req := kmsg.ProduceRequest{Version: 9, Acks: -1, TimeoutMillis: 60_000}
	for _, i := range l.random.Perm(len(l.partitions))[:min(len(l.partitions), maxRequestBytes/len(batch))] {
		p := l.partitions[i]
		req.Topics = append(req.Topics, kmsg.ProduceRequestTopic{
			Topic: p.topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: p.index, Records: batch}},
		})
	}
	var resp kmsg.ProduceResponse
	if err := l.conn.RoundTrip(&req, &resp); err != nil {
		return 0, fmt.Errorf("produce: %w", err)
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			switch err := kerr.ErrorForCode(p.ErrorCode); err {
			case nil:
				acknowledged += int64(len(batch))
			case kerr.NotLeaderForPartition, kerr.UnknownTopicOrPartition: // it has just been created
			default:
				return 0, fmt.Errorf("produce to %s-%d: %w", t.Topic, p.Partition, err)
			}
		}
	}
	return acknowledged, nil
}

// write produces at least the given bytes, at no more than rate MB/s.
func (l *load) write(ctx context.Context, bytes int64, rate float64) (written int64, err error) {
	for began := time.Now(); written < bytes && ctx.Err() == nil; {
		n, err := l.produce()
		if err != nil {
			return 0, err
		}
		written += n
		env.Sleep(ctx, env.System().Clock, time.Duration(float64(written)/rate)*time.Microsecond-time.Since(began))
	}
	return written, ctx.Err()
}
