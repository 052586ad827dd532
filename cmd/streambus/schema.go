package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/cmd/streambus/internal/schemacli"
	"github.com/streambus/streambus/internal/schema/client"
)

func newSchema(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "schema",
		Short: "Manage the schemas of a schema registry",
		Long: `Manages Avro, Protobuf and JSON schemas in the built-in registry (schema.registry.listener), or in any registry with
Confluent's REST API. To encode and decode records, see produce --value-subject and consume --decode.`,
		Example: `  streambus schema register orders-value order.avsc
  streambus schema check orders-value order.avsc
  streambus schema list --registry http://localhost:8081`,
	}
	add := func(sub *cobra.Command, action registryAction) {
		a.brokers(sub)
		sub.Flags().DurationVar(&a.timeout, "timeout", 30*time.Second, "request timeout")
		c.AddCommand(a.show(sub, action.connected(sub, a.target)))
	}
	add(newSchemaList())
	add(newSchemaGet())
	add(newSchemaRegister(a.in))
	add(newSchemaCheck(a.in))
	add(newSchemaDelete(a.stdio))
	add(newSchemaConfig())
	add(newSchemaMode())
	add(newSchemaCopy())
	add(newSchemaAdopt())
	add(newSchemaRelease())
	group(c)
	return c
}

// registryAction is the body of a schema command. The result is printed if the error is nil or errSilent.
type registryAction func(ctx context.Context, registry *client.Client, args []string) (cli.Printable, error)

// connected adds the registry's flags to c and returns a function that runs the action against that registry.
func (action registryAction) connected(c *cobra.Command, cluster func() operations.Target) func(context.Context, []string) (cli.Printable, error) {
	flags := addRegistryFlags(c)
	if !strings.HasSuffix(c.Use, "FILE") {
		c.ValidArgsFunction = cobra.NoFileCompletions
	}
	return func(ctx context.Context, args []string) (cli.Printable, error) {
		if slices.Contains(args, "") { // also in read-only commands, which would show another subject
			return nil, usage(c, errors.New("an argument is empty"))
		}
		registry, err := flags.connect(c, cluster())
		if err != nil {
			return nil, err
		}
		defer registry.HTTP.CloseIdleConnections()
		result, err := action(ctx, registry, args)
		if err != nil && !errors.Is(err, errSilent) {
			return nil, err
		}
		return result, err
	}
}

// schemaVersion is a flag that takes a version number or "latest".
type schemaVersion string

func (v *schemaVersion) String() string { return string(*v) }
func (v *schemaVersion) Type() string   { return "version" }

func (v *schemaVersion) Set(text string) error {
	text = strings.ToLower(text)
	if n, err := strconv.ParseUint(text, 10, 31); text != "latest" && (err != nil || n == 0) {
		return errors.New("expected a positive number or latest")
	}
	*v = schemaVersion(text)
	return nil
}

// optionalSubject returns the SUBJECT argument, or "".
func optionalSubject(args []string) string {
	if len(args) == 0 {
		return ""
	}
	return args[0]
}

func newSchemaList() (*cobra.Command, registryAction) {
	c := &cobra.Command{
		Use:   "list [SUBJECT]",
		Short: "List the subjects, or the versions of one",
		Example: `  streambus schema list
  streambus schema list orders-value --deleted`,
		Args: takes(0, 1),
	}
	deleted := c.Flags().Bool("deleted", false, "include soft-deleted subjects and versions")
	return c, func(ctx context.Context, r *client.Client, args []string) (cli.Printable, error) {
		if len(args) == 0 {
			return schemacli.ListSubjects(ctx, r, *deleted)
		}
		return schemacli.ListVersions(ctx, r, args[0], *deleted)
	}
}

func newSchemaGet() (*cobra.Command, registryAction) {
	c := &cobra.Command{
		Use:   "get [SUBJECT]",
		Short: "Print a schema by subject, id or GUID",
		Long:  `Prints a schema's text. -o json and -o yaml add its id, version and references. With --id, SUBJECT selects the context.`,
		Example: `  streambus schema get orders-value --version 2 > order.avsc
  streambus schema get --id 17 -o json`,
		Args: takes(0, 1),
	}
	var id client.ID
	version := schemaVersion("latest")
	f := c.Flags()
	f.Var(&version, "version", "version of the subject")
	f.Uint32Var(&id.Number, "id", 0, "schema id")
	f.StringVar(&id.GUID, "guid", "", "schema GUID")
	deleted := f.Bool("deleted", false, "include soft-deleted versions")
	return c, func(ctx context.Context, r *client.Client, args []string) (cli.Printable, error) {
		var text schemacli.Text
		id.Subject = optionalSubject(args)
		err := exclusive(c, "version", "id", "guid")
		switch {
		case err != nil:
		case f.Changed("id") || f.Changed("guid"):
			text.Schema, err = r.ByID(ctx, id)
		case len(args) == 0:
			err = usage(c, errors.New("specify a subject, --id or --guid"))
		default:
			text.Schema, err = r.Version(ctx, args[0], string(version), *deleted)
		}
		return text, err
	}
}

func newSchemaDelete(streams stdio) (*cobra.Command, registryAction) {
	c := &cobra.Command{
		Use:   "delete SUBJECT",
		Short: "Delete a subject or one of its versions",
		Long: `A soft delete hides versions from lists and compatibility checks; consumers can still read their schemas by id.
--permanent removes versions that are already soft-deleted. Records written with them may become unreadable.`,
		Example: `  streambus schema delete orders-value --version 3
  streambus schema delete orders-value --version 3 --permanent --yes`,
		Args: takes(1, 1),
	}
	var version schemaVersion
	c.Flags().Var(&version, "version", "version to delete; all by default")
	permanent := c.Flags().Bool("permanent", false, "remove soft-deleted versions permanently")
	yes := c.Flags().BoolP("yes", "y", false, "do not ask before a permanent delete")
	return c, func(ctx context.Context, r *client.Client, args []string) (cli.Printable, error) {
		if *permanent && !*yes {
			if err := confirm(ctx, streams, fmt.Sprintf("Records written with these schemas of %q may become unreadable. Delete permanently?", args[0])); err != nil {
				return nil, err
			}
		}
		return schemacli.Delete(ctx, r, args[0], string(version), *permanent)
	}
}
