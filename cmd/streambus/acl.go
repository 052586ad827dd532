package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

func newACL(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "acl",
		Short: "List, add, remove and explain ACLs",
		Long: `An ACL allows or denies a principal an operation on a resource. Deny takes precedence over allow. The flags match
kafka-acls.sh, except that the "User:" prefix is optional and that list shows all pattern types by default.`,
		Example: `  streambus acl add --allow-principal alice --producer --topic orders
  streambus acl add --allow-principal bob --consumer --topic orders --group billing
  streambus acl list --topic orders --resource-pattern-type match
  streambus acl remove --principal alice`,
	}
	c.AddCommand(newACLList(a), newACLAdd(a), newACLRemove(a), a.answer(newACLExplain(a.target)))
	group(c)
	return c
}

// aclFlags adds the flags that select ACLs. They are the same for all three commands.
func (a *app) aclFlags(c *cobra.Command, s *operations.ACLSelection, toSelect bool) {
	f := c.Flags()
	f.StringArrayVar(&s.Topics, "topic", nil, "topic name, or '*' for the wildcard resource; repeatable, like the other resource flags")
	f.StringArrayVar(&s.Groups, "group", nil, "group id")
	f.StringArrayVar(&s.TransactionalIDs, "transactional-id", nil, "transactional id")
	f.StringArrayVar(&s.DelegationTokens, "delegation-token", nil, "delegation token id")
	f.StringArrayVar(&s.Users, "user-principal", nil, "user resource, for creating and describing that user's delegation tokens")
	f.BoolVar(&s.Cluster, "cluster", false, "the cluster resource")
	_ = c.RegisterFlagCompletionFunc("topic", a.topicNames(true))
	_ = c.RegisterFlagCompletionFunc("group", a.groups(true))
	_ = c.RegisterFlagCompletionFunc("transactional-id", a.transactionalIDs(true))
	patterns := operations.ACLPatterns[:2]
	text := "how resource names are matched"
	if toSelect {
		patterns = operations.ACLPatterns
		text += " (match selects all ACLs that apply to the named resource)"
		f.StringArrayVar(&s.Principals, "principal", nil, "select allow and deny ACLs of this principal")
	}
	choice(c, &s.Pattern, "resource-pattern-type", "", "literal", text, patterns)
	f.StringArrayVar(&s.AllowPrincipals, "allow-principal", nil, "principal to allow: User:NAME, NAME or Group:NAME; User:* matches all users")
	f.StringArrayVar(&s.DenyPrincipals, "deny-principal", nil, "principal to deny")
	f.StringArrayVar(&s.AllowHosts, "allow-host", nil, "IP address to allow, or a CIDR range such as 10.0.0.0/8 (Kafka 4.4)")
	f.StringArrayVar(&s.DenyHosts, "deny-host", nil, "IP address or CIDR range to deny")
	choices(c, &s.Operations, "operation", "operations", operations.ACLOperations)
	f.BoolVar(&s.Producer, "producer", false, "the operations a producer needs on --topic and, for transactions, --transactional-id")
	f.BoolVar(&s.Consumer, "consumer", false, "the operations a consumer needs on --topic and --group")
	f.BoolVar(&s.Idempotent, "idempotent", false, "with --producer: include idempotent writes (needed only before Kafka 2.8)")
	c.Args = takes(0, 0)
	c.ValidArgsFunction = cobra.NoFileCompletions
}

// patternGiven leaves the pattern open if the user has, so that a selection without a resource is possible.
func patternGiven(c *cobra.Command, s *operations.ACLSelection) {
	if !c.Flags().Changed("resource-pattern-type") {
		s.Pattern = ""
	}
}

func newACLList(a *app) *cobra.Command {
	var s operations.ACLSelection
	c := &cobra.Command{
		Use:   "list",
		Short: "List ACLs",
		Example: `  streambus acl list
  streambus acl list --principal alice
  streambus acl list --topic orders --resource-pattern-type match -o json`,
	}
	a.aclFlags(c, &s, true)
	return a.answer(c, func(ctx context.Context, _ []string) (cli.Printable, error) {
		patternGiven(c, &s)
		list, err := operations.ListACLs(ctx, a.target(), s)
		if err != nil {
			return nil, err
		}
		return cli.WithTable(list, cli.WriteACLList), nil
	})
}

func newACLAdd(a *app) *cobra.Command {
	var s operations.ACLSelection
	c := &cobra.Command{
		Use:   "add",
		Short: "Add ACLs",
		Long: `Adds an ACL for each combination of principal, host, operation and resource. The defaults are all operations and all
hosts. Adding an existing ACL is not an error.`,
		Example: `  streambus acl add --allow-principal alice --producer --topic orders --transactional-id billing-1
  streambus acl add --allow-principal bob --consumer --topic orders- --group billing- --resource-pattern-type prefixed
  streambus acl add --deny-principal 'User:*' --deny-host 10.1.2.3 --operation write,delete --topic '*'
  streambus acl add --allow-principal admin --cluster`,
	}
	a.aclFlags(c, &s, false)
	c.Flags().BoolVar(&s.Force, "force", false, "accept a name that seems to match nothing")
	return a.answer(c, func(ctx context.Context, _ []string) (cli.Printable, error) {
		changes, err := operations.AddACLs(ctx, a.target(), s)
		if len(changes) == 0 && err != nil {
			return nil, err
		}
		return cli.WithTable(changes, cli.WriteACLChanges), err
	})
}

func newACLRemove(a *app) *cobra.Command {
	var o operations.RemoveACLsOptions
	var yes bool
	c := &cobra.Command{
		Use:   "remove",
		Short: "Remove ACLs",
		Long: `Removes the ACLs that "streambus acl list" shows for the same flags. An omitted filter matches everything: without
--operation, ACLs for every operation are removed. Lists the ACLs and asks for confirmation unless --yes is given.`,
		Example: `  streambus acl remove --principal alice
  streambus acl remove --allow-principal bob --consumer --topic orders --group billing --yes
  streambus acl remove --topic orders --dry-run`,
	}
	a.aclFlags(c, &o.Selection, true)
	c.Flags().BoolVar(&o.DryRun, "dry-run", false, "show what would be removed")
	c.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return a.answer(c, func(ctx context.Context, _ []string) (cli.Printable, error) {
		patternGiven(c, &o.Selection)
		if !yes {
			o.Confirm = func(list operations.ACLList) error {
				if err := cli.WriteACLList(a.err, list); err != nil {
					return err
				}
				return confirm(ctx, a.stdio, fmt.Sprintf("Remove these %d ACLs?", len(list)))
			}
		}
		o.Exact = true
		changes, err := operations.RemoveACLs(ctx, a.target(), o)
		if len(changes) == 0 && err != nil {
			return nil, err
		}
		return cli.WithTable(changes, cli.WriteACLChanges), err
	})
}
