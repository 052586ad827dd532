package main

// What producers get from a disk with the limits of a cloud volume: the highest rate, and the latency alone and beside a replica rebuild.

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/test/bench/internal/disk"
	"github.com/streambus/streambus/test/bench/internal/paced"
)

const (
	cloudValueBytes = 16_000
	bulkBytes       = 1_500_000_000
	steadyRequests  = 625              // per second, which is 10 MB/s
	steadyWarmUp    = 45 * time.Second // until the journal has all its files
	steadyPeriod    = 30 * time.Second
	maxSlowdown     = 3 // of the p99, by a rebuild
)

var (
	bulkTopic   = topic{kind: "bulk", partitions: equalPartitions, share: 1}
	steadyTopic = topic{kind: "steady", partitions: equalPartitions}.retaining(1e9, 4)
)

// cloudResult has rates in MB/s, and latencies in milliseconds.
type cloudResult struct {
	ackedRate, syncedRate, rebuildRate float64
	steady                             cost
	steadyP99, rebuildP99              float64
}

// runOnCloudDisks runs this program again for each row, on a new disk. Each child prints its line of the table.
func (s settings) runOnCloudDisks(ctx context.Context, rows []row) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	fmt.Print(header("Highest rate, MB/s", "Until on the disk", "Steady: bytes written", "Steady p99, ms", "Beside a rebuild", "Rebuild, MB/s"))
	var failures []error
	for _, w := range rows {
		err := disk.Cloud.Run(ctx, s.dir, func(mountPoint string) []string {
			return slices.Concat([]string{self}, os.Args[1:], []string{"-cloud-mount=" + mountPoint, "-rows=" + w.name(), "-systems=" + w.system})
		})
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			failures = append(failures, fmt.Errorf("%s %s: %w", w.system, w.name(), err))
		}
	}
	return errors.Join(failures...)
}

func (s settings) measureCloud(ctx context.Context, w row) error {
	s.overrides = append(s.overrides, "log.flush.policy="+w.flushPolicy)
	var res cloudResult
	err := s.withDevice(w, func(r *run) error {
		err := r.startLeader(ctx)
		if err != nil {
			return err
		}
		defer r.broker.kill()
		err = r.highestRate(ctx, &res)
		if err != nil {
			return err
		}
		return r.latencies(ctx, &res)
	})
	if err != nil {
		return err
	}
	fmt.Printf("| %s | %s | %.1f | %.1f | %.2f | %.1f | %.1f | %.0f |\n", w.name(), w.system,
		res.ackedRate, res.syncedRate, res.steady.perByte(res.steady.writtenBytes), res.steadyP99, res.rebuildP99, res.rebuildRate)
	if w.system == streambusName && res.rebuildP99 > maxSlowdown*res.steadyP99 {
		return fmt.Errorf("a rebuild multiplies the p99 by %.1f (limit %d)", res.rebuildP99/res.steadyP99, maxSlowdown)
	}
	return nil
}

func bulkRate(began time.Time) float64 { return bulkBytes / 1e6 / time.Since(began).Seconds() }

// highestRate fills the bulk topic, and waits for the background work that this causes.
func (r *run) highestRate(ctx context.Context, res *cloudResult) error {
	l, err := newLoad(ctx, r.broker, []topic{bulkTopic}, cloudValueBytes, 1)
	if err != nil {
		return err
	}
	defer l.close()
	began := time.Now()
	_, _, err = r.account("highest rate", func() (int64, error) {
		written, err := l.write(ctx, bulkBytes, math.Inf(1))
		res.ackedRate = bulkRate(began)
		return written, err
	})
	if err != nil {
		return err
	}
	res.syncedRate = bulkRate(began)
	return r.settle(ctx)
}

// latencies runs the steady producer alone, and then beside a rebuild of the bulk topic.
func (r *run) latencies(ctx context.Context, res *cloudResult) error {
	err := errors.Join(r.broker.create(ctx, steadyTopic), r.coolBroker(ctx))
	if err != nil {
		return err
	}
	follower, err := r.startFollower(ctx)
	if err != nil {
		return err
	}
	defer follower.kill()
	sleep := func(d time.Duration) func() error {
		return func() error {
			env.Sleep(ctx, env.System().Clock, d)
			return ctx.Err()
		}
	}
	err = r.device.evictAll()
	if err != nil {
		return err
	}
	_, _, err = r.produceSteadily(ctx, sleep(steadyWarmUp))
	if err != nil {
		return err
	}
	res.steady, _, err = r.account("steady", func() (bytes int64, err error) {
		res.steadyP99, bytes, err = r.produceSteadily(ctx, sleep(steadyPeriod))
		return bytes, err
	})
	if err != nil {
		return err
	}
	res.rebuildP99, _, err = r.produceSteadily(ctx, func() error {
		began := time.Now()
		_, err := r.rebuild(ctx, bulkBytes, bulkTopic.name())
		res.rebuildRate = bulkRate(began)
		return err
	})
	return err
}

// produceSteadily returns the p99 and the bytes of the steady producer while work runs.
func (r *run) produceSteadily(ctx context.Context, work func() error) (float64, int64, error) {
	target := paced.Topic{Broker: r.broker.address, Name: steadyTopic.name(), Partitions: steadyTopic.partitions, ValueBytes: cloudValueBytes}
	var latencies []time.Duration
	err := beside(ctx, func(ctx context.Context) error {
		samples, err := target.Produce(ctx, steadyRequests)
		for _, sample := range samples {
			latencies = append(latencies, sample.Latency)
		}
		return err
	}, work)
	if err != nil {
		return 0, 0, err
	}
	return p99(latencies), int64(len(latencies)) * cloudValueBytes, nil
}
