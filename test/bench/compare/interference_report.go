package main

import (
	"fmt"
	"io"
	"strings"
)

// The targets of the interference rows.
const (
	maxP99Ratio    = 2
	maxP99Millis   = 5
	fastSyncMillis = 1 // maxP99Millis applies to disks that sync faster
)

// reportInterference writes a line for each row and binary.
func reportInterference(w io.Writer, outcomes []outcome) {
	fmt.Fprintf(w, "A steady producer (2,000 requests/s of 500 B, acks=all) beside background work, and alone in the same round. Medians of the rounds; "+
		"latencies in ms, as median / p99 / p99.9. The target is a p99 of at most %d times that alone, and under %d ms if a sync takes under %d ms.\n\n",
		maxP99Ratio, maxP99Millis, fastSyncMillis)
	fmt.Fprint(w, "| row | beside the work | alone | p99 ratio | work, MB/s | window, s | bare sync | rounds | met |\n|---|---|---|---|---|---|---|---|---|\n")
	for _, o := range outcomes {
		for column, label := range []string{ours: o.row.name + ": " + o.row.title, beside: "– the baseline binary"} {
			rounds := o.measured(p99).count[column]
			if rounds == 0 {
				continue
			}
			of := func(name string) float64 { return o.measured(name).value[column].Median }
			fmt.Fprintf(w, "| %s | %.2f / **%.2f** / %.2f | %.2f / **%.2f** / %.2f | %.2f | %.0f | %.1f | %.2f | %d | %s |\n", label,
				of(p50), of(p99), of(p999), of(aloneP50), of(aloneP99), of(aloneP999), of(p99Ratio), of(workRate), of(workWindow), of(bareSync),
				rounds, interferenceVerdict(of(p99), of(p99Ratio), of(bareSync)))
		}
		if o.err != nil {
			fmt.Fprintf(w, "| %s | | | | | | | | **no** |\n", o.note())
		}
	}
	fmt.Fprintln(w)
}

func interferenceVerdict(p99, ratio, sync float64) string {
	var missed []string
	if ratio > maxP99Ratio {
		missed = append(missed, "ratio")
	}
	if sync < fastSyncMillis && p99 >= maxP99Millis {
		missed = append(missed, fmt.Sprint(maxP99Millis, " ms"))
	}
	if missed == nil {
		return "yes"
	}
	return "**no**: " + strings.Join(missed, ", ")
}
