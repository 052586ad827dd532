package main

// Rows with JSON records of about 500 B: from Kafka's own clients, which limit the rate, and replayed by package bench, which does not.

import (
	"context"
	"maps"
	"time"

	"github.com/streambus/streambus/bench"
	"github.com/streambus/streambus/internal/testing/clickstream"
)

const (
	consumedSec = "consumed records/s"
	cpuConsumed = "CPU a consumed record"

	// The subjects with default settings, apart from noJoinDelay and, for Kafka, promptDeletion and promptRetention.
	stockSide  = "streambus-stock"
	stockKafka = "kafka-stock"

	stockPartitions = 12
	stockRate       = 10_000 // records/s of the latency rows
	replayRecords   = 32     // fill the Java producer's batch.size of 16 KiB

	// noJoinDelay keeps ConsumerPerformance from waiting three seconds for further members.
	noJoinDelay = "group.initial.rebalance.delay.ms=0"
	// smallWALFiles makes a round pay for sorting its batches, which begins only when a WAL file is full.
	smallWALFiles = "log.wal.file.bytes=8388608"
)

type stockCodec struct {
	name      string
	slowdown  int64   // of the client; divides the records of a round
	cpuTarget float64 // relative to Kafka, at the defaults
	sorted    bool    // its batches are small enough for StreamBus to sort them
}

var stockCodecs = []stockCodec{
	{"none", 1, 0.4, false}, {"lz4", 1, 0.4, false}, {"snappy", 1, 0.4, false}, {"zstd", 2, 0.55, true}, {"gzip", 4, 0.55, true},
}

// durability selects which brokers sync before they acknowledge.
type durability struct {
	name, title string
	streambus   string            // subject
	configs     map[string]string // of the topic
}

const defaultDurability = "default"

var durabilities = []durability{
	{defaultDurability, "only StreamBus syncs", stockSide, nil},
	{"unsynced", "neither syncs", "streambus-stock-never", nil},
	{"synced", "both sync", stockSide, map[string]string{"flush.messages": "1"}},
}

func stockRows() (rows []row) {
	for _, cluster := range []string{"", threeNodes} {
		for _, d := range durabilities {
			for _, codec := range stockCodecs {
				rows = append(rows, throughputRow(cluster, d, codec))
			}
			rows = append(rows, latencyRow(cluster, d, "latency", "none"), latencyRow(cluster, d, "latency-lz4", "lz4"))
		}
	}
	for _, codec := range stockCodecs {
		rows = append(rows, replayRow(codec.name))
	}
	return rows
}

// stockLoadFunc is the measured part of a round. The topic exists.
type stockLoadFunc func(context.Context, *suite, stockClient, bench.Target) (values, error)

func stockRow(cluster string, d durability, name, title string, load stockLoadFunc) row {
	nodes := "one node"
	if cluster != "" {
		nodes = "three nodes"
	}
	return row{
		name: "stock" + cluster + "-" + d.name + "-" + name, title: "Java clients, " + title + ", " + nodes + "; " + d.title,
		sides: [columns]string{ours: d.streambus + cluster, theirs: stockKafka + cluster}, warmUps: 1, sharesWarmUp: true, metersItself: true,
		round: func(ctx context.Context, u *suite, side string) (v values, err error) {
			client, err := u.stockClient(ctx)
			if err != nil {
				return nil, err
			}
			_, err = u.onTopic(ctx, side, stockPartitions, func(ctx context.Context, t bench.Target) (*bench.Result, error) {
				t.Configs = d.configs
				r, err := createTopic(ctx, t)
				if err != nil {
					return nil, err
				}
				began := time.Now()
				v, err = load(ctx, u, client, t)
				r.Seconds = time.Since(began).Seconds()
				return r, err
			})
			return v, err
		},
	}
}

func throughputRow(cluster string, d durability, codec stockCodec) row {
	if codec.sorted {
		d.streambus += "-sorted"
	}
	r := stockRow(cluster, d, codec.name, "compression "+codec.name, func(ctx context.Context, u *suite, c stockClient, t bench.Target) (values, error) {
		records := max(u.plan.size/10/clickstream.MeanBytes/codec.slowdown, 1)
		var v, consumed values
		producing, err := u.meter.measure(ctx, "produce", t.PIDs, u.plan.idlePeriod(), func() (err error) {
			v, err = c.produce(ctx, t, codec.name, records, unthrottled)
			return err
		})
		if err != nil {
			return nil, err
		}
		consuming, err := u.meter.measure(ctx, "consume", t.PIDs, 0, func() (err error) {
			consumed, err = c.consume(ctx, t, t.Topic, records)
			return err
		})
		maps.Copy(v, consumed)
		v[cpuRecord] = producing.microsPer(records)
		v[cpuConsumed] = consuming.microsPer(records)
		return v, err
	})
	var rateGoals, produceGoals, consumeGoals []goal
	if d.name == defaultDurability {
		produceGoals = []goal{ofKafkas(codec.cpuTarget)}
		consumeGoals = []goal{ofKafkas(0.55)}
		if codec.name == "none" {
			rateGoals = []goal{atLeast(theirs, 1, "Kafka's")}
		}
	}
	r.figures = []figure{
		{recordsSec, thousands, rateGoals}, {cpuRecord, unit("%.2f µs"), produceGoals},
		{consumedSec, thousands, nil}, {cpuConsumed, unit("%.2f µs"), consumeGoals},
	}
	return r
}

// createTopic creates a topic and writes a record to each partition, for which a broker may have to create files.
func createTopic(ctx context.Context, t bench.Target) (*bench.Result, error) {
	return bench.Produce(ctx, bench.ProduceOptions{Target: t, BatchRecords: 1, Acks: -1, Records: int64(t.Partitions)})
}

func latencyRow(cluster string, d durability, name, codec string) row {
	r := stockRow(cluster, d, name, "10,000 records/s, compression "+codec, func(ctx context.Context, u *suite, c stockClient, t bench.Target) (values, error) {
		records := int64(u.duration.Seconds() * stockRate)
		var v values
		used, err := u.meter.measure(ctx, "produce", t.PIDs, 0, func() (err error) {
			v, err = c.produce(ctx, t, codec, records, stockRate)
			return err
		})
		if err != nil {
			return nil, err
		}
		v[cpuRecord] = used.microsPer(warmUpRecords(stockRate) + records)
		return v, nil
	})
	var cpuGoals, latencyGoals []goal
	if d.name == defaultDurability {
		cpuGoals = []goal{ofKafkas(0.65)}
	} else {
		latencyGoals = []goal{atMost(theirs, 0.99, "below Kafka's")}
	}
	r.figures = []figure{{cpuRecord, unit("%.2f µs"), cpuGoals}, {p50, unit("%.0f ms"), nil}, {p99, unit("%.0f ms"), latencyGoals}}
	return r
}

func replayRow(codec string) row {
	return row{
		name: "replay-" + codec, title: "replay of a batch of 32 JSON records, compression " + codec + "; only StreamBus syncs",
		sides: [columns]string{stockSide, "ceiling-decompress", stockKafka}, reference: "a process that only decompresses",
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
