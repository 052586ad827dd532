package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli/kafkatools"
	"github.com/streambus/streambus/admin/operations"
)

const runClassTool = "kafka-run-class"

// kafkaTools are those of package kafkatools, and the scripts that start and stop processes.
func kafkaTools() []kafkatools.Help {
	return append(kafkatools.Tools(),
		kafkatools.Help{Name: serverStartTool, Short: "run a broker", Example: "  streambus kafka-server-start server.properties --override node.id=2"},
		kafkatools.Help{Name: serverStopTool, Short: "stop the brokers of kafka-server-start", Example: "  streambus kafka-server-stop --node-id=2"},
		kafkatools.Help{
			Name: runClassTool, Short: "run a built-in tool by its Java class",
			Example: "  streambus kafka-run-class kafka.tools.GetOffsetShell --bootstrap-server 127.0.0.1:9092 --topic orders",
		})
}

// kafkaToolNamed returns the built-in or missing tool that a program's name or path stands for.
func kafkaToolNamed(program string) (string, bool) {
	name := strings.TrimSuffix(path.Base(program), ".sh")
	return name, kafkatools.Missing()[name] != "" || slices.ContainsFunc(kafkaTools(), func(t kafkatools.Help) bool { return t.Name == name })
}

// newKafkaTools makes a command of each of Kafka's own tools; the missing ones are hidden. Their flags are not parsed here: they
// follow Kafka's rules.
func newKafkaTools(a *app) []*cobra.Command {
	tools := kafkaTools()
	missing := kafkatools.Missing()
	for _, name := range slices.Sorted(maps.Keys(missing)) {
		tools = append(tools, kafkatools.Help{Name: name, Short: "not built in; names its replacement", Example: "  streambus " + name})
	}
	var list []*cobra.Command
	for _, tool := range tools {
		list = append(list, &cobra.Command{
			Use:                tool.Name,
			Aliases:            []string{tool.Name + ".sh"},
			Short:              "Like " + tool.Name + ": " + tool.Short,
			Example:            tool.Example,
			Hidden:             missing[tool.Name] != "",
			Args:               cobra.ArbitraryArgs,
			DisableFlagParsing: true,
			RunE: func(_ *cobra.Command, args []string) error {
				if runKafkaTool(tool.Name, args, a.stdio) != exitClean {
					return errSilent
				}
				return nil
			},
		})
	}
	return list
}

// runKafkaTool runs one of Kafka's tools and returns its exit code.
func runKafkaTool(name string, args []string, io stdio) int {
	name, args, err := resolveClass(name, args)
	switch advice := kafkatools.Missing()[name]; {
	case err != nil:
	case advice != "":
		err = fmt.Errorf("this tool is not built into StreamBus. %s", advice)
	case name == serverStartTool:
		err = serverStart(args, io)
	case name == serverStopTool:
		err = serverStop(args, io)
	default:
		return runClientTool(name, args, io)
	}
	if err == nil {
		return exitClean
	}
	for _, e := range unjoin(err) {
		fmt.Fprintln(io.err, name+": "+operations.Explain(e))
	}
	return exitFailed
}

// resolveClass returns the tool and the arguments that a call of kafka-run-class stands for. It returns other calls unchanged.
func resolveClass(name string, args []string) (string, []string, error) {
	if name != runClassTool {
		return name, args, nil
	}
	var daemon []string
	for len(args) > 0 && strings.HasPrefix(args[0], "-") {
		switch {
		case args[0] == "-daemon":
			daemon = []string{"-daemon"}
		case args[0] == "-name" && len(args) > 1: // this and -loggc concern the JVM's log files
			args = args[1:]
		case args[0] != "-loggc":
			args = []string{args[0]} // ends in the usage message
		}
		args = args[1:]
	}
	if len(args) == 0 {
		return name, nil, errors.New("USAGE: kafka-run-class [-daemon] [-name servicename] [-loggc] classname [opts]")
	}
	if args[0] == "kafka.Kafka" {
		return serverStartTool, append(daemon, args[1:]...), nil
	}
	tool, ok := kafkatools.ForClass(args[0])
	switch {
	case !ok:
		return name, nil, fmt.Errorf("%q is not the class of a built-in tool, and there is no JVM. Run it from an Apache Kafka distribution", args[0])
	case daemon != nil:
		return name, nil, errors.New("-daemon is supported only for kafka.Kafka")
	}
	return tool, args[1:], nil
}

func runClientTool(name string, args []string, io stdio) int {
	ctx, stop := interruptible()
	defer stop()
	if name == "kafka-console-consumer" || name == "kafka-consumer-perf-test" {
		var done func()
		ctx, io, done = asGroupMember(ctx, io)
		defer done()
	}
	return kafkatools.Run(ctx, kafkatools.Command{
		Tool: name, Args: args, In: io.in, Out: io.out, Err: io.err, Version: kafkaVersion, Env: os.Getenv,
	})
}
