package main

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

// newACLExplain returns the arguments of app.answer.
func newACLExplain(target func() operations.Target) (*cobra.Command, func(context.Context, []string) (cli.Printable, error)) {
	c := &cobra.Command{
		Use:   "explain",
		Short: "Show which rule allows or denies an operation",
		Long: `Asks a StreamBus broker how it decides one operation on one resource. Without --principal, the answer is about you, with
the groups of your login. The broker does not look up another user's groups: name them with --member-of.

It needs DESCRIBE on the cluster. The exit code is 0 for both decisions.`,
		Example: `  streambus acl explain --operation read --topic orders
  streambus acl explain --principal alice --member-of billing --member-of interns --operation write --topic orders`,
		Args:              takes(0, 0),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	var o operations.ExplainACLOptions
	f := c.Flags()
	f.StringVar(&o.Principal, "principal", "", "User:NAME or NAME (default: you)")
	f.StringArrayVar(&o.Groups, "member-of", nil, "a group of the user; repeatable")
	f.StringVar(&o.Host, "host", "", "the client's IP address (default: yours)")
	choice(c, &o.Operation, "operation", "", "", "operation", operations.ACLOperations)
	cluster := f.Bool("cluster", false, "the cluster resource")
	resources := map[string]*[]string{
		"TOPIC":            f.StringArray("topic", nil, "topic name"),
		"GROUP":            f.StringArray("group", nil, "consumer group id"),
		"TRANSACTIONAL_ID": f.StringArray("transactional-id", nil, "transactional id"),
		"DELEGATION_TOKEN": f.StringArray("delegation-token", nil, "delegation token id"),
		"USER":             f.StringArray("user-principal", nil, "user resource, for that user's delegation tokens"),
	}
	return c, func(ctx context.Context, _ []string) (cli.Printable, error) {
		count := 0
		if *cluster {
			o.ResourceType = "CLUSTER"
			count++
		}
		for kind, names := range resources {
			for _, name := range *names {
				o.ResourceType = kind
				o.ResourceName = name
				count++
			}
		}
		if count != 1 || o.Operation == "" {
			return nil, usage(c, errors.New("specify --operation and exactly one resource, such as --topic NAME or --cluster"))
		}
		explanation, err := operations.ExplainACL(ctx, target(), o)
		if err != nil {
			return nil, err
		}
		return cli.WithTable(explanation, cli.WriteACLExplanation), nil
	}
}
