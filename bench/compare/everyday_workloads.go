package main

import (
	"context"
	_ "embed"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/streambus/streambus/bench"
	"github.com/streambus/streambus/bench/internal/paced"
)

var (
	//go:embed EverydayLoad.java
	everydayJava []byte
	//go:embed everyday_load.py
	everydayPython []byte
)

type library string

const (
	java       library = "Java"
	librdkafka library = "librdkafka"
	ownDriver  library = "own"
)

type workload struct {
	client     library
	id, title  string
	partitions int32
	load       string // see EverydayLoad.java
	properties string // of the client, separated by spaces; all others have their defaults
}

func (w workload) name() string { return w.id + "/" + string(w.client) }

const commitProperties = "group.id=everyday enable.auto.commit=false"

var workloads = []workload{
	{java, "one-partition", "One busy partition", 1, "stream", ""},
	{librdkafka, "one-partition", "One busy partition", 1, "stream", ""},
	{java, "twelve-partitions", "Twelve busy partitions", 12, "stream", ""},
	{java, "send-and-wait", "Send and wait", 1, "wait", "linger.ms=0"},
	{librdkafka, "send-and-wait", "Send and wait", 1, "wait", "linger.ms=0"},
	{java, "acks-1", "Send and wait with `acks=1`", 1, "wait", "linger.ms=0 acks=1"},
	{librdkafka, "acks-1", "Send and wait with `acks=1`", 1, "wait", "linger.ms=0 acks=1"},
	{java, "commit", "Commit each record", 1, "commit", commitProperties},
	{librdkafka, "commit", "Commit each record", 1, "commit", commitProperties},
	{ownDriver, "steady", "2,000 raw requests/s on one connection: median / p99", 1, "", ""},
	{java, "replay", "Replay batches of 1 KB", 48, "replay", "fetch.max.wait.ms=1"},
}

// replayedRecords of 500 bytes are in the topic of a replay, two in each batch.
const replayedRecords = 60_000

// workloadRounds runs a workload that often, on a new topic. Deleting it would end StreamBus's WAL file, so it stays, except after a warm-up
// and after each round that could fill the disk.
func (u *everydayRun) workloadRounds(ctx context.Context, side string, w workload, n int) (rounds []values, err error) {
	b := u.pool[side]
	u.count++
	t := b.target(fmt.Sprint("round-", u.count), w.partitions)
	if _, err := b.load(ctx, t.Topic, t.Partitions, w.createTopic); err != nil {
		return nil, err
	}
	for len(rounds) == 0 || len(rounds) < n && w.load != "stream" {
		var v values
		if w.client == ownDriver {
			v, err = steadyLatency(ctx, b, t.Topic, 2*u.duration)
		} else {
			v, err = u.clientRate(ctx, t, w)
		}
		if err != nil {
			return nil, err
		}
		rounds = append(rounds, v)
	}
	if w.load == "stream" || u.warms {
		err = u.remove(ctx, side, t.Topic)
	}
	if err != nil || len(rounds) == n {
		return rounds, err
	}
	rest, err := u.workloadRounds(ctx, side, w, n-len(rounds))
	return append(rounds, rest...), err
}

func (w workload) createTopic(ctx context.Context, t bench.Target) (*bench.Result, error) {
	if w.load != "replay" {
		return createTopic(ctx, t)
	}
	return bench.Produce(ctx, bench.ProduceOptions{Target: t, BatchRecords: 2, RecordSize: 500, Connections: 12, InFlight: 20, Acks: -1, Records: replayedRecords})
}

func (u *everydayRun) clientRate(ctx context.Context, t bench.Target, w workload) (_ values, err error) {
	c := u.clients[w.client]
	if c == nil && w.client == java {
		c, err = u.startJavaLoad(ctx, "EverydayLoad.java", everydayJava, "-Xms1g", "-Xmx1g", "-XX:+UseParallelGC")
	} else if c == nil {
		c, err = u.startLoad("everyday_load.py", everydayPython, u.python)
	}
	if err != nil {
		return nil, err
	}
	u.clients[w.client] = c
	if _, err := fmt.Fprintln(c.stdin, w.load, t.Topic, u.duration.Milliseconds(), "bootstrap.servers="+t.Bootstrap[0], w.properties); err != nil {
		return nil, err
	}
	line, err := c.line(ctx)
	if err != nil {
		return nil, err
	}
	rate, err := strconv.ParseFloat(line, 64)
	return values{recordsSec: rate}, err
}

// steadyLatency runs the steady producer on the leader of a topic's only partition. The first quarter of the time does not count.
func steadyLatency(ctx context.Context, b *running, topic string, duration time.Duration) (values, error) {
	admin, err := b.place.admin()
	if err != nil {
		return nil, err
	}
	defer admin.Close()
	metadata, err := admin.Metadata(ctx, topic)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(metadata.Brokers, func(b kadm.BrokerDetail) bool { return b.NodeID == metadata.Topics[topic].Partitions[0].Leader })
	if i < 0 {
		return nil, fmt.Errorf("%s has no leader", topic)
	}
	leader := net.JoinHostPort(metadata.Brokers[i].Host, fmt.Sprint(metadata.Brokers[i].Port))
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, duration)
	defer cancel()
	samples, err := paced.Topic{Broker: leader, Name: topic, Partitions: 1}.Produce(ctx, steadyRate)
	if err != nil {
		return nil, err
	}
	return observations{{to: began.Add(duration / 4)}, {from: time.Now()}}.latencies(samples)
}
