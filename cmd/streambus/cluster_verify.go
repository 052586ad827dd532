package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

// newClusterVerify returns the command, and the function that produces its output.
func newClusterVerify(target func() operations.Target, topics completion) (*cobra.Command, func(context.Context, []string) (cli.Printable, error)) {
	var o operations.VerifyReplicasOptions
	c := &cobra.Command{
		Use:   "verify [TOPIC]",
		Short: "Check that replicas hold the same records, and repair them",
		Long: `Compares the committed records on the replicas of each partition, of one topic or of all. For compacted topics, it compares
the latest record of each key. The cluster keeps serving, but every replica reads its whole local log without a throttle.

A difference also becomes the health finding replicas_differ. With --repair, a replica that a majority contradicts leaves
the ISR, deletes the affected records and fetches them again.

The exit code is 1 if replicas differ, or if a replica or topic could not be checked.`,
		Example: `  streambus cluster verify
  streambus cluster verify orders -o json
  streambus cluster verify orders --repair`,
		Args:              takes(0, 1),
		ValidArgsFunction: topics,
	}
	c.Flags().BoolVar(&o.Repair, "repair", false, "replicate a replica again if a majority contradicts it")
	c.Flags().BoolVar(&o.DiscardExtra, "discard-extra", false, "let --repair delete records that the majority has lost")
	return c, func(ctx context.Context, args []string) (cli.Printable, error) {
		if len(args) > 0 {
			o.Topic = args[0]
		}
		report, err := operations.VerifyReplicas(ctx, target(), o)
		if report == nil {
			return nil, err
		}
		return cli.WithTable(report, cli.WriteReplicaReport), err
	}
}
