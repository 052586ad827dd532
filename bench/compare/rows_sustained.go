package main

// The rows of the headline. Each side keeps one topic at its retention limit through all rounds, so that a round pays for as much deletion
// and sorting as its records cause.

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/streambus/streambus/bench"
	"github.com/streambus/streambus/internal/testing/clickstream"
)

const (
	// The subjects. The second one has small WAL files, for loads that would take more than a round to fill those of the default size.
	sustainedSide      = "streambus-sustained"
	sustainedSmallSide = "streambus-sustained-small"

	// sampledSuffix, after the name of one of them, selects sampled validation. Its figures are in sampledColumn.
	sampledSuffix = "-sampled"
	sampledColumn = beside

	sustainedTitle = "steady state, only StreamBus syncs: "

	defaultWALFileBytes = 128 << 20
	smallWALFileBytes   = 16 << 20
	// promptRetention replaces the default of five minutes on both sides.
	promptRetention = "log.retention.check.interval.ms=500"

	sampledValidation = "log.message.validation=sampled"
)

func sustainedSubject(walFileBytes int, extra ...string) subject {
	args := []string{"--set", noJoinDelay, "--set", promptRetention}
	if walFileBytes != defaultWALFileBytes {
		args = append(args, "--set", fmt.Sprint("log.wal.file.bytes=", walFileBytes))
	}
	return subject{title: "StreamBus", command: streambusCommand(append(args, extra...)...)}
}

// sustainedTopic is the topic of a row.
type sustainedTopic struct {
	partitions int32
	retained   int64  // bytes per partition
	codec      string // of the records with which it is filled
}

// sustainedLoad is the part of a round that writes. It returns the figures.
type sustainedLoad func(context.Context, *suite, *running, bench.Target) (values, error)

// sizesFor returns the subject and the topic of a load that is fast or slow.
func sizesFor(slow bool, codec string) (side string, topic sustainedTopic) {
	if slow {
		return sustainedSmallSide, sustainedTopic{stockPartitions, 6 * smallWALFileBytes / stockPartitions, codec}
	}
	return sustainedSide, sustainedTopic{stockPartitions, 3 * defaultWALFileBytes / stockPartitions, codec}
}

func sustainedRows() (rows []row) {
	for _, codec := range stockCodecs {
		rows = append(rows, sustainedStockRow(codec, ""))
	}
	// The cluster is last, so that its three JVMs do not share the machine with other rows.
	return append(rows, sustainedLatencyRow(), sustainedFleetRow(), sustainedReplayRow(), sustainedStockRow(stockCodec{"lz4", 2, 0.5, false}, threeNodes))
}

func sustainedRow(name, title, side, cluster string, topic sustainedTopic, load sustainedLoad, figures ...figure) row {
	return row{
		name: "sustained" + cluster + "-" + name, title: sustainedTitle + title,
		sides: [columns]string{ours: side + cluster, theirs: stockKafka + cluster}, warmUps: 1, sharesWarmUp: true, metersItself: true,
		figures: append(figures, figure{deletedShare, unit("%.2f"), nil}, figure{sortedShare, unit("%.2f"), nil}),
		begin: func(ctx context.Context, u *suite, side string) (err error) {
			u.filled[side], _, err = u.onNewTopic(ctx, side, topic.partitions, topic.fill)
			return err
		},
		round: func(ctx context.Context, u *suite, side string) (v values, err error) {
			_, err = u.load(ctx, side, u.filled[side], topic.partitions, func(ctx context.Context, t bench.Target) (*bench.Result, error) {
				began := time.Now()
				v, err = u.pool[side].withBackgroundWork(ctx, t.Topic, func() (values, error) { return load(ctx, u, u.pool[side], t) })
				return &bench.Result{Seconds: time.Since(began).Seconds()}, err
			})
			return v, err
		},
	}
}

// fill creates the topic and writes a little more than it retains.
func (s sustainedTopic) fill(ctx context.Context, t bench.Target) (*bench.Result, error) {
	t.Configs = retentionConfigs(s.retained)
	o := replayOptions(s.codec)
	o.Target = t
	o.Records = int64(s.partitions) * replayRecords
	r, err := bench.Produce(ctx, o)
	if err != nil || r.Errors > 0 {
		return r, err
	}
	o.Records *= (s.retained + segmentBytes(s.retained)*3/4) / int64(r.BatchBytes)
	return bench.Produce(ctx, o)
}

