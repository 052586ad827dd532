package main

import (
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/cmd/streambus/internal/schemacli"
	"github.com/streambus/streambus/internal/schema/client"
)

func newSchemaConfig() (*cobra.Command, registryAction) {
	c := &cobra.Command{
		Use:   "config [SUBJECT]",
		Short: "Show or change compatibility settings",
		Long:  `Shows or changes the settings of a subject, of a context (:.NAME:) or, without an argument, of the registry.`,
		Example: `  streambus schema config
  streambus schema config orders-value --compatibility FULL_TRANSITIVE
  streambus schema config orders-value --reset`,
		Args: takes(0, 1),
	}
	var level, policy string
	f := c.Flags()
	choice(c, &level, "compatibility", "", "", "compatibility level",
		[]string{"NONE", "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE"})
	choice(c, &policy, "policy", "", "", "compatibility policy for JSON Schema", []string{"STRICT", "LENIENT"})
	normalize := f.Bool("normalize", false, "normalize every new schema")
	validateNew := f.Bool("validate-new-schemas", true, "reject new schemas with invalid names, defaults, options or keywords")
	validateFields := f.Bool("validate-fields", false, "reject fields that the metadata property confluent:reserved lists")
	alias := f.String("alias", "", "subject that this subject stands for")
	reset := f.Bool("reset", false, "remove the settings, so that inherited ones apply")
	force := f.Bool("force", false, forceSubjectUsage)
	return c, func(ctx context.Context, r *client.Client, args []string) (cli.Printable, error) {
		change := schemacli.Change{Set: schemacli.Fields{}, Reset: *reset}
		set := func(flag, field string, value any) {
			if f.Changed(flag) {
				change.Set[field] = value
			}
		}
		set("compatibility", "compatibility", strings.ToUpper(level))
		set("policy", "compatibilityPolicy", strings.ToUpper(policy))
		set("normalize", "normalize", *normalize)
		set("validate-new-schemas", "validateNewSchemas", *validateNew)
		set("validate-fields", "validateFields", *validateFields)
		set("alias", "alias", *alias)
		if change.Reset && len(change.Set) > 0 {
			return nil, usage(c, errors.New("--reset cannot be combined with new settings"))
		}
		if len(change.Set) > 0 && !*force {
			if err := schemacli.CheckSubjectName(ctx, r, optionalSubject(args)); err != nil {
				return nil, err
			}
		}
		return schemacli.Config.Apply(ctx, r, optionalSubject(args), change)
	}
}

func newSchemaMode() (*cobra.Command, registryAction) {
	c := &cobra.Command{
		Use:   "mode [SUBJECT]",
		Short: "Show or change whether schemas can be registered",
		Long:  `Shows or changes the mode of a subject, of a context (:.NAME:) or, without an argument, of the registry.`,
		Example: `  streambus schema mode --set READONLY
  streambus schema mode orders-value --reset`,
		Args: takes(0, 1),
	}
	var mode string
	var change schemacli.Change
	choice(c, &mode, "set", "", "", "new mode", []string{"READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT"})
	c.Flags().BoolVar(&change.Force, "force", false, "enter IMPORT although subjects exist, or "+forceSubjectUsage)
	c.Flags().BoolVar(&change.Reset, "reset", false, "remove the mode, so that the inherited one applies")
	return c, func(ctx context.Context, r *client.Client, args []string) (cli.Printable, error) {
		if err := exclusive(c, "set", "reset"); err != nil {
			return nil, err
		}
		if c.Flags().Changed("set") {
			change.Set = schemacli.Fields{"mode": strings.ToUpper(mode)}
		} else if change.Force {
			return nil, usage(c, errors.New("--force requires --set"))
		}
		if len(change.Set) > 0 && !change.Force {
			if err := schemacli.CheckSubjectName(ctx, r, optionalSubject(args)); err != nil {
				return nil, err
			}
		}
		return schemacli.Mode.Apply(ctx, r, optionalSubject(args), change)
	}
}
