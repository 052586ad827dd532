package main

// Rows with JSON records of about 500 B: from Kafka's own clients, which limit the rate, and replayed by package bench, which does not.

import (
	"context"

	"github.com/streambus/streambus/admin/bench"
	"github.com/streambus/streambus/internal/testing/clickstream"
)

const (
	// The subjects with default settings, apart from noJoinDelay and, for Kafka, promptDeletion and promptRetention.
	stockSide  = "streambus-stock"
	stockKafka = "kafka-stock"

	stockPartitions = 12
	replayRecords   = 32 // fill the Java producer's batch.size of 16 KiB

	noJoinDelay = "group.initial.rebalance.delay.ms=0"
)

func stockRows() []row {
	rows := []row{replicatedRow}
	for _, codec := range bench.Compressions {
		rows = append(rows, replayRow(codec))
	}
	return rows
}

// replicatedRow complements the headline with compression.
var replicatedRow = row{
	name: "stock-x3-lz4", title: "Java producer, compression lz4, three nodes; only StreamBus syncs",
	sides: [columns]string{ours: stockSide + threeNodes, theirs: stockKafka + threeNodes}, warmUps: 1, sharesWarmUp: true, metersItself: true,
	figures: []figure{{recordsSec, thousands, nil}, {cpuRecord, unit("%.2f µs"), []goal{ofKafkas(0.5)}}},
	round: func(ctx context.Context, u *suite, side string) (v values, err error) {
		_, err = u.onTopic(ctx, side, stockPartitions, func(ctx context.Context, t bench.Target) (*bench.Result, error) {
			r, err := createTopic(ctx, t)
			if err != nil {
				return nil, err
			}
			used, err := u.meter.measure(ctx, "produce", t.PIDs, u.plan.idlePeriod(), func() (err error) {
				v, err = u.runStock(ctx, stockStream, t, u.duration, "compression.type=lz4")
				return err
			})
			if err != nil {
				return nil, err
			}
			v[cpuRecord] = used.microsPer(int64(v[recordCount]))
			r.Seconds = used.elapsed.Seconds()
			return r, nil
		})
		return v, err
	},
}

func replayOptions(codec string) bench.ProduceOptions {
	return bench.ProduceOptions{Values: clickstream.Events(replayRecords), BatchRecords: replayRecords, Compression: codec, Connections: stockPartitions, Acks: -1}
}

// createTopic creates a topic and writes a record to each partition, for which a broker may have to create files.
func createTopic(ctx context.Context, t bench.Target) (*bench.Result, error) {
	return bench.Produce(ctx, bench.ProduceOptions{Target: t, BatchRecords: 1, Acks: -1, Records: int64(t.Partitions)})
}

func replayRow(codec string) row {
	return row{
		name: "replay-" + codec, title: "replay of a batch of 32 JSON records, compression " + codec + "; only StreamBus syncs",
		sides:   [columns]string{ours: stockSide, theirs: stockKafka},
		warmUps: 1, sharesWarmUp: true, metersItself: true,
		round: func(ctx context.Context, u *suite, side string) (values, error) {
			load := u.produce(replayOptions(codec))
			return valuesOf(u.onTopic(ctx, side, stockPartitions, func(ctx context.Context, t bench.Target) (r *bench.Result, err error) {
				used, err := u.meter.measure(ctx, "produce", t.PIDs, u.plan.idlePeriod(), func() (err error) {
					r, err = load(ctx, t)
					return err
				})
				if err == nil && r.Broker != nil && r.Records > 0 {
					r.Broker.MicrosPerRecord = used.microsPer(r.Records)
				}
				return r, err
			}))
		},
		figures: []figure{{recordsSec, thousands, nil}, {cpuRecord, unit("%.2f µs"), nil}},
	}
}
