package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/extension/clientlist"
)

func newClient(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "client",
		Short: "Show who uses the cluster, with rates and errors",
		Example: `  streambus client list
  streambus client list --topic orders
  streambus client describe checkout`,
	}
	c.AddCommand(newClientList(a), newClientDescribe(a))
	group(c)
	return c
}

func newClientList(a *app) *cobra.Command {
	var o operations.ListClientsOptions
	c := &cobra.Command{
		Use:   "list",
		Short: "List clients with their topics, rates and errors",
		Long: `A client is the sum of the connections with the same client id, host and principal, on all brokers. It stays listed for
10 minutes after it has left. Rates cover the last 15 to 30 seconds. A second table has the clients' latest errors, such
as rejected records, missing ACLs, failed logins and exceeded quotas. Without DESCRIBE on the cluster, you see the clients
of your own principal.

The exit code is 1 if the list is incomplete, for example because a broker is down. Apache Kafka does not track clients.`,
		Example: `  streambus client list
  streambus client list --topic orders
  streambus client list --sort errors --limit 10
  streambus client list --by-host --sort connections
  streambus client list --by-principal`,
		Args:              takes(0, 0),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	clientFilters(a, c, &o)
	choice(c, &o.Order, "sort", "", clientlist.Orders[0], "order of the clients", clientlist.Orders)
	c.Flags().BoolVar(&o.ByHost, "by-host", false, "add up the clients of each host")
	c.Flags().BoolVar(&o.ByPrincipal, "by-principal", false, "add up the clients of each principal")
	c.Flags().IntVar(&o.Limit, "limit", 0, "show only the first clients; 0: all")
	return a.answer(c, func(ctx context.Context, _ []string) (cli.Printable, error) {
		result, err := operations.ListClients(ctx, a.target(), o)
		if result == nil {
			return nil, err
		}
		return cli.WithTable(result, cli.WriteClientList), err
	})
}

func newClientDescribe(a *app) *cobra.Command {
	var o operations.ListClientsOptions
	c := &cobra.Command{
		Use:   "describe CLIENT-ID",
		Short: "Show a client's topics, acks, codecs, batch sizes and errors",
		Example: `  streambus client describe checkout
  streambus client describe rdkafka --host 10.0.3.7 -o json`,
		Args:              takes(1, 1),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	clientFilters(a, c, &o)
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		result, err := operations.DescribeClients(ctx, a.target(), args[0], o)
		if result == nil {
			return nil, err
		}
		return cli.WithTable(result, cli.WriteClientDetails), err
	})
}

func clientFilters(a *app, c *cobra.Command, o *operations.ListClientsOptions) {
	f := c.Flags()
	f.StringVar(&o.Topic, "topic", "", "only clients that use this topic, with their byte rates on it")
	f.StringVar(&o.Host, "host", "", "only clients at this IP address")
	f.StringVar(&o.Principal, "principal", "", "only clients with this principal: User:NAME or NAME")
	_ = c.RegisterFlagCompletionFunc("topic", a.topicNames(true))
}
