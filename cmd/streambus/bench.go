package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/bench"
	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

func newBench(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "bench",
		Short: "Benchmark a broker",
		Long: `Generates load on any Kafka-compatible broker and prints throughput and latency. produce and consume use raw connections
and pre-encoded batches to minimize client overhead; e2e uses a real client. With the --pid of a local broker, its CPU
time and memory are also reported.`,
		Example: `  streambus bench produce --duration 30s --pid $(pgrep -x streambus)
  streambus bench consume
  streambus bench e2e --rate 1000`,
	}
	c.AddCommand(newBenchProduce(a), newBenchConsume(a), newBenchEndToEnd(a), newBenchLogins(a), newBenchCompare(a), newBenchGroups(a), newBenchReady(a), newBenchSyncLoop(a))
	group(c)
	return c
}

// benchTarget has the flags that produce, consume and e2e share.
type benchTarget struct {
	bench.Target
	configs []string
	quiet   bool
	drawn   bool // the terminal shows a line of progress
}

func (t *benchTarget) add(a *app, c *cobra.Command) {
	t.addCluster(a, c)
	f := c.Flags()
	f.StringVar(&t.Topic, "topic", "bench", "topic name; created if it does not exist")
	f.Int32Var(&t.Partitions, "partitions", 1, "partition count, if the topic is created")
	f.Int16Var(&t.ReplicationFactor, "replication-factor", -1, "replication factor, if the topic is created; -1: the broker's default")
	f.StringArrayVar(&t.configs, "config", nil, "topic property as key=value, if the topic is created; repeatable")
}

// addCluster has the flags of add that are not about a topic.
func (t *benchTarget) addCluster(a *app, c *cobra.Command) {
	f := c.Flags()
	f.StringSliceVarP(&t.Bootstrap, "bootstrap", "b", []string{operations.DefaultBootstrap}, "bootstrap servers, host:port,...")
	f.IntSliceVar(&t.PIDs, "pid", nil, "broker process ids, to measure their total CPU time and memory")
	f.BoolVarP(&t.quiet, "quiet", "q", false, "do not print progress on standard error")
	a.credentials(c)
}

// benchSecurity reads the flags that say how the connections of a load are encrypted and who logs in. It checks each list of
// bootstrap addresses against them, and converts it to host:port.
func (a *app) benchSecurity(c *cobra.Command, bootstrap ...*[]string) (s bench.Security, err error) {
	t := operations.Target{TLS: a.connection.tls, SASL: a.connection.sasl}
	a.connection.password(c, &t)
	for _, list := range bootstrap {
		if len(*list) == 0 {
			continue
		}
		t.Bootstrap = *list
		if *list, err = t.Addresses(); err != nil {
			return s, err
		}
	}
	if s.TLS, err = t.TLS.Config(); err == nil {
		s.Login, err = t.Login()
	}
	return s, err
}

// read completes the target. It checks and converts otherBootstrap together with its own addresses.
func (t *benchTarget) read(a *app, c *cobra.Command, otherBootstrap ...*[]string) (bench.Target, error) {
	var err error
	if t.Security, err = a.benchSecurity(c, append(otherBootstrap, &t.Bootstrap)...); err != nil {
		return t.Target, err
	}
	t.Configs = map[string]string{}
	for _, s := range t.configs {
		k, v, ok := strings.Cut(s, "=")
		if !ok {
			return t.Target, usage(c, fmt.Errorf("config %q is not key=value", s))
		}
		t.Configs[k] = v
	}
	return t.Target, nil
}

// progress returns a function that prints a line each second. On a terminal each line replaces the one before. It is nil with --quiet.
func (t *benchTarget) progress(w io.Writer) func(bench.Progress) {
	if t.quiet {
		return nil
	}
	terminal := cli.CanRedraw(w)
	return func(p bench.Progress) {
		note := ""
		if p.WarmUp {
			note = "  (warm-up)"
		}
		line := fmt.Sprintf("%4.0fs  %12.0f records/s  %10s/s%s", p.Elapsed.Seconds(), p.PerSec, operations.FormatBytes(int64(p.BytesSec)), note)
		if !terminal {
			fmt.Fprintln(w, line)
			return
		}
		if p.Part > 0 {
			line = cli.Bar(p.Part) + line
		}
		fmt.Fprintf(w, "\r%-*s", lineWidth, line)
		t.drawn = true
	}
}

// lineWidth is the width to which lines are padded, so that they cover a longer line before them.
const lineWidth = 78

// clear removes the line from the terminal.
func (t *benchTarget) clear(w io.Writer) {
	if t.drawn {
		fmt.Fprintf(w, "\r%*s\r", lineWidth, "")
	}
}

// finish prints the result, also if the load ended with an error.
func (a *app) finish(f cli.Format, r *bench.Result, err error) error {
	if r != nil {
		err = errors.Join(err, cli.Print(a.out, f, (*benchResult)(r)))
	}
	return err
}

