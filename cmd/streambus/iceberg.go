package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

func newIceberg(streams stdio, target func() operations.Target, topics completion,
	answer func(*cobra.Command, func(context.Context, []string) (cli.Printable, error)) *cobra.Command) *cobra.Command {
	c := &cobra.Command{
		Use:   "iceberg",
		Short: "Inspect and manage the Iceberg tables of topics",
		Long:  `Brokers with iceberg.warehouse.url copy each topic that has iceberg.mode to an Apache Iceberg table.`,
		Example: `  streambus topic create orders --config iceberg.mode=key_value
  streambus iceberg status orders`,
	}
	status := &cobra.Command{
		Use:   "status [TOPIC...]",
		Short: "Show the state, lag and gaps of Iceberg tables",
		Long: `Shows the tables of the named topics, or of all topics with iceberg.mode that you may describe. The figures are updated once
per commit interval, so LAG omits newer records.

The exit code is 1 if a named topic has no table, if commits or maintenance fail, or if a table's state is unknown.`,
		Example: `  streambus iceberg status
  streambus iceberg status orders --partitions -o json`,
		Args:              takes(0, -1),
		ValidArgsFunction: topics,
	}
	partitions := status.Flags().Bool("partitions", false, "show the progress of each partition")
	c.AddCommand(answer(status, func(ctx context.Context, args []string) (cli.Printable, error) {
		list, err := operations.IcebergStatus(ctx, target(), operations.IcebergStatusOptions{Topics: args, Partitions: *partitions})
		if err != nil {
			return nil, err
		}
		return cli.WithTable(list, cli.WriteIcebergTopics), list.Err()
	}))
	add := func(sub *cobra.Command, run icebergAction) {
		sub.ValidArgsFunction = topics
		c.AddCommand(answer(sub, run))
	}
	add(newIcebergNewTable(target))
	add(newIcebergReplay(target))
	add(newIcebergTakeOver(streams, target))
	group(c)
	return c
}
