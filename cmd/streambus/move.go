package main

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/cli"
)

// moves adds the flags of commands that move replicas. The result reports to standard error.
func (a *app) moves(c *cobra.Command, o *cli.MoveOptions) {
	c.Flags().BoolVar(&o.DryRun, "dry-run", false, "only show what would move")
	a.movePace(c, o)
}

// movePace adds the flags that limit how fast replicas are copied.
func (a *app) movePace(c *cobra.Command, o *cli.MoveOptions) {
	c.Flags().IntVar(&o.Concurrent, "concurrent", cli.DefaultMoves, "how many partitions are copied at a time")
	c.Flags().Int64Var(&o.Rate, "bytes-per-second", 0, "how much is copied on average; the next partition waits for it (0: no limit)")
	o.Progress, o.Say = a.progress, a.say
}

func newPartitionMove(a *app) *cobra.Command {
	var o cli.MovePartitionsOptions
	c := &cobra.Command{
		Use:   "move TOPIC[:PARTITIONS]...",
		Short: "Move partitions to other nodes",
		Long: `Gives each partition the replicas that --to names, and waits until they have all records. Clients go on meanwhile. The first node
leads the first partition, the second one the next, and so on. Another number of nodes than before changes the replication factor.

If the command is interrupted, moves that have begun go on. --cancel ends them: the partitions keep the replicas that they had.`,
		Example: `  streambus partition move orders:0 --to 1,2,4 --dry-run
  streambus partition move orders --to 1,2,4
  streambus partition move orders --cancel`,
		Args:              takes(1, -1),
		ValidArgsFunction: a.topicNames(true),
	}
	c.Flags().Int32SliceVar(&o.To, "to", nil, "nodes that are to have the replicas, divided by commas")
	c.Flags().BoolVar(&o.Cancel, "cancel", false, "end the moves of these partitions that go on")
	a.moves(c, &o.MoveOptions)
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		var err error
		if o.Partitions, err = cli.ParseSelections(args); err != nil {
			return nil, err
		}
		list, err := cli.MovePartitions(ctx, a.target(), o)
		if list == nil && err != nil {
			return nil, err
		}
		return list, err
	})
}

func newClusterDrain(a *app) *cobra.Command {
	var o cli.DrainOptions
	c := &cobra.Command{
		Use:   "drain NODE",
		Short: "Move everything away from a node",
		Long: `Moves all replicas of a node to others and waits until they are there. From then on it gets no replicas of new topics, until
"streambus cluster undrain". With --for-restart only leaderships go, which takes a moment: clients don't notice that the node stops.

If some replica has no other place, because too few nodes or racks are left, nothing moves and the command names the topics. Give it
again to go on after it was interrupted.`,
		Example: `  streambus cluster drain 3 --dry-run
  streambus cluster drain 3 --bytes-per-second 50000000
  streambus cluster drain 3 --for-restart`,
		Args:              takes(1, 1),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	c.Flags().BoolVar(&o.ForRestart, "for-restart", false, "move only the leaderships")
	a.moves(c, &o.MoveOptions)
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		var err error
		if o.Node, err = nodeID(args[0]); err != nil {
			return nil, err
		}
		drained, err := cli.Drain(ctx, a.target(), o)
		if drained == nil {
			return nil, err
		}
		if err != nil {
			return drained.Moves, err
		}
		return drained, nil
	})
}

func newClusterUndrain(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:               "undrain NODE",
		Short:             "Let a drained node have replicas and leaderships again",
		Example:           `  streambus cluster undrain 3`,
		Args:              takes(1, 1),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		node, err := nodeID(args[0])
		if err != nil {
			return nil, err
		}
		undrained, err := cli.Undrain(ctx, a.target(), node)
		if undrained == nil {
			return nil, err
		}
		return undrained, err
	})
}

func newClusterBalance(a *app) *cobra.Command {
	var o cli.MoveOptions
	c := &cobra.Command{
		Use:   "balance",
		Short: "Spread replicas and leaderships evenly over the nodes",
		Long: `Makes a plan and carries it out. Its goals, in this order: no two replicas of a partition on one rack, as far as there are racks; nothing
on drained nodes; no disk more than 80% full while another has room; about as many replicas, bytes and leaderships on each node.
It then elects the preferred leaders. --dry-run shows the moves with their reasons.`,
		Example: `  streambus cluster balance --dry-run
  streambus cluster balance --concurrent 2 --bytes-per-second 50000000`,
		Args:              takes(0, 0),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	a.moves(c, &o)
	return a.answer(c, func(ctx context.Context, _ []string) (cli.Printable, error) {
		list, err := cli.Balance(ctx, a.target(), o)
		if list == nil && err != nil {
			return nil, err
		}
		return list, err
	})
}

// nodeID reads the id of a node. The error is a UsageError.
func nodeID(text string) (int32, error) {
	id, err := strconv.ParseInt(text, 10, 32)
	if err != nil || id < 0 {
		return 0, &cli.UsageError{Err: fmt.Errorf("%q is not the id of a node", text)}
	}
	return int32(id), nil
}