func replayOptions(codec string) bench.ProduceOptions {
	return bench.ProduceOptions{Values: clickstream.Events(replayRecords), BatchRecords: replayRecords, Compression: codec, Connections: stockPartitions, Acks: -1}
}

// deletedShare is the ratio of the records that retention deleted in a round to those that it wrote.
const deletedShare = "deleted / written"

// withBackgroundWork adds the evidence of retention and sorting to the figures of a load.
func (r *running) withBackgroundWork(ctx context.Context, topic string, load func() (values, error)) (v values, err error) {
	before, err := r.offsets(ctx, topic)
	if err != nil {
		return nil, err
	}
	run := func() (err error) {
		v, err = load()
		return err
	}
	var shares values
	if r.isKafka() {
		err = run()
	} else {
		shares, err = r.turnover(ctx, run)
	}
	if err != nil {
		return nil, err
	}
	after, err := r.offsets(ctx, topic)
	v[deletedShare] = float64(sum(after.start)-sum(before.start)) / float64(max(sum(after.end)-sum(before.end), 1))
	if shares != nil {
		v[sortedShare] = shares[sortedShare]
	}
	return v, err
}

func (r *running) isKafka() bool { return r.cmd.Args[0] == "java" }

// logOffsets are the log start offsets and the high watermarks of a topic, by partition.
type logOffsets struct{ start, end map[int32]int64 }

func (r *running) offsets(ctx context.Context, topic string) (logOffsets, error) {
	admin, err := r.place.admin()
	if err != nil {
		return logOffsets{}, err
	}
	defer admin.Close()
	byPartition := func(listed kadm.ListedOffsets, err error) (map[int32]int64, error) {
		offsets := map[int32]int64{}
		listed.Each(func(o kadm.ListedOffset) { offsets[o.Partition] = o.Offset })
		return offsets, errors.Join(err, listed.Error())
	}
	start, startErr := byPartition(admin.ListStartOffsets(ctx, topic))
	end, endErr := byPartition(admin.ListEndOffsets(ctx, topic))
	return logOffsets{start, end}, errors.Join(startErr, endErr)
}

func sum(offsets map[int32]int64) (total int64) {
	for _, offset := range offsets {
		total += offset
	}
	return total
}

// andSorting extends a load until StreamBus has no sorting step left. A throttled step may use so little CPU that the node appears idle.
func (r *running) andSorting(ctx context.Context, load func() error) func() error {
	return func() error {
		if err := load(); err != nil || r.isKafka() {
			return err
		}
		for _, node := range append([]*running{r}, r.peers...) {
			if err := node.awaitSorting(ctx); err != nil {
				return err
			}
		}
		return nil
	}
}

func (r *running) awaitSorting(ctx context.Context) error {
	for {
		if backlog, err := r.metric(ctx, "streambus_log_sort_backlog_bytes"); err != nil || backlog == 0 {
			return err
		}
		if err := pause(ctx, 500*time.Millisecond); err != nil { // each request costs the node CPU
			return err
		}
	}
}

// measureProducer returns the cost of a load and of the background work that follows it.
func (u *suite) measureProducer(ctx context.Context, b *running, load func() error) (usage, error) {
	return u.meter.measure(ctx, "produce", b.pids(), u.plan.idlePeriod(), b.andSorting(ctx, load))
}

func sustainedStockRow(codec stockCodec, cluster string) row {
	side, topic := sizesFor(codec.sorted, codec.name)
	title := "Java clients, compression " + codec.name
	produceGoals := []goal{ofKafkas(codec.cpuTarget), sampledGoal}
	consumeGoals := []goal{ofKafkas(0.55)}
	if cluster != "" {
		title += ", three nodes with three replicas"
		produceGoals = produceGoals[:1]
		consumeGoals = nil
		topic.retained /= 3
	}
	load := func(ctx context.Context, u *suite, b *running, t bench.Target) (v values, err error) {
		client, err := u.stockClient(ctx)
		if err != nil {
			return nil, err
		}
		records := max(u.plan.size*2/5/clickstream.MeanBytes/codec.slowdown, 1)
		used, err := u.measureProducer(ctx, b, func() (err error) {
			v, err = client.produce(ctx, t, codec.name, records, unthrottled)
			return err
		})
		if err != nil {
			return nil, err
		}
		v[cpuRecord] = used.microsPer(records)
		// Sampled validation does not affect consumers, and only a JVM needs them in its warm-up.
		if slices.Contains(b.cmd.Args, sampledValidation) || u.warms && !b.isKafka() {
			return v, nil
		}
		consumed, err := u.consumeRetained(ctx, client, b, t)
		maps.Copy(v, consumed)
		return v, err
	}
	r := sustainedRow(codec.name, title, side, cluster, topic, load,
		figure{recordsSec, thousands, nil}, figure{cpuRecord, unit("%.2f µs"), produceGoals},
		figure{consumedSec, thousands, nil}, figure{cpuConsumed, unit("%.3f µs"), consumeGoals})
	if cluster == "" {
		r.sides[sampledColumn] = side + sampledSuffix
		r.reference = "sampled validation"
	}
	return r
}

