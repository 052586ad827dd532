package main

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

func newConfigDescribe(a *app) *cobra.Command {
	var o operations.DescribeConfigsOptions
	c := &cobra.Command{
		Use:   "describe KIND [NAME]...",
		Short: "Show the configuration of topics, brokers, groups and client metrics",
		Long: `Shows non-default properties and the source of each value. KIND is topic, broker, broker-logger, client-metrics or
group. Without a NAME, all resources of that kind are shown. --default selects the cluster-wide broker defaults.`,
		Example: `  streambus config describe topic orders
  streambus config describe topic orders --all -v
  streambus config describe broker 1 -o json
  streambus config describe broker --default
  streambus config describe group billing`,
		Args:              takes(1, -1),
		ValidArgsFunction: a.configResources(true),
	}
	c.Flags().BoolVar(&o.All, "all", false, "include properties with default values")
	c.Flags().BoolVarP(&o.Verbose, "verbose", "v", false, "include types, synonyms and, in JSON and YAML, documentation")
	c.Flags().BoolVar(&o.Default, "default", false, "show the cluster-wide broker defaults")
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		o.Kind, o.Names = args[0], args[1:]
		if len(o.Names) == 1 && o.Names[0] == "" {
			o.Names, o.Default = nil, true
		}
		list, err := operations.DescribeConfigs(ctx, a.target(), o)
		if len(list) == 0 && err != nil {
			return nil, err
		}
		return cli.WithTable(list, cli.WriteConfigDescriptions), err
	})
}

// resourceFlag is how commands that change a configuration are told whose.
type resourceFlag struct{ all bool }

func (f *resourceFlag) add(c *cobra.Command) {
	c.Flags().BoolVar(&f.all, "default", false, "change the cluster-wide broker defaults; omit NAME")
}

// split takes KIND and NAME off the arguments.
func (f *resourceFlag) split(c *cobra.Command, args []string) (operations.ConfigResource, []string, error) {
	name, rest := "", args[1:]
	if !f.all {
		if len(rest) == 0 {
			return operations.ConfigResource{}, nil, usage(c, errors.New("missing argument: "+c.UseLine()))
		}
		name, rest = rest[0], rest[1:]
	}
	r, err := operations.ParseConfigResource(args[0], name)
	return r, rest, err
}

// configChange makes one of the commands that change properties.
func configChange(a *app, c *cobra.Command, op operations.ConfigOp) *cobra.Command {
	var f resourceFlag
	var dryRun bool
	f.add(c)
	c.Flags().BoolVar(&dryRun, "dry-run", false, "validate the request without applying it")
	c.Args = takes(1, -1)
	c.ValidArgsFunction = a.configResources(false)
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		r, rest, err := f.split(c, args)
		if err == nil && len(rest) == 0 {
			err = usage(c, errors.New("missing argument: "+c.UseLine()))
		}
		if err != nil {
			return nil, err
		}
		changes, err := operations.ParseConfigChanges(op, rest)
		if err != nil {
			return nil, err
		}
		altered, err := operations.AlterConfigs(ctx, a.target(), operations.AlterConfigsOptions{Resource: r, Changes: changes, DryRun: dryRun})
		if err != nil {
			return nil, err
		}
		if altered.Warning != "" {
			a.say("warning: " + altered.Warning)
		}
		return cli.WithTable(altered, cli.WriteAlteredConfigs), nil
	})
}

func newConfigSet(a *app) *cobra.Command {
	return configChange(a, &cobra.Command{
		Use:   "set KIND NAME KEY=VALUE...",
		Short: "Set properties of a topic, broker, group or client metrics subscription",
		Example: `  streambus config set topic orders retention.ms=86400000 cleanup.policy=compact
  streambus config set broker --default log.retention.ms=3600000 --dry-run
  streambus config set group billing consumer.session.timeout.ms=60000
  streambus config set client-metrics java interval.ms=5000 metrics=org.apache.kafka.producer.`,
	}, operations.ConfigSet)
}

func newConfigUnset(a *app) *cobra.Command {
	return configChange(a, &cobra.Command{
		Use:   "unset KIND NAME KEY...",
		Short: "Reset properties to their defaults",
		Example: `  streambus config unset topic orders retention.ms
  streambus config unset broker --default log.retention.ms`,
	}, operations.ConfigUnset)
}

func newConfigAppend(a *app) *cobra.Command {
	return configChange(a, &cobra.Command{
		Use:     "append KIND NAME KEY=VALUE...",
		Short:   "Add values to list properties",
		Example: "  streambus config append topic orders cleanup.policy=compact",
	}, operations.ConfigAppend)
}

func newConfigSubtract(a *app) *cobra.Command {
	return configChange(a, &cobra.Command{
		Use:     "subtract KIND NAME KEY=VALUE...",
		Short:   "Remove values from list properties",
		Example: "  streambus config subtract topic orders cleanup.policy=delete",
	}, operations.ConfigSubtract)
}

func newConfigDiff(a *app) *cobra.Command {
	var f resourceFlag
	c := &cobra.Command{
		Use:   "diff KIND NAME [OTHER]",
		Short: "Compare a configuration with the defaults or with another resource",
		Example: `  streambus config diff topic orders
  streambus config diff topic orders payments
  streambus config diff broker 1 2 -o json`,
		Args:              takes(1, 3),
		ValidArgsFunction: a.configResources(true),
	}
	f.add(c)
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		r, rest, err := f.split(c, args)
		if err != nil {
			return nil, err
		}
		var other operations.ConfigResource
		if len(rest) > 0 {
			if other, err = operations.ParseConfigResource(args[0], rest[0]); err != nil {
				return nil, err
			}
		}
		if len(rest) > 1 {
			return nil, usage(c, errors.New("only two resources can be compared"))
		}
		diff, err := operations.DiffConfigs(ctx, a.target(), r, other)
		if err != nil {
			return nil, err
		}
		return cli.WithTable(diff, cli.WriteConfigDiff), nil
	})
}

// configResources completes kinds, and then names of them.
func (a *app) configResources(many bool) completion {
	return func(c *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
		switch {
		case len(args) == 0:
			return cli.Complete(operations.ConfigKinds, prefix), cobra.ShellCompDirectiveNoFileComp
		case len(args) > 1 && !many:
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return a.ask(c, prefix, func(ctx context.Context, t operations.Target) ([]string, error) {
			return operations.ConfigNames(ctx, t, args[0])
		})
	}
}
