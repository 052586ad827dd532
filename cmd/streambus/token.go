package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

func newToken(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "token",
		Short: "Create, renew and expire delegation tokens",
		Long: `A delegation token lets a client authenticate as the token's owner for a limited time, without the owner's password. The
client uses SCRAM with the token id as user name, the HMAC as password, and the extension tokenauth=true. Set
tokenauth="true" in sasl.jaas.config for Java clients, or pass --sasl-token to streambus.`,
		Example: `  streambus token create --max-lifetime 24h
  streambus token list
  streambus token renew ID
  streambus token expire ID`,
	}
	c.AddCommand(newTokenCreate(a), newTokenList(a), newTokenRenew(a), newTokenExpire(a))
	group(c)
	return c
}

// tokenAnswer completes a command that prints tokens.
func (a *app) tokenAnswer(c *cobra.Command, ask func(context.Context, []string) (operations.DelegationTokens, error)) *cobra.Command {
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		list, err := ask(ctx, args)
		if err != nil {
			return nil, err
		}
		return cli.WithTable(list, cli.WriteDelegationTokens), nil
	})
}

func newTokenCreate(a *app) *cobra.Command {
	var o operations.CreateTokenOptions
	c := &cobra.Command{
		Use:   "create",
		Short: "Create a delegation token and print it with its HMAC",
		Example: `  streambus token create
  streambus token create --owner alice --renewer scheduler --max-lifetime 24h -o json`,
		Args:              takes(0, 0),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	f := c.Flags()
	f.StringVar(&o.Owner, "owner", "", "token owner; the caller by default (Kafka 3.3 and later)")
	f.StringSliceVar(&o.Renewers, "renewer", nil, "principals that may renew or expire the token, besides the owner")
	f.DurationVar(&o.MaxLifetime, "max-lifetime", 0, "maximum lifetime; 0: the broker's delegation.token.max.lifetime.ms")
	return a.tokenAnswer(c, func(ctx context.Context, _ []string) (operations.DelegationTokens, error) {
		return operations.CreateToken(ctx, a.target(), o)
	})
}

func newTokenList(a *app) *cobra.Command {
	var o operations.ListTokensOptions
	c := &cobra.Command{
		Use:   "list",
		Short: "List the delegation tokens that the user may see",
		Example: `  streambus token list
  streambus token list --owner alice -o yaml`,
		Args:              takes(0, 0),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	c.Flags().StringSliceVar(&o.Owners, "owner", nil, "only tokens that these principals own or may renew")
	c.Flags().BoolVar(&o.Secret, "hmac", false, "include the HMACs")
	return a.tokenAnswer(c, func(ctx context.Context, _ []string) (operations.DelegationTokens, error) {
		return operations.ListTokens(ctx, a.target(), o)
	})
}

func newTokenRenew(a *app) *cobra.Command {
	var period time.Duration
	c := &cobra.Command{
		Use:   "renew ID",
		Short: "Renew a delegation token",
		Example: `  streambus token renew ID
  streambus token renew ID --for 1h`,
		Args:              takes(1, 1),
		ValidArgsFunction: a.tokens(),
	}
	c.Flags().DurationVar(&period, "for", 0, "renewal period from now; 0: the broker's delegation.token.expiry.time.ms")
	return a.tokenAnswer(c, func(ctx context.Context, args []string) (operations.DelegationTokens, error) {
		return operations.RenewToken(ctx, a.target(), args[0], period)
	})
}

func newTokenExpire(a *app) *cobra.Command {
	var period time.Duration
	c := &cobra.Command{
		Use:   "expire ID",
		Short: "Expire a delegation token",
		Example: `  streambus token expire ID
  streambus token expire ID --in 10m`,
		Args:              takes(1, 1),
		ValidArgsFunction: a.tokens(),
	}
	c.Flags().DurationVar(&period, "in", 0, "time until the token expires")
	return a.tokenAnswer(c, func(ctx context.Context, args []string) (operations.DelegationTokens, error) {
		return operations.ExpireToken(ctx, a.target(), args[0], period)
	})
}

// tokens completes ids of delegation tokens.
func (a *app) tokens() completion {
	return a.complete(false, func(ctx context.Context, t operations.Target) ([]string, error) {
		list, err := operations.ListTokens(ctx, t, operations.ListTokensOptions{})
		ids := make([]string, len(list))
		for i, d := range list {
			ids[i] = d.ID
		}
		return ids, err
	})
}
