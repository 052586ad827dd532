package main

import (
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/cmd/streambus/internal/schemacli"
	"github.com/streambus/streambus/internal/schema/client"
)

func newSchemaCopy() (*cobra.Command, registryAction) {
	c := &cobra.Command{
		Use:   "copy --from URL",
		Short: "Copy another registry's schemas, keeping their ids",
		Long: `Copies every subject with its versions, ids, soft deletes, config and mode, and the global config, to --registry.
It writes nothing if an id or version conflicts, or if a schema cannot be parsed. The destination is in IMPORT mode during the copy,
and after a failed one, and rejects other new schemas. Run the command again to resume, or to copy newer versions.`,
		Example: `  streambus schema copy --from http://old-registry:8081 --dry-run
  streambus schema copy --from https://old-registry --from-user alice --from-password-file secret`,
		Args: takes(0, 0),
	}
	from := addNamedRegistryFlags(c, "from", "URL of the source registry")
	dryRun := c.Flags().Bool("dry-run", false, "look for conflicts and invalid schemas, and count the changes without making them")
	return c, func(ctx context.Context, to *client.Client, _ []string) (cli.Printable, error) {
		source, err := from.connect(c, operations.Target{Timeout: to.HTTP.Timeout})
		if err != nil {
			return nil, err
		}
		defer source.HTTP.CloseIdleConnections()
		if comparableURL(source) == comparableURL(to) {
			return nil, usage(c, errors.New("--from is also the destination: name the new registry with --registry"))
		}
		return schemacli.Copy(ctx, source, to, *dryRun)
	}
}

func comparableURL(registry *client.Client) string {
	return strings.Replace(strings.TrimSuffix(registry.URLs[0], "/"), "//localhost:", "//127.0.0.1:", 1)
}

func newSchemaAdopt() (*cobra.Command, registryAction) {
	c := &cobra.Command{
		Use:     "adopt",
		Short:   "Make the built-in registry the writer of the topic _schemas",
		Long:    `Takes the topic _schemas over from an external registry. Stop that registry first: it can no longer produce to the topic.`,
		Example: `  streambus schema adopt`,
		Args:    takes(0, 0),
	}
	force := c.Flags().Bool("force", false, "adopt the topic even if records were skipped or deleted, or schemas cannot be parsed")
	return c, func(ctx context.Context, r *client.Client, _ []string) (cli.Printable, error) {
		return schemacli.SetOwner(ctx, r, true, *force)
	}
}

func newSchemaRelease() (*cobra.Command, registryAction) {
	c := &cobra.Command{
		Use:     "release",
		Short:   "Hand the topic _schemas to an external registry",
		Long:    `Lets an external registry produce to the topic _schemas. The built-in registry keeps serving reads and rejects changes.`,
		Example: `  streambus schema release`,
		Args:    takes(0, 0),
	}
	return c, func(ctx context.Context, r *client.Client, _ []string) (cli.Printable, error) {
		return schemacli.SetOwner(ctx, r, false, false)
	}
}
