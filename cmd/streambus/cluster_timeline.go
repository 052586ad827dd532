package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

func newClusterTimeline(streams stdio, target func() operations.Target,
	answer func(*cobra.Command, func(context.Context, []string) (cli.Printable, error)) *cobra.Command) *cobra.Command {
	c := &cobra.Command{
		Use:   "timeline",
		Short: "Resolve a conflict with a clone over the object store",
		Long: `Only one cluster writes to a timeline in the object store. If disks are cloned, or put back from snapshots, the cluster
without the current writer token stops its uploads, backups and deletions, and reports timeline_conflict.

Run one of these commands on that cluster, and then restart its nodes one at a time.`,
		Example: `  streambus cluster timeline fork -b clone:9092
  streambus cluster timeline take-over -b production:9092`,
	}
	fork := &cobra.Command{
		Use:   "fork",
		Short: "Give a clone a timeline of its own",
		Long: `Moves the cluster to a new timeline without affecting the other cluster. Records that were tiered before stay in the old
timeline. This cluster loses them when the other cluster deletes them.`,
		Example: "  streambus cluster timeline fork -b clone:9092",
		Args:    takes(0, 0),
	}
	takeOver := &cobra.Command{
		Use:   "take-over",
		Short: "Take the tiered records back from another cluster",
		Long: `Revokes the other cluster's writer token, which stops its uploads, backups and deletions. This cluster moves to a new
timeline with all its tiered records, including those whose deletion the other cluster has scheduled. Nothing is deleted.`,
		Example: "  streambus cluster timeline take-over -b production:9092",
		Args:    takes(0, 0),
	}
	yes := takeOver.Flags().BoolP("yes", "y", false, "do not ask for confirmation")
	for _, sub := range []*cobra.Command{fork, takeOver} {
		c.AddCommand(answer(sub, func(ctx context.Context, _ []string) (cli.Printable, error) {
			if sub == takeOver && !*yes {
				if err := confirm(ctx, streams, "Stop the uploads and backups of the cluster that owns the timeline?"); err != nil {
					return nil, err
				}
			}
			forked, err := operations.ForkTimeline(ctx, target(), operations.ForkTimelineOptions{TakeOver: sub == takeOver})
			if err != nil {
				return nil, err
			}
			return cli.WithTable(forked, cli.WriteForkedTimeline), nil
		}))
	}
	group(c)
	return c
}
