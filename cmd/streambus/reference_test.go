package main

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

var update = flag.Bool("update", false, "regenerate docs/cli.md")

const referenceIntroduction = `# CLI reference

<!-- Generated from the commands' help: go test ./cmd/streambus -run CLIReference -update -->

This page has the text of ` + "`streambus COMMAND --help`" + `. See also the [exit codes](getting-started.md#exit-codes) and the
[built-in Kafka tools](kafka-tools.md).
`

func TestCLIReferenceIsUpToDate(t *testing.T) {
	const path = "../../docs/cli.md"
	page := cliReference()
	if *update {
		if err := os.WriteFile(path, []byte(page), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if fileText(t, path) != page {
		t.Error("docs/cli.md is stale: run go test ./cmd/streambus -run CLIReference -update")
	}
}

// cliReference lists the top-level commands by section, and then describes every command. Kafka's tools have their own page.
func cliReference() string {
	root := newRoot(&app{})
	connecting := &cobra.Command{}
	(&app{}).cluster(connecting)

	var index, details strings.Builder
	for _, section := range root.Groups() {
		if section.ID == "kafka" {
			continue
		}
		fmt.Fprintf(&index, "\n| %s | |\n|---|---|\n", strings.TrimSuffix(section.Title, ":"))
		for _, c := range root.Commands() {
			if c.GroupID == section.ID && c.IsAvailableCommand() {
				fmt.Fprintf(&index, "| [%s](#streambus-%[1]s) | %s |\n", c.Name(), c.Short)
				describeCommand(&details, c, "##", connecting.Flags())
			}
		}
	}
	return referenceIntroduction + index.String() + "\n## Connection flags\n" + codeBlock("text", connecting.Flags().FlagUsages()) + details.String()
}

// describeCommand writes the sections of c and its subcommands. A link replaces the connection flags of a command that has them all.
func describeCommand(page *strings.Builder, c *cobra.Command, heading string, connectionFlags *pflag.FlagSet) {
	fmt.Fprintf(page, "\n%s %s\n", heading, c.CommandPath())
	help := c.Short
	if c.Long != "" {
		help = c.Long
	}
	if !c.HasAvailableSubCommands() || c.HasAvailableLocalFlags() {
		help = "Usage: " + c.UseLine() + "\n\n" + help
	}
	connects := true
	connectionFlags.VisitAll(func(f *pflag.Flag) { connects = connects && c.Flag(f.Name) != nil })
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		shared := connectionFlags.Lookup(f.Name)
		if !connects || shared == nil || shared.Usage != f.Usage || shared.DefValue != f.DefValue {
			flags.AddFlag(f)
		}
	})
	page.WriteString(codeBlock("text", help+"\n\n"+flags.FlagUsages()))
	if connects {
		page.WriteString("It also takes the [connection flags](#connection-flags).\n")
	}
	if c.Example != "" {
		page.WriteString(codeBlock("sh", strings.ReplaceAll(strings.TrimSpace(c.Example), "\n  ", "\n")))
	}
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			describeCommand(page, sub, heading+"#", connectionFlags)
		}
	}
}

func codeBlock(language, text string) string {
	return "```" + language + "\n" + strings.TrimRight(text, "\n") + "\n```\n"
}
