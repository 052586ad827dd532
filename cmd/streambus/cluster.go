package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

func newCluster(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "cluster",
		Short: "Describe the cluster, add and remove nodes, and balance replicas",
		Example: `  streambus cluster describe
  streambus cluster describe --partitions -o json
  streambus cluster remove 4`,
	}
	c.AddCommand(
		newClusterDescribe(a), newClusterDrain(a), newClusterUndrain(a), newClusterBalance(a), newClusterRemove(a), newClusterAddVoter(a), newClusterRemoveVoter(a),
		newClusterRecover(a), newClusterHealth(a), newClusterRestartCheck(a), a.answer(newClusterVerify(a.target, a.topicNames(false))),
		newClusterTimeline(a.stdio, a.target, a.answer), a.answer(newClusterRefreshKeys(a.target)),
	)
	group(c)
	return c
}

func newClusterDescribe(a *app) *cobra.Command {
	var o operations.DescribeClusterOptions
	c := &cobra.Command{
		Use:   "describe",
		Short: "Show nodes, the metadata quorum and partition health",
		Long: `Shows the cluster id, the active controller, the metadata quorum (voters, lag, last caught-up time), and the leader and
replica counts of each node. Also counts partitions that are offline, below min.insync.replicas, under-replicated or not
on their preferred leader.

Node states:
  up        serving clients
  fenced    registered, but stopped or missing heartbeats; not advertised to clients
  silent    active in the cluster, but unreachable from this machine
  missing   has replicas, but is not registered
  unknown   a controller without the broker role

If a request fails, the partial result is printed and the exit code is 1.`,
		Example: `  streambus cluster describe
  streambus cluster describe --partitions
  streambus cluster describe -b 127.0.0.1:9092,127.0.0.1:9192 -o yaml`,
		Args:              takes(0, 0),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	c.Flags().BoolVar(&o.Partitions, "partitions", false, "also list unhealthy partitions")
	return a.answer(c, func(ctx context.Context, _ []string) (cli.Printable, error) {
		described, err := operations.DescribeCluster(ctx, a.target(), o)
		if described == nil {
			return nil, err
		}
		described.AddDetails(ctx, a.target())
		return cli.WithTable(described, cli.WriteClusterDescription), err
	})
}
