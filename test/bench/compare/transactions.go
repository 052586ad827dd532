package main

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/streambus/streambus/admin/bench"
)

// The transaction benchmarks use Kafka's Java client, because its backoff between transactions affects real applications.

//go:embed TransactionLoad.java
var transactionLoad []byte

// transactionOptions are what a load of transactions differs in.
type transactionOptions struct {
	producers int
	offsets   bool // each transaction also commits an offset
}

// run puts one load on a topic, and reads the broker's CPU time when measuring begins and ends.
func (j *loadProcess) run(ctx context.Context, t bench.Target, o transactionOptions, warmUp, duration time.Duration) (*bench.Result, error) {
	if _, err := fmt.Fprintln(j.stdin, t.Bootstrap[0], t.Topic, o.producers, o.offsets, warmUp.Milliseconds(), duration.Milliseconds()); err != nil {
		return nil, err
	}
	var cpu [2]time.Duration
	for i, want := range []string{"measuring", "measured"} {
		line, err := j.line(ctx)
		if err == nil && line != want {
			err = fmt.Errorf("the load generator printed %q, expected %q", line, want)
		}
		if err == nil {
			cpu[i], err = bench.CPUTime(t.PIDs[0])
		}
		if err != nil {
			return nil, err
		}
	}
	line, err := j.line(ctx)
	if err != nil {
		return nil, err
	}
	r := &bench.Result{Broker: &bench.Process{PIDs: t.PIDs, CPUSeconds: (cpu[1] - cpu[0]).Seconds()}}
	return r, json.Unmarshal([]byte(line), r)
}

// transactions is a load of the suite's JVM, which is started for the first.
func (u *suite) transactions(o transactionOptions) loadFunc {
	return func(ctx context.Context, t bench.Target) (*bench.Result, error) {
		first := bench.ProduceOptions{Target: t, BatchRecords: 1, Acks: -1, Records: int64(t.Partitions)} // makes the topic
		if r, err := bench.Produce(ctx, first); err != nil || r.Errors > 0 || ctx.Err() != nil {
			return r, err
		}
		if u.java == nil {
			var err error
			if u.java, err = u.startJavaLoad(ctx, "TransactionLoad.java", transactionLoad, "-Xmx512m"); err != nil {
				return nil, err
			}
		}
		return u.java.run(ctx, t, o, u.plan.warmUp, u.duration)
	}
}

func transactionsRound(o transactionOptions) func(context.Context, *suite, string) (values, error) {
	return func(ctx context.Context, u *suite, side string) (values, error) {
		r, err := u.onTopic(ctx, side, bulkPartitions, u.transactions(o))
		if err != nil {
			return nil, err
		}
		if r.Records == 0 {
			return nil, errors.New("no transaction was committed")
		}
		return values{
			commitsSec: r.RecordsSec, p50: float64(r.Latency.P50) / 1e3, p99: float64(r.Latency.P99) / 1e3,
			cpuCommit: r.Broker.CPUSeconds * 1e6 / float64(r.Records),
		}, nil
	}
}

const (
	commitsSec = "commits/s"
	cpuCommit  = "CPU a commit"
)

// transactionsRow compares with a Kafka that syncs nothing.
func transactionsRow(name, title string, wanted float64, o transactionOptions) row {
	return row{
		name: name, title: title + ", a record of 100 B each, `always`; Kafka does not sync",
		sides: [columns]string{ours: "streambus", theirs: "kafka-tidy"}, warmUps: 1,
		round: transactionsRound(o),
		figures: []figure{
			{commitsSec, thousands, []goal{above(wanted, thousands(wanted)), atLeast(theirs, 3, "3 x Kafka")}},
			{cpuCommit, unit("%.0f µs"), []goal{atMost(theirs, 0.5, "half of Kafka's")}},
			{p50, unit("%.2f ms"), nil},
			{p99, unit("%.2f ms"), nil},
		},
	}
}

var (
	transactionsOne     = transactionsRow("txn-one", "transactions of one Java producer", 400, transactionOptions{producers: 1})
	transactionsOffsets = transactionsRow("txn-offsets", "the same, each with an offset", 300, transactionOptions{producers: 1, offsets: true})
	transactionsMany    = transactionsRow("txn-many", "transactions of 16 Java producers", 2000, transactionOptions{producers: 16})
)
