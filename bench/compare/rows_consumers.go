package main

// Rows about many consumers of small batches.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/bench"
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
		before, err := bench.Memory(b.pid())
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
		if _, err := b.load(ctx, topic, 0, readConcurrently(1)); err != nil {
			return nil, fmt.Errorf("healthy consumer: %w", err)
		}
		after, err := bench.Memory(b.pid())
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

var (
	groupsRecent = groupsRow("groups-recent", "still in the active WAL file", 25)
	groupsOlder  = groupsRow("groups-older", "after background sorting", 4)
)

// groupsRow has 20 consumers read a topic of the plan's size divided by divisor.
func groupsRow(name, state string, divisor int64) row {
	return row{
		name: name, title: "20 consumers each read 12 partitions of 1 KB batches from the page cache, " + state,
		sides: [columns]string{ours: onlySide, theirs: "kafka-tidy"}, warmUps: 1,
		begin: func(ctx context.Context, u *suite, side string) error {
			if err := u.end(side, false); err != nil { // start with an empty WAL
				return err
			}
			if err := fill(12, small, divisor)(ctx, u, side); err != nil || side == "kafka-tidy" {
				return err
			}
			_, err := u.pool[side].settled(ctx, u.plan.quiet)
			return err
		},
		round: func(ctx context.Context, u *suite, side string) (values, error) {
			return valuesOf(u.load(ctx, side, u.filled[side], 0, readConcurrently(20)))
		},
		figures: []figure{{cpuGB, unit("%.2f s"), []goal{atMost(theirs, 1, "Kafka's")}}},
	}
}

// readConcurrently has each consumer read the whole topic once.
func readConcurrently(consumers int) loadFunc {
	return func(ctx context.Context, t bench.Target) (*bench.Result, error) {
		start := time.Now()
		before, err := bench.CPUTime(t.PIDs[0])
		if err != nil {
			return nil, err
		}
		results := make([]*bench.Result, consumers)
		errs := make([]error, consumers)
		var all sync.WaitGroup
		for i := range consumers {
			all.Go(func() { results[i], errs[i] = bench.Consume(ctx, bench.ConsumeOptions{Target: t}) })
		}
		all.Wait()
		after, err := bench.CPUTime(t.PIDs[0])
		if err := errors.Join(append(errs, err)...); err != nil {
			return nil, err
		}
		total := &bench.Result{Seconds: time.Since(start).Seconds(), Broker: &bench.Process{CPUSeconds: (after - before).Seconds()}}
		for _, r := range results {
			total.Bytes += r.Bytes
		}
		return total, nil
	}
}
