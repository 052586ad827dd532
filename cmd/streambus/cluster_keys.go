package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

func newClusterRefreshKeys(target func() operations.Target) (*cobra.Command, func(context.Context, []string) (cli.Printable, error)) {
	c := &cobra.Command{
		Use:   "refresh-keys",
		Short: "Fetch the signing keys of token issuers on all nodes",
		Long: `Makes every node fetch the signing keys (JWKS) of its OAuth and OpenID Connect issuers now. Run it after you have removed a
leaked key at the provider: nodes then reject its tokens, and close their connections within seconds. Without this command, that
takes up to sasl.oauthbearer.jwks.endpoint.refresh.ms (30 seconds).

It needs ALTER on the cluster. The exit code is 1 unless every node has fetched the keys of all its issuers.`,
		Example:           "  streambus cluster refresh-keys\n  streambus cluster refresh-keys -o json",
		Args:              takes(0, 0),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	return c, func(ctx context.Context, _ []string) (cli.Printable, error) {
		result, err := operations.RefreshKeys(ctx, target())
		if result == nil {
			return nil, err
		}
		return cli.WithTable(result, cli.WriteRefreshedKeys), err
	}
}
