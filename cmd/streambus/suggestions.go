package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/streambus/streambus/admin/operations"
)

// maxSuggestions limits the names in "did you mean".
const maxSuggestions = 3

// unknownCommand returns the error for a subcommand that c does not have.
func unknownCommand(c *cobra.Command, name string) error {
	if a := findAlias(c, name); a != nil {
		return usage(c, fmt.Errorf("unknown command %q: %s", name, a.hint))
	}
	return usage(c, fmt.Errorf("unknown command %q%s", name, didYouMean("", name, subcommandNames(c))))
}

// explainFlagError adds the right spelling to an error of the flag parser, and the Kafka tool that matches the command.
func explainFlagError(c *cobra.Command, err error) error {
	var unknown *pflag.NotExistError
	if errors.As(err, &unknown) {
		dashes := "--"
		if unknown.GetSpecifiedShortnames() != "" {
			dashes = "-"
		}
		err = fmt.Errorf("%w%s", err, flagAdvice(c, dashes, unknown.GetSpecifiedName()))
		if word := unknown.GetSpecifiedShortnames(); len(word) > 2 && (c.Flags().Lookup(word) != nil || findAlias(c, "--"+word).accepted()) {
			err = fmt.Errorf("unknown flag: -%s, did you mean --%[1]s?", word)
		}
	}
	top, _, _ := strings.Cut(commandName(c), " ")
	if tool := matchingTools[top]; tool != "" {
		return &operations.UsageError{Err: fmt.Errorf("%w (see %s --help; for Kafka's own flags, run streambus %s)", err, c.CommandPath(), tool)}
	}
	return usage(c, err)
}

// flagAdvice returns the text that follows "unknown flag: --name", if any.
func flagAdvice(c *cobra.Command, dashes, name string) string {
	switch a := findAlias(c, dashes+name); {
	case a.accepted():
		return fmt.Sprintf(": write %s%s as a separate word", dashes, name)
	case a != nil && a.hint != "":
		return ": " + a.hint
	case slices.Contains(subcommandNames(c), name): // topic --list
		return fmt.Sprintf(`: use "%s %s"`, c.CommandPath(), name)
	case c.HasParent() && c.Parent().HasParent() && slices.Contains(subcommandNames(c.Parent()), name): // topic list --describe
		return fmt.Sprintf(`: %s is a command, "%s %[1]s"`, name, c.Parent().CommandPath())
	}
	if dashes == "--" {
		if near := didYouMean(dashes, name, flagNames(c)); near != "" {
			return near
		}
	}
	switch {
	case !c.HasParent():
		return `: name a command, such as "streambus topic list"`
	case c.HasSubCommands() && len(flagNames(c)) == 1: // only --help
		return fmt.Sprintf(`: name a command, "%s %s"`, c.CommandPath(), strings.Join(subcommandNames(c), "|"))
	}
	return ""
}

func subcommandNames(c *cobra.Command) (names []string) {
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			names = append(names, sub.Name())
		}
	}
	return names
}

// flagNames returns the long flags of c and their accepted aliases, without dashes.
func flagNames(c *cobra.Command) (names []string) {
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	})
	for i := range aliases {
		if a := &aliases[i]; a.accepted() && a.appliesTo(c) {
			for spelling := range strings.FieldsSeq(a.spellings) {
				if name, long := strings.CutPrefix(spelling, "--"); long {
					names = append(names, name)
				}
			}
		}
	}
	return names
}

// didYouMean suggests the names that start with typed or are nearest to it. It is empty if none is within two edits.
func didYouMean(prefix, typed string, names []string) string {
	var candidates cobra.Command // cobra exposes its edit distance only for commands
	for _, name := range names {
		candidates.AddCommand(&cobra.Command{Use: name, Run: func(*cobra.Command, []string) {}})
	}
	for distance := 1; distance <= min(2, len(typed)); distance++ {
		candidates.SuggestionsMinimumDistance = distance
		if near := candidates.SuggestionsFor(typed); len(near) > 0 {
			return ", did you mean " + prefix + strings.Join(near[:min(len(near), maxSuggestions)], " or "+prefix) + "?"
		}
	}
	return ""
}
