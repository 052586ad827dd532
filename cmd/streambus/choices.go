package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
)

// choices adds a flag that takes any number of the given values. The shell completes them.
func choices(c *cobra.Command, p *[]string, name, text string, values []string) {
	c.Flags().StringSliceVar(p, name, nil, text+": "+strings.Join(values, ", "))
	_ = c.RegisterFlagCompletionFunc(name, func(_ *cobra.Command, _ []string, prefix string) ([]string, cobra.ShellCompDirective) {
		return cli.Complete(values, prefix), cobra.ShellCompDirectiveNoFileComp
	})
}

// exclusive returns a usage error if more than one of the flags is given. The error of cobra's own check is no usage error.
func exclusive(c *cobra.Command, flags ...string) error {
	var given []string
	for _, name := range flags {
		if c.Flags().Changed(name) {
			given = append(given, "--"+name)
		}
	}
	if len(given) > 1 {
		return usage(c, fmt.Errorf("%s are mutually exclusive", strings.Join(given, " and ")))
	}
	return nil
}
