package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

func newClusterAddVoter(a *app) *cobra.Command {
	return a.changeNode(&cobra.Command{
		Use:   "add-voter NODE",
		Short: "Add a voter to the metadata quorum",
		Long: `Makes a node a voter in the metadata quorum. The node must be running and have joined the cluster. Use three or five
voters: an even number adds no fault tolerance.

The request fails with REQUEST_TIMED_OUT if another voter change is in progress or the node's metadata lags too far
behind.`,
		Example: `  streambus cluster add-voter 4`,
	}, operations.AddVoter)
}

func newClusterRemoveVoter(a *app) *cobra.Command {
	return a.changeNode(&cobra.Command{
		Use:   "remove-voter NODE",
		Short: "Remove a voter from the metadata quorum; it remains a broker",
		Long: `Makes a voter an observer of the metadata quorum. The node remains a broker. A stopped voter can also be removed, and
then no longer counts toward the majority.

The request is rejected unless a majority of the remaining voters is reachable.`,
		Example: `  streambus cluster remove-voter 2`,
	}, operations.RemoveVoter)
}

func newClusterRemove(a *app) *cobra.Command {
	return a.changeNode(&cobra.Command{
		Use:   "remove NODE",
		Short: "Unregister a decommissioned node",
		Long: `Removes a node from the metadata quorum and unregisters it. The node must be stopped and have no replicas. If it is
restarted, it rejoins the cluster. Demote a voter with "streambus cluster remove-voter" before you stop it, because the
other voters may have no majority without it.`,
		Example: `  streambus cluster remove 4`,
	}, operations.RemoveNode)
}

// changeNode completes a command that changes one node.
func (a *app) changeNode(c *cobra.Command, change func(context.Context, operations.Target, int32) (*operations.NodeChange, error)) *cobra.Command {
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
		return cli.WithTable(changed, cli.WriteNodeChange), err
	})
}
