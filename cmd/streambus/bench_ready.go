package main

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/bench"
	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

func newBenchReady(a *app) *cobra.Command {
	var o bench.ReadyOptions
	c := &cobra.Command{
		Use:   "ready",
		Short: "Measure the time until all partitions of a topic are available",
		Long: `For every partition of a topic, lists the end offset, fetches the last batch and produces a record with acks=all. Prints
the time until the last response, measured from the start of the command. It waits for brokers to come up.

To measure crash recovery, fill a topic with many partitions, stop the broker with kill -9, then start this command and
the broker together.`,
		Example: `  streambus bench produce --topic many --partitions 10000 --bytes 2000000000
  kill -9 $(pgrep -x streambus); streambus bench ready --topic many & streambus serve`,
		Args:              takes(0, 0),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	f := c.Flags()
	f.StringSliceVarP(&o.Bootstrap, "bootstrap", "b", []string{operations.DefaultBootstrap}, "bootstrap servers, host:port,...")
	f.StringVar(&o.Topic, "topic", "bench", "the topic, which must exist")
	f.IntVar(&o.Connections, "connections", 4, "connections per broker, each with one request in flight")
	f.IntVar(&o.Batch, "batch", 250, "partitions per request")
	f.IntVar(&o.RecordSize, "record-size", 100, "record value size in bytes")
	f.DurationVar(&o.Timeout, "timeout", time.Minute, "how long to wait")
	f.IntSliceVar(&o.PIDs, "pid", nil, "process ids of running brokers, to measure their total CPU time and memory")
	a.credentials(c)
	format := a.read(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		f, err := format()
		if err != nil {
			return err
		}
		if o.Security, err = a.benchSecurity(c, &o.Bootstrap); err != nil {
			return err
		}
		ctx, stop := a.job.start()
		defer stop()
		r, err := bench.Ready(ctx, o)
		if r != nil {
			err = errors.Join(err, cli.Print(a.out, f, (*readyResult)(r)))
		}
		return err
	}
	return c
}

// readyResult prints a bench.ReadyResult.
type readyResult bench.ReadyResult

// WriteTable prints one line for each value.
func (r *readyResult) WriteTable(w io.Writer) error {
	t := cli.NewTableWriter(w)
	after := func(what string, seconds float64) {
		if seconds > 0 {
			t.Row(what, fmt.Sprintf("after %.3f s", seconds))
		}
	}
	t.Row("load", fmt.Sprintf("topic %s, %d partitions, %d of them empty", r.Topic, r.Partitions, r.Empty))
	after("first response", r.Answered)
	after("leaders known", r.Located)
	after("first acknowledgement", r.FirstAck)
	after("all end offsets listed", r.Listed)
	after("all last batches read", r.Fetched)
	after("all acknowledged", r.Produced)
	t.Row("last batches", operations.FormatBytes(r.FetchBytes))
	t.Row("requests", fmt.Sprintf("%d, %d retries", r.Requests, r.Retries))
	processRows(t, r.Broker, r.Driver)
	return t.Flush()
}