func newBenchProduce(a *app) *cobra.Command {
	var t benchTarget
	var o bench.ProduceOptions
	var acks string
	c := &cobra.Command{
		Use:   "produce",
		Short: "Produce at maximum throughput or at a fixed rate",
		Example: `  streambus bench produce
  streambus bench produce --batch 10 --connections 4 --in-flight 16 --duration 30s
  streambus bench produce --records 10000000 --partitions 12 --compression lz4 -o json`,
		Args:              takes(0, 0),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	t.add(a, c)
	f := c.Flags()
	f.IntVar(&o.RecordSize, "record-size", 100, "record value size in bytes")
	f.IntVar(&o.BatchRecords, "batch", 1000, "records per batch; each request carries one batch")
	f.IntVar(&o.Connections, "connections", 1, "connections to each broker")
	f.IntVar(&o.InFlight, "in-flight", 5, "maximum in-flight requests per connection")
	choice(c, &acks, "acks", "", "all", "required acknowledgements", operations.AcksValues)
	choice(c, &o.Compression, "compression", "z", "none", "compression codec", bench.Compressions)
	f.DurationVar(&o.Duration, "duration", 0, "run time; 10s if neither --records nor --bytes is given")
	f.Int64Var(&o.Records, "records", 0, "number of records; rounded up to whole batches")
	f.Int64Var(&o.Bytes, "bytes", 0, "total value bytes; rounded up to whole batches")
	f.DurationVar(&o.WarmUp, "warm-up", 0, "how long to run before measuring")
	f.Float64Var(&o.Rate, "rate", 0, "records per second, with latency measured from the scheduled send time; 0: unlimited")
	return a.bench(c, &t, func(ctx context.Context, target bench.Target) (*bench.Result, error) {
		var err error
		if o.Acks, err = acksNumber(c, acks); err != nil {
			return nil, err
		}
		o.Target, o.Progress = target, t.progress(a.err)
		r, err := bench.Produce(ctx, o)
		if err == nil && r.Errors > 0 && o.Duration == 0 && (r.Records < o.Records || r.Bytes < o.Bytes) {
			err = fmt.Errorf("not all records were written: %s", r.FirstError)
		}
		return r, err
	})
}

func newBenchConsume(a *app) *cobra.Command {
	var t benchTarget
	var o bench.ConsumeOptions
	c := &cobra.Command{
		Use:   "consume",
		Short: "Consume a topic at maximum throughput",
		Long: `Reads every partition from the beginning to its end offset at the time the command starts. With --duration, repeats
until the time is up.`,
		Example: `  streambus bench consume
  streambus bench consume --topic bench --connections 4 --duration 30s --partition-max 8388608`,
		Args:              takes(0, 0),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	t.add(a, c)
	f := c.Flags()
	f.IntVar(&o.Connections, "connections", 1, "connections per broker; its partitions are divided among them")
	f.Int32Var(&o.MaxBytes, "max-bytes", 50<<20, "maximum bytes per fetch")
	f.Int32Var(&o.PartitionMax, "partition-max", 1<<20, "maximum bytes per partition per fetch")
	f.DurationVar(&o.Duration, "duration", 0, "run time; 0: read the topic once")
	f.Int64Var(&o.Records, "records", 0, "stop after this many records")
	return a.bench(c, &t, func(ctx context.Context, target bench.Target) (*bench.Result, error) {
		o.Target, o.Progress = target, t.progress(a.err)
		return bench.Consume(ctx, o)
	})
}

func newBenchEndToEnd(a *app) *cobra.Command {
	var t benchTarget
	var o bench.EndToEndOptions
	var acks string
	c := &cobra.Command{
		Use:   "e2e",
		Short: "Measure end-to-end latency at a fixed rate",
		Long: `Produces at a fixed rate through a real client and measures the time until a consumer receives each record. Latency is
measured from the scheduled send time, so a stall counts against every record it delays.`,
		Example: `  streambus bench e2e --rate 1000 --duration 30s --warm-up 5s
  streambus bench e2e --rate 50000 --partitions 12 --linger 5ms`,
		Args:              takes(0, 0),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	t.add(a, c)
	f := c.Flags()
	f.Float64Var(&o.Rate, "rate", 1000, "records per second")
	f.IntVar(&o.RecordSize, "record-size", 100, "record value size in bytes")
	choice(c, &acks, "acks", "", "all", "required acknowledgements", operations.AcksValues)
	f.DurationVar(&o.Linger, "linger", 0, "how long to wait for a batch to fill (linger.ms)")
	f.BoolVar(&o.Plain, "plain", false, "use raw connections, to exclude the latency of the franz-go client")
	f.DurationVar(&o.Duration, "duration", 10*time.Second, "run time")
	f.DurationVar(&o.WarmUp, "warm-up", 2*time.Second, "how long to run before measuring")
	return a.bench(c, &t, func(ctx context.Context, target bench.Target) (*bench.Result, error) {
		var err error
		if o.Acks, err = acksNumber(c, acks); err != nil {
			return nil, err
		}
		o.Target, o.Progress = target, t.progress(a.err)
		return bench.EndToEnd(ctx, o)
	})
}

// bench completes a command that puts load on a cluster: it adds -o and prints the result.
func (a *app) bench(c *cobra.Command, t *benchTarget, load func(context.Context, bench.Target) (*bench.Result, error)) *cobra.Command {
	format := a.read(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		f, err := format()
		if err != nil {
			return err
		}
		target, err := t.read(a, c)
		if err != nil {
			return err
		}
		t.quiet = t.quiet || f != cli.Table
		ctx, stop := a.job.start()
		defer stop()
		r, err := load(ctx, target)
		t.clear(a.err)
		return a.finish(f, r, err)
	}
	return c
}

func acksNumber(c *cobra.Command, s string) (int16, error) {
	switch s {
	case "all", "-1":
		return -1, nil
	case "1":
		return 1, nil
	case "0":
		return 0, nil
	}
	return 0, usage(c, fmt.Errorf("--acks %q must be one of %s", s, strings.Join(operations.AcksValues, ", ")))
}
