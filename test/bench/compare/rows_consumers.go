package main

// Rows about consumers that stall or lag.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/bench"
)

const (
	memoryAdded = "added memory"
	memoryPeak  = "peak memory"

	// withBudget is the subject whose memory budget is budgetBytes.
	withBudget  = "streambus-budget"
	budgetBytes = 512 << 20
)

var stalledConsumers = row{
	name: "stalled-60", title: "60 consumers that do not read their response, 200 partitions, batches of 220 B",
	sides: [columns]string{ours: onlySide}, most: 1, round: stalledRound(60, 1),
	figures: []figure{{memoryAdded, unit("%.0f MB"), []goal{below(200, "200 MB")}}},
}

var manyStalledConsumers = row{
	name: "stalled-600", title: "600 such consumers with 8 fetches each, a budget of 512 MiB",
	sides: [columns]string{ours: withBudget}, most: 1, round: stalledRound(600, 8),
	figures: []figure{{memoryPeak, unit("%.0f MB"), []goal{below(mb(budgetBytes), "the budget")}}},
}

// stalledRound starts its own broker, because peak memory counts from the start of a process.
func stalledRound(consumers, fetches int) func(context.Context, *suite, string) (values, error) {
	return func(ctx context.Context, u *suite, side string) (_ values, err error) {
		b, err := u.start(ctx, side)
		if err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, b.stop(err != nil)) }()
		const topic = "stalled"
		partitions := u.plan.spread / 5
		batches := bench.ProduceOptions{BatchRecords: 1, RecordSize: 150, Connections: 4, InFlight: 5, Acks: 1}
		if _, err := b.load(ctx, topic, partitions, write(batches, u.plan.size/60)); err != nil {
			return nil, err
		}
		before, err := bench.Memory(b.PID())
		if err != nil {
			return nil, err
		}
		requests := fetchFromStart(topic, partitions, fetches)
		conns := make([]net.Conn, consumers)
		for i := range conns {
			if conns[i], err = net.Dial("tcp", b.place.address(0)); err != nil {
				return nil, err
			}
			defer conns[i].Close()
			_ = conns[i].SetDeadline(time.Now().Add(u.plan.rowTimeout))
			if _, err := conns[i].Write(requests); err != nil {
				return nil, err
			}
		}
		for _, c := range conns {
			if _, err := c.Read(make([]byte, 1)); err != nil {
				return nil, fmt.Errorf("a consumer got no response: %w", err)
			}
		}
		if _, err := b.load(ctx, topic, 0, readTopic); err != nil {
			return nil, fmt.Errorf("healthy consumer: %w", err)
		}
		after, err := bench.Memory(b.PID())
		if err != nil {
			return nil, err
		}
		return values{memoryAdded: mb(after.Peak - before.RSS), memoryPeak: mb(after.Peak)}, nil
	}
}

// fetchFromStart encodes count fetches of all partitions, with the Java consumer's default limits.
func fetchFromStart(topic string, partitions int32, count int) []byte {
	t := kmsg.FetchRequestTopic{Topic: topic}
	for p := range partitions {
		t.Partitions = append(t.Partitions, kmsg.FetchRequestTopicPartition{Partition: p, PartitionMaxBytes: 1 << 20})
	}
	req := &kmsg.FetchRequest{Version: 4, ReplicaID: -1, MaxWaitMillis: 500, MinBytes: 1, MaxBytes: 50 << 20, Topics: []kmsg.FetchRequestTopic{t}}
	return bytes.Repeat(kmsg.NewRequestFormatter().AppendRequest(nil, req, 1), count)
}

// laggingConsumer reads each topic only once, so that it finds the data where the write path has left it: in memory or only on disk.
var laggingConsumer = row{
	name: "lagging", title: "a consumer catches up on half the size in batches of 16 KB, 12 partitions; only StreamBus syncs",
	sides: [columns]string{ours: stockSide, theirs: stockKafka}, warmUps: 1, sharesWarmUp: true, metersItself: true,
	round: func(ctx context.Context, u *suite, side string) (values, error) {
		backlog := bench.ProduceOptions{BatchRecords: replayRecords, RecordSize: 500, Connections: stockPartitions, InFlight: 5, Acks: -1}
		return valuesOf(u.onTopic(ctx, side, stockPartitions, func(ctx context.Context, t bench.Target) (*bench.Result, error) {
			written, err := write(backlog, max(u.plan.size/2, 1))(ctx, t)
			if err != nil || written.Errors > 0 {
				return written, err
			}
			var r *bench.Result
			used, err := u.meter.measure(ctx, "consume", t.PIDs, 0, func() (err error) {
				r, err = readTopic(ctx, t)
				return err
			})
			if err == nil {
				r.Broker.CPUSeconds = used.cpu().Seconds()
				r.Seconds += written.Seconds // for Kafka's warm-up; the rates are already computed
			}
			return r, err
		}))
	},
	figures: []figure{{cpuGB, unit("%.2f s"), nil}, {gbSec, unit("%.2f"), nil}},
}

func readTopic(ctx context.Context, t bench.Target) (*bench.Result, error) {
	return bench.Consume(ctx, bench.ConsumeOptions{Target: t})
}
