package main

// Rows that run the storage engine's Go benchmarks. They need this checkout and the go command.

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"
)

// engineSide is the side of those rows: package log without a broker.
const engineSide = "engine"

func storageRows() []row {
	return []row{
		storageRow("rebuild-600", "index rebuild of 600 files", "Rebuild$/files=600", limited("peak-MB", 200), limited("descriptors", 200)),
		storageRow("rebuild-6000", "index rebuild of 6,000 files", "Rebuild$/files=6000", limited("peak-MB", 200), limited("descriptors", 200)),
		storageRow("cold-read", "cold read of one of 100 partitions, 1 KB batches", "ColdRead", limited("read-B/B", 1.5), limited("reads/MB", 50)),
		storageRow("disk-use", "disk use after 45% expired", "DiskUse", limited("disk-B/live-B", 1.25)),
		storageRow("producers", "CPU after 5,000 idempotent producers left, relative to none", "DepartedProducers", limited("cpu-ratio", 1.5)),
		storageRow("many-files", "80,000 synthetic files", "ManyFiles", limited("cpu-ms/rotation", 2), limited("cpu-ms/idle-s", 2)),
		storageRow("bulk-writes", "bulk writes with uniform retention", "WriteAmplification", limited("written-B/B", 1.1)),
	}
}

// limited is a benchmark's metric, named by its unit, with an upper target.
func limited(metric string, target float64) figure {
	return figure{metric, unit("%.2f"), []goal{below(target, fmt.Sprint(target))}}
}

func storageRow(name, title, benchmark string, figures ...figure) row {
	return row{
		name: "storage-" + name, title: title, sides: [columns]string{ours: engineSide}, most: 1, figures: figures,
		round: func(ctx context.Context, u *suite, side string) (values, error) {
			if side != engineSide {
				return values{}, nil // an earlier binary has no Go benchmarks
			}
			cmd := exec.CommandContext(ctx, "go", "test", "-run=^$", "-bench=^BenchmarkStorage"+benchmark+"$", "-benchtime=1x", "github.com/streambus/streambus/log")
			cmd.Env = append(cmd.Environ(), "TMPDIR="+u.dir)
			out, err := cmd.CombinedOutput()
			if err != nil {
				return nil, fmt.Errorf("go test: %w\n%s", err, out)
			}
			return benchmarkValues(string(out), figures)
		},
	}
}

// benchmarkValues extracts figures from the output of go test, where each value precedes its unit.
func benchmarkValues(output string, figures []figure) (values, error) {
	fields := strings.Fields(output)
	v := values{}
	for _, f := range figures {
		i := slices.Index(fields, f.name)
		if i < 1 {
			return nil, fmt.Errorf("the benchmark did not report %s:\n%s", f.name, output)
		}
		var err error
		if v[f.name], err = strconv.ParseFloat(fields[i-1], 64); err != nil {
			return nil, fmt.Errorf("%s: %w", f.name, err)
		}
	}
	return v, nil
}
