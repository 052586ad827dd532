package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/cli/debug"
	"github.com/streambus/streambus/admin/operations"
)

func newDebug(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "debug",
		Short: "Send raw requests, inspect data files and collect support bundles",
		Example: `  streambus debug request Metadata
  streambus debug versions
  streambus debug errors 27
  streambus debug wal ./data/wal/0000000001.wal`,
	}
	c.AddCommand(newDebugRequest(a), newDebugVersions(a), newDebugErrors(a), newDebugWAL(a), newDebugIndex(a), newDebugBundle(a))
	group(c)
	return c
}

// debugRequest has the flags of debug request.
type debugRequest struct {
	version        int16
	broker         int32
	list, template bool
}

func newDebugRequest(a *app) *cobra.Command {
	var o debugRequest
	c := &cobra.Command{
		Use:   "request NAME|KEY [JSON|@FILE|-]",
		Short: "Send a Kafka request written as JSON and print the response",
		Long: `Sends one request and prints the response. Omitted fields have their protocol defaults. --template shows the field
names: they follow franz-go's kmsg package, ignore case, and use Ms in place of Millis.
Bytes are base64, hex:... or text:...; UUIDs are
base64 or hex. Enums can be given by name, as in "resourceType":"topic". "unknownTags":{"7":"..."} adds tagged fields.

The request is routed as a client would route it: to the coordinator of its first group or transactional id, the leader
of its first partition, the broker being configured, the controller, or else the first bootstrap server. --broker
overrides this. It uses the highest version that both sides support; --api-version forces a version, even an unsupported
one. The version and destination are printed on standard error. The request is never retried.`,
		Example: `  streambus debug request Metadata '{"topics":[{"topic":"orders"}]}'
  streambus debug request DescribeConfigs '{"resources":[{"resourceType":"topic","resourceName":"orders"}]}' -o table
  streambus debug request 3 --api-version 1 --broker 2
  streambus debug request OffsetCommit @commit.json
  streambus debug request JoinGroup --template
  streambus debug request Fetch --template -o table
  streambus debug request --list`,
		Args:              takes(0, 2),
		ValidArgsFunction: completeAPIs,
	}
	f := c.Flags()
	f.Int16Var(&o.version, "api-version", -1, "request version; -1: the highest that both sides support")
	f.Int32Var(&o.broker, "broker", -1, "destination broker id; -1: route automatically")
	f.BoolVar(&o.list, "list", false, "list all requests with client and broker versions")
	f.BoolVar(&o.template, "template", false, "print an empty request and send nothing; -o table lists fields, types and versions")
	a.cluster(c)
	format := a.output(c, cli.JSON, cli.Table, cli.JSON, cli.YAML)
	c.RunE = func(c *cobra.Command, args []string) error {
		f, err := format()
		if err != nil {
			return err
		}
		if o.list && !c.Flags().Changed("output") {
			f = cli.Table
		}
		ctx, stop := a.job.start()
		defer stop()
		answer, err := a.debug(ctx, c, o, args)
		if err != nil {
			return err
		}
		return cli.Print(a.out, f, answer)
	}
	return c
}

func (a *app) debug(ctx context.Context, c *cobra.Command, o debugRequest, args []string) (cli.Printable, error) {
	version, broker := &o.version, &o.broker
	if !c.Flags().Changed("api-version") {
		version = nil
	}
	if !c.Flags().Changed("broker") {
		broker = nil
	}
	switch {
	case o.list && len(args) > 0, o.list && o.template:
		return nil, usage(c, errors.New("--list takes no request name"))
	case o.list:
		return debug.Versions(ctx, a.target(), broker, true)
	case len(args) == 0:
		return nil, usage(c, fmt.Errorf("missing argument: %s", c.UseLine()))
	case o.template:
		return debug.NewTemplate(args[0], version)
	}
	r := debug.RequestOptions{API: args[0], Version: version, Broker: broker}
	if len(args) > 1 {
		body, err := a.body(args[1])
		if err != nil {
			return nil, err
		}
		r.Body = body
	}
	answer, err := debug.Request(ctx, a.target(), r)
	if err != nil {
		return nil, err
	}
	for _, w := range answer.Warnings {
		a.say("warning: " + w)
	}
	fmt.Fprintln(a.err, answer.Summary())
	return answer, nil
}

// body returns the argument itself, the content of @FILE, or, for -, standard input.
func (a *app) body(arg string) ([]byte, error) {
	if arg == "-" {
		return operations.ReadText(a.in)
	}
	if name, ok := strings.CutPrefix(arg, "@"); ok {
		return operations.ReadTextFile(name)
	}
	return []byte(arg), nil
}

func completeAPIs(_ *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveDefault
	}
	return cli.Complete(debug.Names(), prefix), cobra.ShellCompDirectiveNoFileComp
}

func newDebugVersions(a *app) *cobra.Command {
	var broker int32
	c := &cobra.Command{
		Use:   "versions",
		Short: "Show the API versions and features a broker supports",
		Example: `  streambus debug versions
  streambus debug versions --broker 2 -o json`,
		Args:              takes(0, 0),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	c.Flags().Int32Var(&broker, "broker", -1, "id of the broker; -1: the first bootstrap address")
	return a.answer(c, func(ctx context.Context, _ []string) (cli.Printable, error) {
		id := &broker
		if !c.Flags().Changed("broker") {
			id = nil
		}
		table, err := debug.Versions(ctx, a.target(), id, false)
		if err != nil {
			return nil, err
		}
		return table, nil
	})
}

func newDebugErrors(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "errors [CODE|NAME]...",
		Short: "Show Kafka's error codes and what they mean",
		Example: `  streambus debug errors
  streambus debug errors 27 NOT_LEADER_OR_FOLLOWER
  streambus debug errors coordinator`,
		Args: takes(0, -1),
		ValidArgsFunction: func(_ *cobra.Command, _ []string, prefix string) ([]string, cobra.ShellCompDirective) {
			all, _ := debug.Errors(nil) // never an error without names
			names := make([]string, len(all))
			for i, e := range all {
				names[i] = e.Name
			}
			return cli.Complete(names, strings.ToUpper(prefix)), cobra.ShellCompDirectiveNoFileComp
		},
	}
	format := a.read(c)
	c.RunE = func(_ *cobra.Command, args []string) error {
		f, err := format()
		if err != nil {
			return err
		}
		table, err := debug.Errors(args)
		if err != nil {
			return err
		}
		return cli.Print(a.out, f, table)
	}
	return c
}
