package main

// Profiles by perf(1), and the rows that derive the largest serial stage from them.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/streambus/streambus/admin/bench"
)

// profile records the user and kernel stacks of processes in a file while work runs.
func profile(ctx context.Context, file string, pids []int, work func() error) error {
	var ids []string
	for _, pid := range pids {
		ids = append(ids, strconv.Itoa(pid))
	}
	// perf starts the shell once it is recording, and stops when the shell's input is closed.
	perf := exec.CommandContext(ctx, "perf", "record", "-e", "cpu-clock", "-F", "1999", "-g", "--no-buildid", "--no-bpf-event",
		"-o", file, "-p", strings.Join(ids, ","), "--", "sh", "-c", "echo; exec cat")
	var stderr bytes.Buffer
	perf.Stderr = &stderr
	in, inErr := perf.StdinPipe()
	out, outErr := perf.StdoutPipe()
	if err := errors.Join(inErr, outErr); err != nil {
		return err
	}
	if err := perf.Start(); err != nil {
		return err
	}
	_, err := out.Read(make([]byte, 1))
	if err == nil {
		err = work()
	}
	if perfErr := errors.Join(in.Close(), perf.Wait()); perfErr != nil {
		return errors.Join(err, fmt.Errorf("perf record: %w: %s", perfErr, &stderr))
	}
	return err
}

const serialShare = "largest serial stage"

// serialFunctions matches the functions of the write path that only one goroutine per log directory can run at a time.
// writeRound is the name of writeGroup in binaries up to release 0.4.0, and up to 0.5.0 the syncer's run includes syncOnce and report.
var serialFunctions = regexp.MustCompile(`/log\.\(\*(writer|syncer|sealer)\)\.(run|writeGroup|writeRound|syncOnce|report)$`)

func serialRow(batchKB int) row {
	return row{
		name:  fmt.Sprintf("serial-%dk", batchKB),
		title: fmt.Sprintf("share of produce CPU that cannot run in parallel: batches of %d KB, 10 connections, synced", batchKB),
		sides: [columns]string{ours: stockSide}, most: 1, metersItself: true,
		figures: []figure{{serialShare, unit("%.0f%%"), []goal{below(6, "6%")}}},
		round: func(ctx context.Context, u *suite, side string) (values, error) {
			load := u.produce(bench.ProduceOptions{BatchRecords: 2 * batchKB, RecordSize: 500, Connections: 10, InFlight: 5, Acks: -1})
			var file string
			_, err := u.onTopic(ctx, side, stockPartitions, func(ctx context.Context, t bench.Target) (r *bench.Result, err error) {
				if file = u.meter.profileFile("load"); file == "" {
					file = filepath.Join(u.pool[side].place.dir, "perf.data")
				}
				err = profile(ctx, file, t.PIDs, func() (err error) {
					r, err = load(ctx, t)
					return err
				})
				return r, err
			})
			if err != nil {
				return nil, err
			}
			stacks, err := exec.CommandContext(ctx, "perf", "script", "-i", file, "-F", "ip,sym", "--no-inline").Output()
			if err != nil {
				return nil, fmt.Errorf("perf script: %w", err)
			}
			shares := serialShares(string(stacks))
			if len(shares) == 0 {
				return nil, fmt.Errorf("no sampled function matches %s; the binary needs its symbol table", serialFunctions)
			}
			for _, function := range slices.Sorted(maps.Keys(shares)) {
				fmt.Fprintf(u.log, "  %5.1f%% %s\n", shares[function], function)
			}
			return values{serialShare: slices.Max(slices.Collect(maps.Values(shares)))}, nil
		},
	}
}

// serialShares returns, for each serial function, the percentage of the samples of `perf script` that have it on their stack.
func serialShares(stacks string) map[string]float64 {
	samples := slices.DeleteFunc(strings.Split(stacks, "\n\n"), func(s string) bool { return strings.TrimSpace(s) == "" })
	shares := map[string]float64{}
	for _, sample := range samples {
		for frame := range strings.Lines(sample) {
			if _, function, _ := strings.Cut(strings.TrimSpace(frame), " "); serialFunctions.MatchString(function) {
				shares[function] += 100 / float64(len(samples))
			}
		}
	}
	return shares
}
