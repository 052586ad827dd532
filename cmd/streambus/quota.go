package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

func newQuota(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "quota",
		Short: "List, set and remove client quotas",
		Long: `A quota applies to a user, a client id, both, or an IP address. A default quota applies to each entity without its own.
The most specific quota takes precedence. The quota types are:

  producer_byte_rate, consumer_byte_rate   bytes per second, per broker
  request_percentage                       broker thread time; 100 is one thread
  controller_mutation_rate                 partitions created or deleted per second
  connection_creation_rate                 connections per second (IP addresses only)`,
		Example: `  streambus quota set --user alice producer_byte_rate=1048576
  streambus quota set --user-defaults --client-defaults request_percentage=50
  streambus quota list
  streambus quota remove --user alice`,
	}
	c.AddCommand(newQuotaList(a), newQuotaSet(a), newQuotaRemove(a))
	group(c)
	return c
}

// quotaEntity adds the flags that say whom a quota is for.
func (a *app) quotaEntity(c *cobra.Command, e *operations.QuotaEntity) {
	f := c.Flags()
	f.StringVar(&e.User, "user", "", "user name")
	f.BoolVar(&e.DefaultUser, "user-defaults", false, "the default quota for users")
	f.StringVar(&e.ClientID, "client", "", "client id")
	f.BoolVar(&e.DefaultClientID, "client-defaults", false, "the default quota for client ids")
	f.StringVar(&e.IP, "ip", "", "IP address")
	f.BoolVar(&e.DefaultIP, "ip-defaults", false, "the default quota for IP addresses")
	_ = c.RegisterFlagCompletionFunc("user", a.users(true))
}

func newQuotaList(a *app) *cobra.Command {
	var e operations.QuotaEntity
	c := &cobra.Command{
		Use:   "list",
		Short: "List quotas",
		Example: `  streambus quota list
  streambus quota list --user alice -o json`,
		Args:              takes(0, 0),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	a.quotaEntity(c, &e)
	return a.answer(c, func(ctx context.Context, _ []string) (cli.Printable, error) {
		list, err := operations.ListQuotas(ctx, a.target(), e)
		if err != nil {
			return nil, err
		}
		return cli.WithTable(list, cli.WriteQuotaList), nil
	})
}

// alterQuotas completes a command that changes quotas.
func (a *app) alterQuotas(c *cobra.Command, options func(args []string) operations.AlterQuotasOptions) *cobra.Command {
	var e operations.QuotaEntity
	var dryRun bool
	a.quotaEntity(c, &e)
	c.Flags().BoolVar(&dryRun, "dry-run", false, "validate the request without applying it")
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		o := options(args)
		o.Entity, o.DryRun = e, dryRun
		altered, err := operations.AlterQuotas(ctx, a.target(), o)
		if err != nil {
			return nil, err
		}
		return cli.WithTable(altered, cli.WriteAlteredQuotas), nil
	})
}

func newQuotaSet(a *app) *cobra.Command {
	var force bool
	c := a.alterQuotas(&cobra.Command{
		Use:   "set QUOTA=VALUE...",
		Short: "Set quotas for a user, client id or IP address",
		Example: `  streambus quota set --user alice producer_byte_rate=1048576 consumer_byte_rate=2097152
  streambus quota set --user alice --client etl request_percentage=200
  streambus quota set --ip 10.1.2.3 connection_creation_rate=10`,
		Args: takes(1, -1),
		ValidArgsFunction: func(_ *cobra.Command, _ []string, prefix string) ([]string, cobra.ShellCompDirective) {
			names := make([]string, len(operations.QuotaNames))
			for i, name := range operations.QuotaNames {
				names[i] = name + "="
			}
			return cli.Complete(names, prefix), cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
		},
	}, func(args []string) operations.AlterQuotasOptions {
		return operations.AlterQuotasOptions{Set: args, Force: force}
	})
	c.Flags().BoolVar(&force, "force", false, "accept a name that seems to match nothing")
	return c
}

func newQuotaRemove(a *app) *cobra.Command {
	return a.alterQuotas(&cobra.Command{
		Use:   "remove [QUOTA]...",
		Short: "Remove some or all quotas of a user, client id or IP address",
		Example: `  streambus quota remove --user alice producer_byte_rate
  streambus quota remove --client etl`,
		Args: takes(0, -1),
		ValidArgsFunction: func(_ *cobra.Command, _ []string, prefix string) ([]string, cobra.ShellCompDirective) {
			return cli.Complete(operations.QuotaNames, prefix), cobra.ShellCompDirectiveNoFileComp
		},
	}, func(args []string) operations.AlterQuotasOptions {
		return operations.AlterQuotasOptions{Remove: args, All: len(args) == 0}
	})
}
