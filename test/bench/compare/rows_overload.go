package main

// Rows about producers that offer more than a node can take.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/streambus/streambus/admin/bench"
)

const (
	fewConnections  = 64
	manyConnections = 8000
	diskPause       = 3 * time.Second
	maxRecovery     = 10 * time.Second

	fewRate   = "MB/s, 64 connections"
	manyRate  = "MB/s, 8,000 connections"
	manyRatio = "8,000 / 64"
	recovery  = "back to 80% after a disk pause"
	floodRate = "MB/s of the flood"
)

func overloadRows() []row {
	return []row{{
		name: "overload-connections", title: "saturating producers of 16 KB batches, with a memory budget of 1 GiB",
		sides: [columns]string{ours: withStore}, metersItself: true, round: manyConnectionsRound,
		figures: []figure{
			{fewRate, unit("%.0f"), nil}, {manyRate, unit("%.0f"), nil}, {manyRatio, unit("%.2f"), []goal{above(0.8, "0.8")}},
			{recovery, unit("%.0f s"), []goal{below(maxRecovery.Seconds(), "10 s")}},
		},
	}, floodRow("overload-flood", "", "streambus"), floodRow("overload-flood-slow-sync", fmt.Sprintf(", %s added to each sync", syncDelay), withSlowSyncs)}
}

func manyConnectionsRound(ctx context.Context, u *suite, side string) (values, error) {
	return u.onNewBroker(ctx, side, func(s *scene) (values, error) {
		saturate := func(ctx context.Context, connections int, duration time.Duration, progress func(bench.Progress)) (*bench.Result, error) {
			return s.b.load(ctx, oldTopic, 50, withRetention(1e9, func(ctx context.Context, t bench.Target) (*bench.Result, error) {
				return bench.Produce(ctx, bench.ProduceOptions{
					Target: t, BatchRecords: 16, RecordSize: 1000, Acks: -1, Connections: connections, WarmUp: s.duration / 2, Duration: duration, Progress: progress,
				})
			}))
		}
		few, err := saturate(ctx, fewConnections, s.duration, nil)
		if err != nil {
			return nil, err
		}
		many, err := saturate(ctx, manyConnections, s.duration, nil)
		if err != nil {
			return nil, err
		}
		v := values{fewRate: few.BytesSec / 1e6, manyRate: many.BytesSec / 1e6, manyRatio: many.BytesSec / few.BytesSec}
		var resumed time.Time
		var pauseErr error
		_, err = saturate(ctx, manyConnections, diskPause+maxRecovery+2*time.Second, func(p bench.Progress) {
			switch _, recovered := v[recovery]; {
			case p.WarmUp || recovered:
			case resumed.IsZero():
				pauseErr = pauseSyncs(ctx, s.b.PID())
				resumed = time.Now()
			case time.Since(resumed) >= time.Second && p.BytesSec >= 0.8*many.BytesSec:
				v[recovery] = time.Since(resumed).Seconds()
			}
		})
		if _, recovered := v[recovery]; !recovered {
			v[recovery] = time.Since(resumed).Seconds()
		}
		return v, errors.Join(err, pauseErr)
	}, "node.memory.bytes=1073741824")
}

// pauseSyncs blocks the syncs of a process for diskPause.
func pauseSyncs(ctx context.Context, pid int) error {
	paused, cancel := context.WithTimeout(ctx, diskPause)
	defer cancel()
	c := exec.CommandContext(paused, "strace", "--follow-forks", "--quiet=all", "--output="+os.DevNull, "--trace=fdatasync",
		fmt.Sprint("--inject=fdatasync:delay_enter=", (2*diskPause).Microseconds()), fmt.Sprint("--attach=", pid))
	c.Cancel = func() error { return c.Process.Signal(syscall.SIGTERM) }
	if out, err := c.CombinedOutput(); paused.Err() == nil {
		return fmt.Errorf("strace ended early: %v: %s", err, out)
	}
	return nil
}

