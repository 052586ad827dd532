package main

// Rows about throughput with sorting and retention, and about whether background work keeps up with it.

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/streambus/streambus/admin/bench"
	"github.com/streambus/streambus/internal/system/env"
)

const (
	writtenSec   = "written MB/s"
	sortedShare  = "copied / written"
	expiredShare = "expired / written"
	achieved     = "rate / saturation"

	// backlogLoad is the share of the throughput at saturation at which the backlogs must level off.
	backlogLoad = 0.7
	// backlogSamples are taken in a run, evenly spaced.
	backlogSamples = 240
	// maxDiskBytes ends a run before it fills the disk.
	maxDiskBytes = 20e9
)

// saturatingLoad is a load that the broker limits.
type saturatingLoad struct {
	name, title string
	partitions  int32
	options     bench.ProduceOptions
}

var saturatingLoads = []saturatingLoad{
	{"small", "batches of 1 KB to 100 partitions", 100, bench.ProduceOptions{BatchRecords: 2, RecordSize: 500, Connections: 4, InFlight: 64, Acks: -1}},
	{"bulk", "batches of 100 KB to 6 partitions", bulkPartitions, bulk(-1)},
}

func saturationRows() (rows []row) {
	for _, l := range saturatingLoads {
		rows = append(rows, saturationRow(l), backlogRow(l))
	}
	return rows
}

func saturationRow(l saturatingLoad) row {
	return row{
		name: "saturation-" + l.name, title: "saturation with sorting and retention, " + l.title,
		sides: [columns]string{ours: withStore}, metersItself: true, hasBaselineGoals: true, round: l.saturate,
		figures: []figure{
			{recordsSec, thousands, []goal{atLeast(beside, 0.95, "5% less than the baseline")}}, {writtenSec, unit("%.0f"), nil},
			{sortedShare, unit("%.2f"), nil}, {expiredShare, unit("%.2f"), nil}, {backlogs[0].name + " at the end", unit("%.0f MB"), nil},
		},
	}
}

// saturate measures for twice the duration, after the topic has reached its retention.
func (l saturatingLoad) saturate(ctx context.Context, u *suite, side string) (values, error) {
	return u.onNewBroker(ctx, side, func(s *scene) (values, error) {
		retained := s.plan.walFiles(5)
		if _, err := s.b.load(ctx, oldTopic, l.partitions, withRetention(retained, write(l.options, retained*5/4))); err != nil {
			return nil, err
		}
		var r *bench.Result
		v, err := s.b.turnover(ctx, func() (err error) {
			r, err = s.b.load(ctx, oldTopic, l.partitions, l.at(0, 2*s.duration))
			return err
		})
		if err != nil {
			return nil, err
		}
		if v[expiredShare] <= 0 {
			return nil, errors.New("retention deleted nothing: raise -duration")
		}
		v[recordsSec] = r.RecordsSec
		v[writtenSec] = r.BytesSec / 1e6
		backlog, err := s.b.metric(ctx, backlogs[0].metric)
		v[backlogs[0].name+" at the end"] = backlog / 1e6
		return v, err
	}, fmt.Sprint("log.wal.file.bytes=", u.plan.walFileBytes()))
}

// at returns the load at a rate of records per second, or 0 for no limit.
func (l saturatingLoad) at(rate float64, duration time.Duration) loadFunc {
	return func(ctx context.Context, t bench.Target) (*bench.Result, error) {
		o := l.options
		o.Target, o.Rate, o.Duration = t, rate, duration
		return bench.Produce(ctx, o)
	}
}

// withRetention has a load create its topic so that all partitions together retain about the given bytes, in at least four segments each.
func withRetention(bytes int64, load loadFunc) loadFunc {
	return func(ctx context.Context, t bench.Target) (*bench.Result, error) {
		t.Configs = retentionConfigs(bytes / int64(t.Partitions))
		return load(ctx, t)
	}
}

func retentionConfigs(partitionBytes int64) map[string]string {
	return map[string]string{"retention.bytes": fmt.Sprint(partitionBytes), "segment.bytes": fmt.Sprint(segmentBytes(partitionBytes))}
}

func segmentBytes(partitionBytes int64) int64 { return max(partitionBytes/4, 1<<20) }

// turnover returns which shares of the bytes that a StreamBus node received during a load it copied to sorted files, and deleted.
func (r *running) turnover(ctx context.Context, load func() error) (values, error) {
	const appended, copied, live = "streambus_log_appended_bytes_total", "streambus_log_compacted_bytes_total", "streambus_log_live_bytes"
	before, err := r.metrics(ctx, appended, copied, live)
	if err == nil {
		err = load()
	}
	if err != nil {
		return nil, err
	}
	after, err := r.metrics(ctx, appended, copied, live)
	written := max(after[appended]-before[appended], 1)
	return values{sortedShare: (after[copied] - before[copied]) / written, expiredShare: 1 - (after[live]-before[live])/written}, err
}

// diskUse is the backlog without a metric.
const diskUse = "disk use"

var backlogs = []struct{ name, metric string }{
	{"unsorted", "streambus_log_sort_backlog_bytes"},
	{"to reclaim", "streambus_log_reclaim_backlog_bytes"},
	{"dead", "streambus_log_dead_bytes"},
	{"unsealed", "streambus_log_unsealed_bytes"},
	{diskUse, ""},
}

