package main

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/cli/kafkatools"
)

// newKafkaTools makes a command of each of Kafka's own tools. Their flags are not parsed here: they follow Kafka's rules.
func newKafkaTools(a *app) []*cobra.Command {
	var list []*cobra.Command
	for _, tool := range kafkatools.Tools() {
		list = append(list, &cobra.Command{
			Use:                tool.Name,
			Short:              "Like " + tool.Name + ": " + tool.Short,
			Example:            tool.Example,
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
	ctx, stop := interruptible()
	defer stop()
	return kafkatools.Run(ctx, kafkatools.Command{
		Tool: name, Args: args, In: io.in, Out: io.out, Err: io.err, Version: kafkaVersion, Env: os.Getenv,
	})
}
