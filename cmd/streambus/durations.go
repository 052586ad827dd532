package main

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/streambus/streambus/internal/text/timetext"
)

// durationValue is a duration flag that also accepts forms such as 7d.
type durationValue struct{ pflag.Value }

// Set implements pflag.Value.
func (v durationValue) Set(text string) error {
	d, err := timetext.ParseDuration(text)
	if err != nil {
		return err
	}
	return v.Value.Set(d.String())
}

// extendDurationFlags makes package timetext parse the duration flags of a command and its subcommands.
func extendDurationFlags(c *cobra.Command) {
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Value.Type() != "duration" {
			return
		}
		f.Value = durationValue{f.Value}
		if f.DefValue == "0s" {
			f.DefValue = "0" // the help omits this default
		}
	})
	for _, sub := range c.Commands() {
		extendDurationFlags(sub)
	}
}
