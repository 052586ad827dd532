package main

// Rows that count the syncs of replication. strace delays each fdatasync so much that all other costs vanish beside it.

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"time"

	"github.com/streambus/streambus/admin/bench"
)

const (
	syncDelay     = 200 * time.Millisecond
	withSlowSyncs = "streambus-slow-sync"

	syncsP50  = "syncs a write, p50"
	syncsP99  = "syncs a write, p99"
	mbPerSync = "MB a sync"
)

// withSyncDelay runs a broker's command under strace.
func withSyncDelay(command func(settings, place) *exec.Cmd) func(settings, place) *exec.Cmd {
	args := []string{
		"--daemonize", "--follow-forks", "--seccomp-bpf", "--output=" + os.DevNull, "--trace=fdatasync",
		fmt.Sprint("--inject=fdatasync:delay_exit=", syncDelay.Microseconds()),
	}
	return func(s settings, p place) *exec.Cmd {
		return exec.Command("strace", slices.Concat(args, command(s, p).Args)...)
	}
}

func slowSyncRows() []row {
	return []row{
		slowSyncRow("latency", "all nodes lead", 12, bench.ProduceOptions{BatchRecords: 1, InFlight: 1000, Rate: 150},
			limited(syncsP50, 2.2), figure{syncsP99, unit("%.2f"), nil}),
		slowSyncRow("throughput", "one partition, 20 MB in flight", 1, bench.ProduceOptions{BatchRecords: 250, RecordSize: 1000, Connections: 16},
			figure{mbPerSync, unit("%.2f"), []goal{above(4, "4")}}),
	}
}

func slowSyncRow(name, title string, partitions int32, o bench.ProduceOptions, figures ...figure) row {
	o.Acks = -1
	return row{
		name: "slow-sync-" + name, title: fmt.Sprintf("three replicas, acks=all, %s added to each sync, %s", syncDelay, title),
		sides: [columns]string{ours: withSlowSyncs + threeNodes}, figures: figures,
		round: func(ctx context.Context, u *suite, side string) (values, error) {
			r, err := u.onTopic(ctx, side, partitions, u.produce(o))
			if err != nil {
				return nil, err
			}
			v, millis := loadValues(r), float64(syncDelay.Milliseconds())
			return values{syncsP50: v[p50] / millis, syncsP99: v[p99] / millis, mbPerSync: r.BytesSec / 1e6 * syncDelay.Seconds()}, nil
		},
	}
}
