package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/streambus/streambus/admin/cli/kafkatools"
	"github.com/streambus/streambus/admin/operations"
)

// clientPropertyFlags lists the properties of --command-config that set a flag, unless the command line sets it. They are applied in
// this order.
var clientPropertyFlags = []struct {
	command, property, flag string
	requires                string            // a flag without which the property does not apply
	unless                  []string          // flags that take precedence, besides flag itself
	values                  map[string]string // the flag's spelling of a value, where it differs
}{
	{command: "produce", property: "acks", flag: "acks", values: map[string]string{"-1": "all"}},
	{command: "produce", property: "compression.type", flag: "compression"},
	{command: "produce", property: "enable.idempotence", flag: "idempotence", unless: []string{"acks"}},
	{command: "consume", property: "group.id", flag: "group", unless: []string{"partition", "range", "filter", "until"}},
	{command: "consume", property: "isolation.level", flag: "isolation-level", unless: []string{"share"}},
	{command: "consume", property: "auto.offset.reset", flag: "offset", unless: []string{"timestamp", "since", "range", "share"}},
	{
		command: "consume", property: "enable.auto.commit", flag: "no-commit", requires: "group", unless: []string{"share"},
		values: map[string]string{"true": "false", "false": "true"},
	},
}

// resolveCommandConfig makes the target from --command-config. The file replaces the selected profile, if there is one, so that the
// address of one cluster is never combined with the credentials of another.
func (a *app) resolveCommandConfig(c *cobra.Command, profile string) error {
	if err := checkCommandConfigFlags(c, a.connection.properties); err != nil {
		return err
	}
	t, others, err := kafkatools.ReadClientConfig(a.connection.properties, os.Getenv, a.err)
	if err != nil {
		return &operations.UsageError{Err: fmt.Errorf("--command-config: %w", err)}
	}
	if !c.Flags().Changed("bootstrap") && len(t.Bootstrap) == 0 && profile != "" {
		return usage(c, fmt.Errorf("--command-config replaces profile %s, but has no bootstrap.servers: add -b", profile))
	}
	if c.Flags().Changed("bootstrap") || len(t.Bootstrap) == 0 {
		t.Bootstrap = a.bootstrap
	}
	if c.Flags().Changed("client-id") {
		t.ClientID = a.connection.clientID
	}
	if err := applyClientProperties(c, others); err != nil {
		return err
	}
	if len(others) > 0 {
		a.say("warning: these properties of --command-config have no effect on this command: " + strings.Join(slices.Sorted(maps.Keys(others)), ", "))
	}
	a.bootstrap = t.Bootstrap
	a.connection.cluster = t
	return nil
}

// checkCommandConfigFlags rejects a second source of security settings.
func checkCommandConfigFlags(c *cobra.Command, file string) error {
	if isBlank(file) {
		return usage(c, errors.New("--command-config has an empty value"))
	}
	var errs []error
	c.Flags().Visit(func(f *pflag.Flag) {
		if f.Name == "profile" || strings.HasPrefix(f.Name, "tls") || strings.HasPrefix(f.Name, "sasl-") {
			errs = append(errs, exclusive(c, "command-config", f.Name))
		}
	})
	return errors.Join(errs...)
}

// applyClientProperties sets the flags of clientPropertyFlags, and deletes the applied properties from the map.
func applyClientProperties(c *cobra.Command, properties map[string]string) error {
	f := c.Flags()
	var typed []string
	f.Visit(func(flag *pflag.Flag) { typed = append(typed, flag.Name) })
	for _, p := range clientPropertyFlags {
		value := properties[p.property]
		overridden := slices.ContainsFunc(typed, func(name string) bool { return name == p.flag || slices.Contains(p.unless, name) })
		if p.command != commandName(c) || value == "" || overridden || p.requires != "" && !f.Changed(p.requires) {
			continue
		}
		if converted, ok := p.values[strings.ToLower(value)]; ok {
			value = converted
		} else if p.flag != "group" { // the others are enumerations
			value = strings.ToLower(value)
		}
		if err := f.Set(p.flag, value); err != nil {
			return usage(c, fmt.Errorf("--command-config: %s: %w", p.property, err))
		}
		delete(properties, p.property)
	}
	return nil
}
