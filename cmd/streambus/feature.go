package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

func newFeature(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "feature",
		Short: "Describe, upgrade and downgrade feature levels",
		Long: `Feature levels let nodes of different releases run together during a rolling upgrade. After upgrading all nodes, upgrade
streambus.version to enable the new release's features. Until then, nodes can be rolled back.`,
		Example: `  streambus feature describe
  streambus feature upgrade streambus.version --dry-run
  streambus feature upgrade streambus.version=1 metadata.version=4.4-IV2
  streambus feature downgrade eligible.leader.replicas.version=0`,
	}
	c.AddCommand(newFeatureDescribe(a), newFeatureUpgrade(a), newFeatureDowngrade(a))
	group(c)
	return c
}

func newFeatureDescribe(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "describe",
		Short: "Show finalized and supported feature levels",
		Example: `  streambus feature describe
  streambus feature describe -o yaml`,
		Args:              takes(0, 0),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	return a.answer(c, func(ctx context.Context, _ []string) (cli.Printable, error) {
		features, err := operations.DescribeFeatures(ctx, a.target())
		if features == nil {
			return nil, err
		}
		return cli.WithTable(features, cli.WriteFeatures), err
	})
}

func newFeatureUpgrade(a *app) *cobra.Command {
	var o operations.UpdateFeaturesOptions
	c := &cobra.Command{
		Use:   "upgrade NAME[=LEVEL]...",
		Short: "Upgrade feature levels",
		Long: `Upgrades features to the given level, or to the highest level that all brokers support. The update is atomic. The
controller rejects a level that any registered broker or controller does not support.

streambus.version cannot be downgraded: after upgrading it, nodes cannot be rolled back to the previous release.`,
		Example: `  streambus feature upgrade streambus.version --dry-run
  streambus feature upgrade streambus.version
  streambus feature upgrade metadata.version=4.4-IV2 transaction.version=2`,
		Args:              takes(1, -1),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	return a.updateFeatures(c, &o)
}

func newFeatureDowngrade(a *app) *cobra.Command {
	o := operations.UpdateFeaturesOptions{Downgrade: true}
	c := &cobra.Command{
		Use:   "downgrade NAME=LEVEL...",
		Short: "Downgrade feature levels; 0 disables a feature",
		Example: `  streambus feature downgrade eligible.leader.replicas.version=0 --dry-run
  streambus feature downgrade eligible.leader.replicas.version=0`,
		Args:              takes(1, -1),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	c.Flags().BoolVar(&o.Unsafe, "unsafe", false, "allow a downgrade that loses metadata")
	return a.updateFeatures(c, &o)
}

func (a *app) updateFeatures(c *cobra.Command, o *operations.UpdateFeaturesOptions) *cobra.Command {
	c.Flags().BoolVar(&o.DryRun, "dry-run", false, "validate the levels without applying them")
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		o.Levels = args
		changes, err := operations.UpdateFeatures(ctx, a.target(), *o)
		if changes == nil {
			return nil, err
		}
		return cli.WithTable(changes, cli.WriteFeatureChanges), err
	})
}
