package main

import (
	"context"
	"fmt"

	"github.com/streambus/streambus/admin/bench"
)

// The rows here go through client libraries: members of the newer kinds of groups, and gRPC.

// clientLoad is such a load of package bench.
type clientLoad func(context.Context, bench.ClientOptions) (*bench.Result, error)

// byClient gives a load the plan's duration and the address of the side's admin listener.
func (u *suite) byClient(side string, load clientLoad, o bench.ClientOptions) loadFunc {
	return func(ctx context.Context, t bench.Target) (*bench.Result, error) {
		o.Target, o.Duration, o.Admin = t, u.duration, u.pool[side].place.address(2)
		return load(ctx, o)
	}
}

// memberRound has a new group read what the row has filled in, so many records at a time.
func memberRound(load clientLoad, records int) func(context.Context, *suite, string) (values, error) {
	return func(ctx context.Context, u *suite, side string) (values, error) {
		u.count++
		o := bench.ClientOptions{Group: fmt.Sprintf("group-%d", u.count), Records: records}
		return valuesOf(u.load(ctx, side, u.filled[side], 0, u.byClient(side, load, o)))
	}
}

func valuesOf(r *bench.Result, err error) (values, error) {
	if err != nil {
		return nil, err
	}
	return loadValues(r), nil
}

func batchesOf(records int) bench.ProduceOptions {
	o := bulk(1)
	o.BatchRecords = records
	return o
}

var (
	shareBulk = row{
		name: "share-bulk", title: "a member of a share group, 500 x 100 B at a time, `always`; Kafka does not sync",
		sides: [columns]string{ours: "streambus", theirs: "kafka-tidy"}, warmUps: 1,
		begin: fill(1, batchesOf(500), 2), round: memberRound(bench.Share, 500),
		figures: []figure{
			{recordsSec, thousands, []goal{above(100_000, "100,000"), atLeast(theirs, 1, "not below Kafka")}},
			{cpuRecord, unit("%.2f µs"), nil},
		},
	}
	shareOne = row{
		name: "share-one", title: "the same, one record at a time",
		sides: shareBulk.sides, warmUps: 1, begin: fill(1, batchesOf(1), 400), round: memberRound(bench.Share, 1),
		figures: []figure{
			{recordsSec, thousands, []goal{atLeast(theirs, 5, "5 x Kafka")}},
			{cpuRecord, unit("%.0f µs"), nil},
		},
	}
	consumerGroup = row{
		name: "consumer-group", title: "a member of a consumer group (KIP-848) that commits after each poll, 1000 x 100 B, `always`; Kafka does not sync",
		sides: shareBulk.sides, warmUps: 1, begin: fill(bulkPartitions, bulk(1), 1), round: memberRound(bench.ConsumeByClient, 0),
		figures: []figure{{recordsSec, thousands, nil}, {cpuRecord, unit("%.3f µs"), nil}},
	}
)

// kafkaPort is the side of the same broker to which franz-go speaks Kafka's protocol.
const kafkaPort = "franz-go on the Kafka port"

var grpcFigures = []figure{{recordsSec, thousands, []goal{atLeast(beside, 1.0/3, "a third")}}, {cpuRecord, unit("%.3f µs"), nil}}

var grpcProduce = row{
	name: "grpc-produce", title: "one stream of gRPC that writes, 1000 x 100 B a message, `never`",
	sides: [columns]string{ours: onlySide, beside: kafkaPort}, reference: kafkaPort, warmUps: 1, figures: grpcFigures,
	round: func(ctx context.Context, u *suite, side string) (values, error) {
		load := bench.ProduceByGRPC
		if side == kafkaPort {
			side, load = onlySide, bench.ProduceByClient
		}
		return valuesOf(u.onTopic(ctx, side, bulkPartitions, u.byClient(side, load, bench.ClientOptions{})))
	},
}

var grpcRead = row{
	name: "grpc-read", title: "one stream of gRPC that reads, 1000 x 100 B a message",
	sides: grpcProduce.sides, reference: kafkaPort, warmUps: 1, figures: grpcFigures,
	begin: func(ctx context.Context, u *suite, side string) error {
		if side == kafkaPort {
			return nil
		}
		return fill(bulkPartitions, bulk(1), 1)(ctx, u, side)
	},
	round: func(ctx context.Context, u *suite, side string) (values, error) {
		load := bench.ConsumeByGRPC
		if side == kafkaPort {
			side, load = onlySide, bench.ConsumeByClient
		}
		return valuesOf(u.load(ctx, side, u.filled[side], 0, u.byClient(side, load, bench.ClientOptions{})))
	},
}
