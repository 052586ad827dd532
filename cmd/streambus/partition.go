package main

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

func newPartition(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "partition",
		Short: "Describe and reassign partitions, and elect leaders",
		Example: `  streambus partition list orders
  streambus partition describe orders:0
  streambus partition elect orders --type preferred
  streambus partition producers orders:0`,
	}
	c.AddCommand(newPartitionList(a), newPartitionDescribe(a), newPartitionElect(a), newPartitionLosses(a), newPartitionMove(a), newPartitionProducers(a))
	group(c)
	return c
}

func newPartitionList(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "list [TOPIC[:PARTITIONS]]...",
		Short: "List partitions with leader, replicas, offsets and size",
		Example: `  streambus partition list
  streambus partition list orders:0,3-5 payments -o json`,
		Args:              takes(0, -1),
		ValidArgsFunction: a.topicNames(true),
	}
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		selections, err := operations.ParseSelections(args)
		if err != nil {
			return nil, err
		}
		list, err := operations.DescribePartitions(ctx, a.target(), selections)
		if len(list) == 0 && err != nil {
			return nil, err
		}
		return cli.WithTable(list, cli.WritePartitionList), errors.Join(err, checkPartitionOffsets(list))
	})
}

func newPartitionDescribe(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "describe TOPIC[:PARTITIONS]...",
		Short: "Show all details of partitions",
		Long: `Shows the leader, replicas, ISR, eligible leader replicas, log start offset, last stable offset and high watermark. For
each replica, shows whether it is in sync, its lag in records, log end offset (written), durable offset (flushed), size
and directory.

A dash means the value was not reported. Apache Kafka does not report a replica's log end offset, so lag there is
relative to the replica's own high watermark.`,
		Example: `  streambus partition describe orders:0
  streambus partition describe orders -o yaml`,
		Args:              takes(1, -1),
		ValidArgsFunction: a.topicNames(true),
	}
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		selections, err := operations.ParseSelections(args)
		if err != nil {
			return nil, err
		}
		list, err := operations.DescribePartitions(ctx, a.target(), selections)
		if len(list) == 0 && err != nil {
			return nil, err
		}
		return cli.WithTable(list, cli.WritePartitionDetails), errors.Join(err, checkPartitionOffsets(list))
	})
}

func newPartitionElect(a *app) *cobra.Command {
	var o operations.ElectLeadersOptions
	c := &cobra.Command{
		Use:   "elect TOPIC[:PARTITIONS]...",
		Short: "Elect partition leaders",
		Long: `A preferred election makes the first replica the leader if it is in sync, and catches up with the leader within a few
seconds. It loses no records.

An unclean election picks the most complete running replica for a partition without a leader. Records missing from that
replica are lost permanently, even if they were already consumed. Restart the missing replicas if possible, and use an
unclean election only if their data is gone.

--dry-run shows the new leader (NEXT) of each partition, or why the election would fail. With --all, the table of an
unclean election omits the partitions that need none.`,
		Example: `  streambus partition elect orders --dry-run
  streambus partition elect --all
  streambus partition elect orders:0 --type unclean --dry-run
  streambus partition elect orders:0 --type unclean`,
		Args:              takes(0, -1),
		ValidArgsFunction: a.topicNames(true),
	}
	choice(c, &o.Type, "type", "", operations.ElectionTypes[0], "election type", operations.ElectionTypes)
	c.Flags().BoolVar(&o.All, "all", false, "all partitions in the cluster")
	c.Flags().BoolVar(&o.DryRun, "dry-run", false, "only show what would change")
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		var err error
		if o.Partitions, err = operations.ParseSelections(args); err != nil {
			return nil, err
		}
		if o.Type == "unclean" {
			a.say("warning: if no in-sync replica is online, an unclean election permanently loses the records that the new leader lacks")
		}
		list, err := operations.ElectLeaders(ctx, a.target(), o)
		if len(list) == 0 && err != nil {
			return nil, err
		}
		if o.All && o.Type == "unclean" {
			return offlineElections(list), err
		}
		return cli.WithTable(list, cli.WriteElections), err
	})
}

// offlineElections is the result of an unclean election of all partitions. Its table has only those that needed one, so that the few
// that lose records are not hidden among all others. JSON and YAML list every partition.
type offlineElections operations.Elections

// WriteTable prints one line for each partition that had no leader.
func (l offlineElections) WriteTable(w io.Writer) error {
	return cli.WriteElections(w, slices.DeleteFunc(slices.Clone(operations.Elections(l)), func(e operations.Election) bool { return e.Result == "not needed" }))
}

func newPartitionLosses(a *app) *cobra.Command {
	var o operations.PossibleLossesOptions
	c := &cobra.Command{
		Use:   "losses [TOPIC[:PARTITIONS]...]",
		Short: "List or dismiss the elections that may have lost records",
		Long: `Lists each partition whose elections may have lost acknowledged records since the last dismissal: the time of the latest, the
earliest offset that was reused, and the worst cause.

The cause is "unsynced" if all replicas had crashed with unsynced records, "unclean" if the election did without a replica that may
have had more, and "handover" if a leader was replaced before its successor had all its acks=1 records, or did not return in time.

Health reports each for a day, as records_possibly_lost. An entry is withdrawn if the replicas that the election did without return
with nothing to truncate. --dismiss removes the listed entries, and so ends that finding.`,
		Example: `  streambus partition losses
  streambus partition losses orders:0 --dismiss
  streambus partition losses --all --dismiss`,
		Args:              takes(0, -1),
		ValidArgsFunction: a.topicNames(true),
	}
	c.Flags().BoolVar(&o.All, "all", false, "all partitions in the cluster; the default without --dismiss")
	c.Flags().BoolVar(&o.Dismiss, "dismiss", false, "remove the entries")
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		var err error
		o.Partitions, err = operations.ParseSelections(args)
		if err != nil {
			return nil, err
		}
		list, err := operations.ListPossibleLosses(ctx, a.target(), o)
		if err != nil {
			return nil, err
		}
		return cli.WithTable(list, cli.WritePossibleLosses), nil
	})
}

func newPartitionProducers(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "producers TOPIC[:PARTITIONS]...",
		Short: "List the active producers of partitions",
		Example: `  streambus partition producers orders:0
  streambus partition producers orders -o json`,
		Args:              takes(1, -1),
		ValidArgsFunction: a.topicNames(true),
	}
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		selections, err := operations.ParseSelections(args)
		if err != nil {
			return nil, err
		}
		list, err := operations.ListProducers(ctx, a.target(), selections)
		if list == nil {
			return nil, err
		}
		return cli.WithTable(list, cli.WritePartitionProducers), err
	})
}
