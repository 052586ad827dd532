package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

func newUser(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "user",
		Short: "Manage SCRAM users and passwords",
		Long: `Manages the SCRAM credentials stored in the cluster. Other users, such as those authenticated by PLAIN or client
certificates, are not shown. Grant permissions with "streambus acl".`,
		Example: `  streambus user add alice
  streambus user list
  streambus user password alice
  streambus user remove alice`,
	}
	c.AddCommand(newUserList(a), newUserAdd(a), newUserPassword(a), newUserRemove(a))
	group(c)
	return c
}

func newUserList(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:               "list [USER]...",
		Short:             "List users and their SCRAM mechanisms",
		Example:           "  streambus user list\n  streambus user list alice bob -o json",
		Args:              takes(0, -1),
		ValidArgsFunction: a.users(true),
	}
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		return printCredentials(operations.ListUsers(ctx, a.target(), args))
	})
}

// printCredentials returns nil in place of a list that is empty because of an error.
func printCredentials(list operations.CredentialList, err error) (cli.Printable, error) {
	if len(list) == 0 && err != nil {
		return nil, err
	}
	return cli.WithTable(list, cli.WriteCredentialList), err
}

// setPassword completes a command that sets a password.
func (a *app) setPassword(c *cobra.Command, set func(context.Context, operations.Target, operations.PasswordOptions) (operations.CredentialList, error)) *cobra.Command {
	var o operations.PasswordOptions
	choices(c, &o.Mechanisms, "mechanism", "only for these mechanisms", operations.SCRAMMechanisms)
	c.Flags().Int32Var(&o.Iterations, "iterations", 0, "SCRAM iteration count, 4096 to 16384; 0: keep the current count, or 4096")
	password := a.passwordSource(c)
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		o.User, o.Password = args[0], func() (string, error) { return password(ctx) }
		return printCredentials(set(ctx, a.target(), o))
	})
}

func newUserAdd(a *app) *cobra.Command {
	var force bool
	c := a.setPassword(&cobra.Command{
		Use:   "add USER",
		Short: "Add a user with a password",
		Example: `  streambus user add alice
  streambus user add alice --mechanism SCRAM-SHA-512 --iterations 8192 --password-file alice.txt
  pwgen 20 1 | tee alice.txt | streambus user add alice`,
		Args:              takes(1, 1),
		ValidArgsFunction: cobra.NoFileCompletions,
	}, func(ctx context.Context, t operations.Target, o operations.PasswordOptions) (operations.CredentialList, error) {
		o.Force = force
		return operations.AddUser(ctx, t, o)
	})
	c.Flags().BoolVar(&force, "force", false, "accept a name with a type or surrounding spaces")
	return c
}

func newUserPassword(a *app) *cobra.Command {
	return a.setPassword(&cobra.Command{
		Use:   "password USER",
		Short: "Change the password of a user",
		Long: `Changes the password for all of the user's mechanisms, or for the selected ones. Existing connections stay authenticated
until they must re-authenticate (connections.max.reauth.ms).`,
		Example: `  streambus user password alice
  streambus user password alice --password-file alice.txt`,
		Args:              takes(1, 1),
		ValidArgsFunction: a.users(false),
	}, operations.ChangePassword)
}

func newUserRemove(a *app) *cobra.Command {
	var mechanisms []string
	c := &cobra.Command{
		Use:   "remove USER...",
		Short: "Remove users",
		Long: `Deletes the users' SCRAM credentials. Existing connections stay authenticated until they must re-authenticate
(connections.max.reauth.ms). The users' ACLs and quotas are kept.`,
		Example: `  streambus user remove alice
  streambus user remove alice bob --mechanism SCRAM-SHA-256`,
		Args:              takes(1, -1),
		ValidArgsFunction: a.users(true),
	}
	choices(c, &mechanisms, "mechanism", "only for these mechanisms", operations.SCRAMMechanisms)
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		return printCredentials(operations.RemoveUsers(ctx, a.target(), args, mechanisms))
	})
}

// users completes names of users.
func (a *app) users(many bool) completion {
	return a.complete(many, func(ctx context.Context, t operations.Target) ([]string, error) {
		list, err := operations.ListUsers(ctx, t, nil)
		var names []string
		for _, c := range list {
			if len(names) == 0 || names[len(names)-1] != c.User {
				names = append(names, c.User)
			}
		}
		return names, err
	})
}
