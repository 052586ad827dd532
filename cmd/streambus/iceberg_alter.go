package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

// icebergAction runs a subcommand of iceberg.
type icebergAction = func(context.Context, []string) (cli.Printable, error)

func newIcebergNewTable(target func() operations.Target) (*cobra.Command, icebergAction) {
	c := &cobra.Command{
		Use:   "new-table TOPIC",
		Short: "Start a new table from an offset, or from now",
		Long: `Gives the topic a new table, whose columns depend only on the records from the given offsets on. The previous table keeps
its rows and dead letters, but gets no more, and cannot be resumed. If iceberg.mode is disabled, the table begins when you set it.`,
		Example: `  streambus iceberg new-table orders --from now
  streambus iceberg new-table orders --offset 0:1500 --from earliest`,
		Args: takes(1, 1),
	}
	var o operations.NewIcebergTableOptions
	f := c.Flags()
	f.StringVar(&o.From, "from", "", "where the partitions without --offset begin: earliest, now, or an offset")
	offsets := f.StringSlice("offset", nil, "begin at PARTITION:OFFSET; an offset of -1 or end is now; repeatable")
	f.BoolVar(&o.DryRun, "dry-run", false, "only show the offsets")
	return c, func(ctx context.Context, args []string) (_ cli.Printable, err error) {
		o.Topic = args[0]
		if o.Offsets, err = operations.ParseDeleteOffsets(*offsets); err != nil {
			return nil, err
		}
		table, err := operations.NewIcebergTable(ctx, target(), o)
		if err != nil {
			return nil, err
		}
		return cli.WithTable(table, cli.WriteNewIcebergTableResult), nil
	}
}

func newIcebergReplay(target func() operations.Target) (*cobra.Command, icebergAction) {
	c := &cobra.Command{
		Use:   "replay TOPIC",
		Short: "Convert a table's dead letters again",
		Long: `Moves each dead letter that can now be converted to the topic's table, exactly once. The others stay, with their current reason.
The topic need not have the records any more. Brokers finish the replay even if they restart, or if this command is interrupted.

The exit code is 1 if the replay does not finish within --max-wait, or if it has skipped files.`,
		Example: "  streambus iceberg replay orders",
		Args:    takes(1, 1),
	}
	maxWait := c.Flags().Duration("max-wait", 30*time.Minute, "how long to wait for the result; 0 only starts the replay")
	return c, func(ctx context.Context, args []string) (cli.Printable, error) {
		replay, err := operations.ReplayIcebergDeadLetters(ctx, target(), args[0], *maxWait)
		if replay == nil {
			return nil, err
		}
		return cli.WithTable(replay, cli.WriteIcebergReplay), err
	}
}

func newIcebergTakeOver(streams stdio, target func() operations.Target) (*cobra.Command, icebergAction) {
	c := &cobra.Command{
		Use:   "take-over [TOPIC...]",
		Short: "Continue the original cluster's tables after a restore",
		Long: `Makes a restored cluster continue the tables of the cluster that it was restored from, without duplicates. It fails while
that cluster is running. Afterwards that cluster can never write to these tables again, so do not use it in a drill.`,
		Example: "  streambus iceberg take-over --all",
		Args:    takes(0, -1),
	}
	all := c.Flags().Bool("all", false, "all topics with iceberg.mode whose original table has not been taken over")
	yes := c.Flags().BoolP("yes", "y", false, "do not ask for confirmation")
	return c, func(ctx context.Context, args []string) (cli.Printable, error) {
		if !*yes && *all != (len(args) > 0) { // otherwise the usage error comes first
			if err := confirm(ctx, streams, "Take the tables from the original cluster? This cannot be undone."); err != nil {
				return nil, err
			}
		}
		tables, err := operations.TakeOverIcebergTables(ctx, target(), operations.TakeOverIcebergOptions{Topics: args, All: *all})
		if tables == nil {
			return nil, err
		}
		return cli.WithTable(tables, cli.WriteTakenOverTables), err
	}
}