func backlogRow(l saturatingLoad) row {
	r := row{
		name: "backlog-" + l.name, title: "backlogs at 70% of saturation, " + l.title,
		sides: [columns]string{ours: withStore}, most: 1, metersItself: true, hasBaselineGoals: true, soaks: true,
		figures: []figure{
			{writtenSec, unit("%.0f"), nil}, {achieved, unit("%.2f"), []goal{above(backlogLoad*0.97, "0.70")}}, {sortedShare, unit("%.2f"), nil},
			{unsortedShare, unit("%.2f"), []goal{below(0.5, "0.5, or only retention bounds it")}},
		},
		round: func(ctx context.Context, u *suite, side string) (values, error) {
			saturated, err := l.saturate(ctx, u, side)
			if err != nil {
				return nil, fmt.Errorf("saturation: %w", err)
			}
			return u.onNewBroker(ctx, side, func(s *scene) (values, error) { return s.soak(ctx, l, saturated) },
				fmt.Sprint("log.wal.file.bytes=", u.plan.walFileBytes()))
		},
	}
	for _, b := range backlogs {
		r.figures = append(r.figures,
			figure{b.name + ": mean of the last third", unit("%.0f MB"), nil},
			figure{b.name + ": growth", unit("%.2f"), []goal{below(maxGrowthOfBacklog, "levels off")}})
	}
	return r
}

const (
	unsortedShare = "unsorted / retained"
	// maxGrowthOfBacklog is below the 2/3 by which linear growth raises the mean from the middle third to the last.
	maxGrowthOfBacklog = 0.2
)

// soak runs the load for the plan's soak time. The topic reaches its retention within the first quarter.
func (s *scene) soak(ctx context.Context, l saturatingLoad, saturated values) (values, error) {
	free, _, err := env.System().FS.Usage(s.dir)
	if err != nil {
		return nil, err
	}
	const diskPerRetained = 2.5 // reclamation lets a node use twice the retained bytes
	retained := int64(min(backlogLoad*saturated[writtenSec]*1e6*s.plan.soak.Seconds()/4, min(maxDiskBytes, float64(free)*0.8)/diskPerRetained))
	var series map[string][]float64
	var r *bench.Result
	v, err := s.b.turnover(ctx, func() error {
		return alongside(ctx, func(ctx context.Context) (err error) {
			series, err = s.sampleBacklogs(ctx)
			return err
		}, func(ctx context.Context) (err error) {
			r, err = s.b.load(ctx, oldTopic, l.partitions, withRetention(retained, l.at(backlogLoad*saturated[recordsSec], s.plan.soak)))
			return err
		})
	})
	if err != nil {
		return nil, err
	}
	if n := len(series[diskUse]); n < 3 {
		return nil, fmt.Errorf("only %d samples of the backlogs: raise -soak", n)
	}
	v[writtenSec] = r.BytesSec / 1e6
	v[achieved] = r.RecordsSec / saturated[recordsSec]
	for name, samples := range series {
		last, growth := trend(samples, float64(s.plan.walFiles(2)))
		v[name+": mean of the last third"] = last / 1e6
		v[name+": growth"] = growth
	}
	v[unsortedShare] = v[backlogs[0].name+": mean of the last third"] * 1e6 / float64(retained)
	return v, nil
}

// sampleBacklogs returns the bytes of each backlog over time, when ctx ends.
func (s *scene) sampleBacklogs(ctx context.Context) (map[string][]float64, error) {
	var names []string
	for _, b := range backlogs[:len(backlogs)-1] {
		names = append(names, b.metric)
	}
	series := map[string][]float64{}
	for began := time.Now(); pause(ctx, max(s.plan.soak/backlogSamples, pollInterval)) == nil; {
		sample, err := s.b.metrics(context.WithoutCancel(ctx), names...)
		used, diskErr := diskBytes(s.b.place.dir)
		if err := errors.Join(err, diskErr); err != nil {
			return nil, err
		}
		if used > maxDiskBytes {
			return nil, fmt.Errorf("disk use has reached %d MB", used/1e6)
		}
		sample[""] = float64(used)
		line := fmt.Sprintf("  %4.0f s, MB:", time.Since(began).Seconds())
		for _, b := range backlogs {
			series[b.name] = append(series[b.name], sample[b.metric])
			line += fmt.Sprintf("  %s %.0f", b.name, sample[b.metric]/1e6)
		}
		if len(series[diskUse])%10 == 0 {
			fmt.Fprintln(s.log, line)
		}
	}
	return series, nil
}

// trend returns the mean of the last third of the samples, and its growth over that of the middle third. The growth is relative to at
// least floor, because a backlog of a few files is empty at some samples and not at others.
func trend(samples []float64, floor float64) (last, growth float64) {
	mean := func(part []float64) (sum float64) {
		for _, x := range part {
			sum += x / float64(len(part))
		}
		return sum
	}
	n := len(samples)
	middle, last := mean(samples[n/3:2*n/3]), mean(samples[2*n/3:])
	return last, (last - middle) / max(middle, floor)
}
