package main

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/bench"
	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

// benchCompare has the flags of bench compare. Most of them belong to the workloads.
type benchCompare struct {
	bench.PairsOptions
	target         benchTarget
	acks           string
	warmUp, length time.Duration
	rate           float64
	recordSize     int
	connections    int
}

func newBenchCompare(a *app) *cobra.Command {
	var o benchCompare
	c := &cobra.Command{
		Use:   "compare",
		Short: "Compare two brokers under the same workload",
		Long: `Runs one workload on A and B in alternating order, so that background load affects both equally. Prints the median and
quartiles for each side, and the median, quartiles and extremes of the ratio within each pair of rounds. A range that
includes 1 means no measurable difference. With the process ids of local brokers, CPU time and memory are also compared.
Topics are created and deleted for each round.

The consume workload fills one topic per side before the first round. Set its size with --records or --fill-duration.`,
		Example: `  streambus bench compare --a 127.0.0.1:9092 --b 127.0.0.1:19092 --pid-a 101 --pid-b 102
  streambus bench compare --a 127.0.0.1:9092 --b 127.0.0.1:19092 --workload e2e --rate 1000
  streambus bench compare --a 127.0.0.1:9092 --b 127.0.0.1:19092 --workload consume --records 5000000 --pairs 8 -o json`,
		Args:              takes(0, 0),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	o.flags(c)
	a.credentials(c)
	format := a.read(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		f, err := format()
		if err != nil {
			return err
		}
		if err := o.read(a, c); err != nil {
			return err
		}
		if !o.target.quiet && f == cli.Table {
			o.Tell = tellPairs(a.err)
		}
		ctx, stop := a.job.start()
		defer stop()
		r, err := bench.Pairs(ctx, o.PairsOptions)
		if r != nil {
			err = errors.Join(err, cli.Print(a.out, f, (*comparison)(r)))
		}
		return err
	}
	return c
}

func (o *benchCompare) flags(c *cobra.Command) {
	f, p := c.Flags(), &o.Produce
	f.StringSliceVar(&o.A.Bootstrap, "a", nil, "bootstrap servers of A, host:port")
	f.StringSliceVar(&o.B.Bootstrap, "b", nil, "bootstrap servers of B, host:port")
	f.IntSliceVar(&o.A.PIDs, "pid-a", nil, "process ids of A's brokers, to measure their total CPU time and memory")
	f.IntSliceVar(&o.B.PIDs, "pid-b", nil, "process ids of B's brokers")
	choice(c, &o.Workload, "workload", "w", bench.Workloads[0], "workload to run", bench.Workloads)
	f.IntVar(&o.Pairs, "pairs", 4, "measured rounds per side")
	f.IntVar(&o.WarmUpPairs, "warm-up-pairs", 1, "unmeasured warm-up rounds per side; -1: none")
	f.DurationVar(&o.length, "duration", 5*time.Second, "duration of each round")
	f.DurationVar(&o.warmUp, "warm-up", time.Second, "warm-up time before each round")
	f.DurationVar(&o.Pause, "pause", 500*time.Millisecond, "pause between rounds")
	f.BoolVar(&o.KeepTopics, "keep-topics", false, "keep all topics until the end, so that the page cache fills as on a long-running broker")
	f.Int32Var(&o.target.Partitions, "partitions", 4, "partitions per topic")
	f.Int16Var(&o.target.ReplicationFactor, "replication-factor", -1, "replication factor; -1: each broker's default")
	f.StringArrayVar(&o.target.configs, "config", nil, "topic property as key=value; repeatable")
	f.IntVar(&o.recordSize, "record-size", 100, "record value size in bytes")
	f.IntVar(&p.BatchRecords, "batch", 1000, "produce: records per batch; each request carries one batch")
	f.IntVar(&o.connections, "connections", 2, "produce, consume: connections to each broker")
	f.IntVar(&p.InFlight, "in-flight", 5, "produce: maximum in-flight requests per connection")
	choice(c, &o.acks, "acks", "", "all", "required acknowledgements", operations.AcksValues)
	choice(c, &p.Compression, "compression", "z", "none", "produce: compression codec", bench.Compressions)
	f.Int64Var(&p.Records, "records", 0, "produce: records per round, instead of --duration; consume: records in the topic")
	f.DurationVar(&p.Duration, "fill-duration", 5*time.Second, "consume: how long to fill the topic if --records is not given")
	f.Float64Var(&o.rate, "rate", 0, "records per second; 0: unlimited for produce, 1000 for e2e")
	f.DurationVar(&o.EndToEnd.Linger, "linger", 0, "e2e: how long to wait for a batch to fill")
	f.BoolVarP(&o.target.quiet, "quiet", "q", false, "do not print progress on standard error")
}

// read copies the flags to the options of the workloads.
func (o *benchCompare) read(a *app, c *cobra.Command) error {
	if len(o.A.Bootstrap) == 0 || len(o.B.Bootstrap) == 0 {
		return usage(c, errors.New("--a and --b are required"))
	}
	if !slices.Contains(bench.Workloads, o.Workload) {
		return usage(c, fmt.Errorf("unknown workload %q (allowed: %s)", o.Workload, strings.Join(bench.Workloads, ", ")))
	}
	target, err := o.target.read(a, c, &o.A.Bootstrap, &o.B.Bootstrap)
	if err != nil {
		return err
	}
	acks, err := acksNumber(c, o.acks)
	if err != nil {
		return err
	}
	p, e := &o.Produce, &o.EndToEnd
	p.Target, p.Acks, p.RecordSize, p.Connections, p.Rate = target, acks, o.recordSize, o.connections, o.rate
	e.Acks, e.RecordSize, e.Rate, e.Duration, e.WarmUp = acks, o.recordSize, o.rate, o.length, o.warmUp
	o.Consume.Connections, o.Consume.Duration = o.connections, o.length
	if o.Workload == "consume" {
		if p.Records > 0 {
			p.Duration = 0
		}
		return nil
	}
	p.Duration, p.WarmUp = o.length, o.warmUp
	if p.Records > 0 {
		p.Duration = 0
	}
	return nil
}

// tellPairs prints a line for each round.
func tellPairs(w io.Writer) func(bench.PairsProgress) {
	return func(p bench.PairsProgress) {
		line := fmt.Sprintf("%3d/%d  %s  %12.0f records/s", p.Round, p.Rounds, p.Side, p.Result.RecordsSec)
		if l := p.Result.Latency; l != nil {
			line += fmt.Sprintf("  p50 %s  p99 %s", millis(l.P50), millis(l.P99))
		}
		if b := p.Result.Broker; b != nil {
			line += fmt.Sprintf("  %.3f s CPU per million records", b.MicrosPerRecord)
		}
		if p.WarmUp {
			line += "  (warm-up)"
		}
		fmt.Fprintln(w, line)
	}
}

// comparison prints a bench.Comparison.
type comparison bench.Comparison

// WriteTable prints one line for each metric: the median of each side with its quartiles, and the ratio.
func (r *comparison) WriteTable(w io.Writer) error {
	fmt.Fprintf(w, "%s, rounds in the order %s\nA: %s\nB: %s\n\n", r.Workload, r.Order,
		strings.Join(r.A.Bootstrap, ","), strings.Join(r.B.Bootstrap, ","))
	t := cli.NewTableWriter(w, "MEDIAN (QUARTILES)", "A", "B", "A TO B (QUARTILES; EXTREMES)", "BETTER")
	for _, m := range r.Metrics {
		t.Row(m.Name+", "+m.Unit, side(m.A), side(m.B), ratio(m.Ratio), better(m))
	}
	return t.Flush()
}

func side(q bench.Quartiles) string {
	if q == (bench.Quartiles{}) {
		return "-"
	}
	return fmt.Sprintf("%s (%s-%s)", figure(q.Median), figure(q.Q1), figure(q.Q3))
}

func ratio(q bench.Quartiles) string {
	if q == (bench.Quartiles{}) {
		return "-"
	}
	return fmt.Sprintf("%.2f (%.2f-%.2f; %.2f-%.2f)", q.Median, q.Q1, q.Q3, q.Min, q.Max)
}

// better names the better side, if all pairs agree.
func better(m bench.MetricPair) string {
	more, less := "A", "B"
	if m.Better == "lower" {
		more, less = less, more
	}
	switch {
	case m.Ratio == (bench.Quartiles{}):
		return "-"
	case m.Ratio.Min > 1:
		return more
	case m.Ratio.Max < 1:
		return less
	}
	return "inconclusive"
}

// figure writes a number with three digits, or with all digits before the point.
func figure(v float64) string {
	switch {
	case v >= 100:
		return fmt.Sprintf("%.0f", v)
	case v >= 10:
		return fmt.Sprintf("%.1f", v)
	}
	return fmt.Sprintf("%.3g", v)
}