// bystander is a light client. measure returns its latency.
type bystander struct {
	name    string
	measure func(ctx context.Context, b *running, duration time.Duration) (*bench.Latency, error)
}

const floodTopic = "flood"

var bystanders = []bystander{
	{"followed topic", lightProducer("followed", 3, 3)},
	{"light producer", lightProducer(floodTopic, 1, 1)},
	{"offset commits", func(ctx context.Context, b *running, duration time.Duration) (*bench.Latency, error) {
		r, err := bench.Groups(ctx, bench.GroupsOptions{Target: b.target("committed", 1), Groups: -1, Committers: 1, Duration: duration})
		if err != nil {
			return nil, err
		}
		if r.Commit == nil {
			return nil, fmt.Errorf("no commit succeeded: %s", r.FirstError)
		}
		return r.Commit, nil
	}},
}

func lightProducer(topic string, partitions int32, replicas int16) func(context.Context, *running, time.Duration) (*bench.Latency, error) {
	return func(ctx context.Context, b *running, duration time.Duration) (*bench.Latency, error) {
		r, err := b.load(ctx, topic, partitions, func(ctx context.Context, t bench.Target) (*bench.Result, error) {
			t.ReplicationFactor = replicas
			return bench.Produce(ctx, bench.ProduceOptions{Target: t, BatchRecords: 1, RecordSize: 500, Acks: -1, InFlight: 200, Rate: 100, Duration: duration})
		})
		if err != nil {
			return nil, err
		}
		return r.Latency, nil
	}
}

// floodRow floods one of three nodes. The light producer writes to the flooded partition, as the same principal.
func floodRow(name, title, subject string) row {
	r := row{
		name: name, title: "light clients beside 100 acks=1 producers of 900 KB batches" + title, metersItself: true,
		sides: [columns]string{ours: subject + threeNodes}, round: floodRound, figures: []figure{{floodRate, unit("%.0f"), nil}},
	}
	for _, b := range bystanders {
		r.figures = append(r.figures, figure{b.name + ": p50 alone", unit("%.1f ms"), nil},
			figure{b.name + ": beside / alone", unit("%.1f"), []goal{below(3, "3")}})
	}
	return r
}

func floodRound(ctx context.Context, u *suite, side string) (v values, err error) {
	b, err := u.start(ctx, side)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, b.stop(err != nil)) }()
	alone, err := bystanderMedians(ctx, b, u.duration)
	if err != nil {
		return nil, err
	}
	var flood *bench.Result
	var flooded []float64
	err = alongside(ctx, func(ctx context.Context) (err error) {
		flood, err = bench.Produce(ctx, bench.ProduceOptions{
			Target: b.target(floodTopic, 1), BatchRecords: 900, RecordSize: 1000, Acks: 1, Connections: 100, Duration: time.Hour,
		})
		return err
	}, func(ctx context.Context) (err error) {
		if err = pause(ctx, u.duration/2); err == nil {
			flooded, err = bystanderMedians(ctx, b, u.duration)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	v = values{floodRate: flood.BytesSec / 1e6}
	for i, b := range bystanders {
		v[b.name+": p50 alone"] = alone[i]
		v[b.name+": beside / alone"] = flooded[i] / alone[i]
	}
	return v, nil
}

// bystanderMedians runs all bystanders at once, and returns their medians in ms.
func bystanderMedians(ctx context.Context, b *running, duration time.Duration) ([]float64, error) {
	medians := make([]float64, len(bystanders))
	group, ctx := errgroup.WithContext(ctx)
	for i, client := range bystanders {
		group.Go(func() error {
			latency, err := client.measure(ctx, b, duration)
			if err != nil {
				return fmt.Errorf("%s: %w", client.name, err)
			}
			medians[i] = float64(latency.P50) / 1000
			return nil
		})
	}
	err := group.Wait()
	return medians, err
}