var sampledGoal = goal{"sampled: 0.3 of Kafka's", func(m measured) (met, known bool) {
	return m.toKafka[sampledColumn].Median <= 0.3, m.count[sampledColumn] > 0 && m.count[theirs] > 0
}}

// consumeRetained reads the topic from its start, in a new group.
func (u *suite) consumeRetained(ctx context.Context, client stockClient, b *running, t bench.Target) (v values, err error) {
	if !u.meter.enabled { // a warm-up round has not waited for retention
		if err := pause(ctx, u.plan.idlePeriod()); err != nil {
			return nil, err
		}
	}
	offsets, err := b.offsets(ctx, t.Topic)
	if err != nil {
		return nil, err
	}
	records := (sum(offsets.end) - sum(offsets.start)) * 3 / 4 // retention may yet delete a segment of each partition
	u.count++
	used, err := u.meter.measure(ctx, "consume", t.PIDs, 0, func() (err error) {
		v, err = client.consume(ctx, t, fmt.Sprint("group-", u.count), records)
		return err
	})
	if err != nil {
		return nil, err
	}
	v[cpuConsumed] = used.microsPer(records)
	return v, nil
}

func sustainedLatencyRow() row {
	side, topic := sizesFor(true, "none")
	load := func(ctx context.Context, u *suite, b *running, t bench.Target) (v values, err error) {
		client, err := u.stockClient(ctx)
		if err != nil {
			return nil, err
		}
		records := int64(1.5 * u.duration.Seconds() * stockRate)
		used, err := u.measureProducer(ctx, b, func() (err error) {
			v, err = client.produce(ctx, t, "none", records, stockRate)
			return err
		})
		if err != nil {
			return nil, err
		}
		v[cpuRecord] = used.microsPer(warmUpRecords(stockRate) + records)
		return v, nil
	}
	return sustainedRow("latency", "Java producer at 10,000 records/s", side, "", topic, load,
		figure{cpuRecord, unit("%.2f µs"), []goal{ofKafkas(0.65)}}, figure{p50, unit("%.0f ms"), nil}, figure{p99, unit("%.0f ms"), nil})
}

func sustainedFleetRow() row {
	topic := sustainedTopic{fleetPartitions, 512 << 10, "none"} // a consumer that lags by 15 s would lose records
	load := func(ctx context.Context, u *suite, b *running, t bench.Target) (values, error) {
		offsets, err := b.offsets(ctx, t.Topic)
		if err != nil {
			return nil, err
		}
		topic := fleetTopic(t)
		topic.Offsets = offsets.end
		o := u.fleetOptions(3 * u.duration)
		var used usage
		meter := u.meter.forFleet(ctx, t, &used)
		latencies, err := topic.Tail(ctx, o, func(work func() error) error { return meter(b.andSorting(ctx, work)) })
		if err != nil {
			return nil, err
		}
		used.elapsed = o.Duration
		return fleetValues(latencies, used)
	}
	return sustainedRow("fleet", fleetTitle, sustainedSmallSide, "", topic, load, fleetFigures([]goal{ofKafkas(0.4)}, []goal{below(5, "5 ms")})...)
}

func sustainedReplayRow() row {
	side, topic := sizesFor(false, "lz4")
	load := func(ctx context.Context, u *suite, b *running, t bench.Target) (values, error) {
		o := replayOptions("lz4")
		o.Target = t
		o.Duration = u.duration
		var r *bench.Result
		used, err := u.measureProducer(ctx, b, func() (err error) {
			if r, err = bench.Produce(ctx, o); err == nil && r.Errors > 0 {
				err = errors.New(r.FirstError)
			}
			return err
		})
		if err != nil {
			return nil, err
		}
		return values{recordsSec: r.RecordsSec, cpuRecord: used.microsPer(r.Records)}, nil
	}
	return sustainedRow("replay", "Replay of a batch of 32 JSON records, compression lz4", side, "", topic, load,
		figure{recordsSec, thousands, nil}, figure{cpuRecord, unit("%.2f µs"), nil})
}
