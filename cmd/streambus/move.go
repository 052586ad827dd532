package main

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

// moves adds the flags of commands that move replicas. The result reports to standard error.
func (a *app) moves(c *cobra.Command, o *operations.MoveOptions) {
	c.Flags().BoolVar(&o.DryRun, "dry-run", false, "only show what would move")
	a.movePace(c, o)
}

// movePace adds the flags that limit how fast replicas are copied.
func (a *app) movePace(c *cobra.Command, o *operations.MoveOptions) {
	c.Flags().IntVar(&o.Concurrent, "concurrent", operations.DefaultMoves, "maximum concurrent partition reassignments")
	c.Flags().Int64Var(&o.Rate, "bytes-per-second", 0, "average copy rate, enforced by delaying the next partition (0: no limit)")
	o.Progress = func(totalBytes int64) operations.ProgressReporter { return a.progress("B", totalBytes) }
	o.Say = a.say
}

func newPartitionMove(a *app) *cobra.Command {
	var o operations.MovePartitionsOptions
	c := &cobra.Command{
		Use:   "move TOPIC[:PARTITIONS]...",
		Short: "Reassign partitions to other nodes",
		Long: `Reassigns each partition to the nodes in --to and waits until the new replicas are in sync. Clients keep running.
Leaders are assigned round-robin. A different number of nodes changes the replication factor.

Reassignments in progress continue if the command is interrupted. --cancel cancels them and restores the original
replicas.`,
		Example: `  streambus partition move orders:0 --to 1,2,4 --dry-run
  streambus partition move orders --to 1,2,4
  streambus partition move orders --cancel`,
		Args:              takes(1, -1),
		ValidArgsFunction: a.topicNames(true),
	}
	c.Flags().Int32SliceVar(&o.To, "to", nil, "target node ids, comma-separated")
	c.Flags().BoolVar(&o.Cancel, "cancel", false, "cancel ongoing reassignments of these partitions")
	a.moves(c, &o.MoveOptions)
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		var err error
		if o.Partitions, err = operations.ParseSelections(args); err != nil {
			return nil, err
		}
		list, err := operations.MovePartitions(ctx, a.target(), o)
		if list == nil && err != nil {
			return nil, err
		}
		return cli.WithTable(list, cli.WriteMoveList), err
	})
}

func newClusterDrain(a *app) *cobra.Command {
	var o operations.DrainOptions
	c := &cobra.Command{
		Use:   "drain NODE",
		Short: "Move all replicas off a node, to decommission it",
		Long: `Reassigns all replicas of a node and waits for completion. The node gets no new replicas until "streambus cluster
undrain". With --for-restart, only leadership moves, so that the node can be restarted without disrupting clients.

A topic that has grown with the cluster loses the replica if no other node can take it. For other topics, if too few nodes
or racks would remain, nothing moves and they are listed. If the command is interrupted, run it again to resume.`,
		Example: `  streambus cluster drain 3 --dry-run
  streambus cluster drain 3 --bytes-per-second 50000000
  streambus cluster drain 3 --for-restart`,
		Args:              takes(1, 1),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	c.Flags().BoolVar(&o.ForRestart, "for-restart", false, "move only partition leadership")
	a.moves(c, &o.MoveOptions)
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		var err error
		if o.Node, err = nodeID(args[0]); err != nil {
			return nil, err
		}
		drained, err := operations.Drain(ctx, a.target(), o)
		if drained == nil {
			return nil, err
		}
		if err != nil {
			a.say(fmt.Sprintf("node %d stays marked as drained: run the command again, or streambus cluster undrain %[1]d", o.Node))
			return cli.WithTable(drained.Moves, cli.WriteMoveList), err
		}
		return cli.WithTable(drained, cli.WriteDrained), nil
	})
}

func newClusterUndrain(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:               "undrain NODE",
		Short:             "Allow a drained node to host and lead partitions again",
		Example:           `  streambus cluster undrain 3`,
		Args:              takes(1, 1),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		node, err := nodeID(args[0])
		if err != nil {
			return nil, err
		}
		undrained, err := operations.Undrain(ctx, a.target(), node)
		if undrained == nil {
			return nil, err
		}
		return cli.WithTable(undrained, cli.WriteUndrained), err
	})
}

func newClusterBalance(a *app) *cobra.Command {
	var o operations.MoveOptions
	c := &cobra.Command{
		Use:   "balance",
		Short: "Balance replicas and leaders across nodes",
		Long: `Plans and runs reassignments, then elects the preferred leaders. The goals, in order of priority:

  1. Replicas of a partition are on different racks, where possible.
  2. Drained nodes are empty.
  3. No disk is more than 80% full while another has free space.
  4. Replicas, bytes and leaders are spread evenly.

--dry-run shows each move and its reason.`,
		Example: `  streambus cluster balance --dry-run
  streambus cluster balance --concurrent 2 --bytes-per-second 50000000`,
		Args:              takes(0, 0),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	a.moves(c, &o)
	return a.answer(c, func(ctx context.Context, _ []string) (cli.Printable, error) {
		list, err := operations.Balance(ctx, a.target(), o)
		if list == nil && err != nil {
			return nil, err
		}
		return cli.WithTable(list, cli.WriteMoveList), err
	})
}

// nodeID reads the id of a node. The error is a UsageError.
func nodeID(text string) (int32, error) {
	id, err := strconv.ParseInt(text, 10, 32)
	if err != nil || id < 0 {
		return 0, &operations.UsageError{Err: fmt.Errorf("%q is not a node id", text)}
	}
	return int32(id), nil
}
