package main

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

func newTopicAlter(a *app) *cobra.Command {
	var o operations.AlterTopicAndReplicasOptions
	c := &cobra.Command{
		Use:   "alter NAME",
		Short: "Change a topic's partition count, replication factor or properties",
		Long: `--replication-factor adds or removes replicas, spread over racks and brokers, and waits until they are in sync. Clients keep running.
If the command is interrupted, run it again. Property and partition count changes are applied afterwards.`,
		Example: `  streambus topic alter orders --partitions 24
  streambus topic alter orders --replication-factor 3
  streambus topic alter orders --config retention.ms=86400000 --delete-config cleanup.policy --dry-run`,
		Args:              takes(1, 1),
		ValidArgsFunction: a.topicNames(false),
	}
	f := c.Flags()
	f.Int32Var(&o.Partitions, "partitions", 0, "new partition count; can only be increased")
	f.IntVar(&o.ReplicationFactor, "replication-factor", 0, "new replication factor")
	a.movePace(c, &o.Moves)
	f.StringArrayVar(&o.Configs, "config", nil, "property to set, key=value; repeatable")
	f.StringArrayVar(&o.DeleteConfigs, "delete-config", nil, "property to reset to its default; repeatable")
	f.BoolVar(&o.DryRun, "dry-run", false, "validate the request without applying it")
	_ = c.RegisterFlagCompletionFunc("config", a.topicConfigs)
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		o.Name = args[0]
		if f.Changed("partitions") && o.Partitions < 1 {
			return nil, usage(c, errors.New("--partitions must be at least 1"))
		}
		if f.Changed("replication-factor") && o.ReplicationFactor < 1 {
			return nil, usage(c, errors.New("--replication-factor must be at least 1"))
		}
		altered, err := operations.AlterTopicAndReplicas(ctx, a.target(), o)
		if altered == nil {
			return nil, err
		}
		return cli.WithTable(altered, cli.WriteAlteredTopicAndReplicas), err
	})
}

func newTopicDeleteRecords(a *app) *cobra.Command {
	var o operations.DeleteRecordsOptions
	var offsets []string
	var before string
	c := &cobra.Command{
		Use:   "delete-records NAME",
		Short: "Delete the oldest records of a topic",
		Example: `  streambus topic delete-records orders --offset 0:1500 --offset 1:end
  streambus topic delete-records orders --before 2026-01-31T00:00:00Z --dry-run
  streambus topic delete-records orders --before 24h`,
		Args:              takes(1, 1),
		ValidArgsFunction: a.topicNames(false),
	}
	f := c.Flags()
	f.StringSliceVar(&offsets, "offset", nil, "delete records before PARTITION:OFFSET; an offset of -1 or end deletes all; repeatable")
	f.StringVar(&before, "before", "", "delete up to the first record at or after this time in all partitions: RFC 3339, epoch milliseconds, or a duration ago such as 15m")
	f.BoolVar(&o.DryRun, "dry-run", false, "only show what would be deleted")
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		var err error
		o.Topic = args[0]
		if o.Offsets, err = operations.ParseDeleteOffsets(offsets); err != nil {
			return nil, err
		}
		if before != "" {
			if o.Before, err = operations.ParseBefore(before, time.Now()); err != nil {
				return nil, err
			}
		}
		deleted, err := operations.DeleteRecords(ctx, a.target(), o)
		if deleted == nil {
			return nil, err
		}
		return cli.WithTable(deleted, cli.WriteDeletedRecords), err
	})
}
