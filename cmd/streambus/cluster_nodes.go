package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/cli"
)

func newClusterAddVoter(a *app) *cobra.Command {
	return a.changeNode(&cobra.Command{
		Use:   "add-voter NODE",
		Short: "Give a node a vote in the metadata quorum",
		Long: `Gives a node a vote in the metadata quorum. The node must run and have joined the cluster. Three or five voters are best: an
even number survives no more failures than one less.

Only one change goes on at a time; another gets REQUEST_TIMED_OUT, as does a node that lacks too much of the metadata.`,
		Example: `  streambus cluster add-voter 4`,
	}, cli.AddVoter)
}

func newClusterRemoveVoter(a *app) *cobra.Command {
	return a.changeNode(&cobra.Command{
		Use:   "remove-voter NODE",
		Short: "Take a node's vote in the metadata quorum; it goes on as a broker",
		Long: `Takes a node's vote in the metadata quorum. The node goes on as a broker and follows the metadata. It may have ended: then it no
longer counts for the majority.

A voter stays if fewer than a majority of the others answer, because the cluster could then change nothing any more.`,
		Example: `  streambus cluster remove-voter 2`,
	}, cli.RemoveVoter)
}

func newClusterRemove(a *app) *cobra.Command {
	return a.changeNode(&cobra.Command{
		Use:   "remove NODE",
		Short: "Remove a node that has ended for good",
		Long: `Removes a node from the cluster: its vote, if it has one, and its registration. A node that is alive, or still has replicas, is
not removed. If the node is started again, it joins again.`,
		Example: `  streambus cluster remove 4`,
	}, cli.RemoveNode)
}

// changeNode completes a command that changes one node.
func (a *app) changeNode(c *cobra.Command, change func(context.Context, cli.Target, int32) (*cli.NodeChange, error)) *cobra.Command {
	c.Args, c.ValidArgsFunction = takes(1, 1), cobra.NoFileCompletions
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		node, err := nodeID(args[0])
		if err != nil {
			return nil, usage(c, err)
		}
		changed, err := change(ctx, a.target(), node)
		if changed == nil {
			return nil, err
		}
		return changed, err
	})
}
