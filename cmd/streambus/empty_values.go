package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// An unset shell variable becomes an empty value, which most options would take for "not given": all topics, every host, the current
// profile, the cluster-wide default. Commands therefore reject empty and blank values before they run. The tables below are the exceptions,
// so a new command or flag is strict until it is listed.

// readOnlyCommands change nothing, so an empty filter is harmless. consume commits only the offsets of the records that it has printed.
var readOnlyCommands = []string{
	"acl list", "backup list", "backup verify", "bench consume", "bench logins", "bench ready", "cluster describe", "cluster health",
	"cluster restart-check", "config describe", "config diff", "config print", "consume", "debug bundle", "debug errors", "debug index",
	"debug versions", "debug wal", "doctor", "feature describe", "group describe", "group list", "iceberg status",
	"kubernetes node-label", "link describe", "partition describe", "partition list", "partition producers", "profile list", "profile show",
	"quota list", "schema check", "schema get", "schema list", "telemetry alerts", "telemetry dashboard", "token list", "topic describe",
	"topic list", "txn describe", "txn find-hanging", "txn list", "user list", "verify", "version", "group waiting", "topic waiting",
	"client describe", "client list",
}

// credentialFlags may be empty in every command. They select nothing, and an empty value overrides the profile's.
var credentialFlags = []string{
	"client-id", "tls-ca", "tls-cert", "tls-key", "tls-server-name",
	"sasl-mechanism", "sasl-user", "sasl-password-file", "sasl-keytab", "sasl-service", "sasl-aws-profile", "sasl-aws-role-arn", "sasl-aws-external-id",
	"registry-user", "registry-password-file", "registry-token-file", "registry-tls-ca", "registry-tls-cert", "registry-tls-key",
	"from-user", "from-password-file", "from-token-file", "from-tls-ca", "from-tls-cert", "from-tls-key",
	"key-file",
}

// propertyFlags of a node may be empty: that clears a property of the file, such as the admin listener.
var propertyFlags = []string{"add-scram", "admin-listen", "advertise", "cluster-listen", "join", "listen", "log-format", "log-level", "quorum"}

// arguments stands for a command's positional arguments in emptyAllowed.
const arguments = "ARGUMENTS"

// emptyAllowed lists, by command, the other options for which an empty value is meaningful or harmless.
var emptyAllowed = map[string][]string{
	"cert create":          {"host", "password"},
	"cert create-ca":       {"password"},
	"entrypoint":           {"image-bind-host", "image-bitnami-volume", "image-init-dir", "image-secrets-dir", "image-wurstmeister-volume"},
	"group delete":         {arguments}, // Kafka allows a group with an empty id
	"group delete-offsets": {arguments},
	"import":               {"topics"},
	"produce":              {"key", "key-separator", "key-message", "value-message"},
	"schema config":        {"alias"},
	"token create":         {"renewer"},
	"topic create":         {"replica-assignment"},
}

// rejectEmptyValues adds the check for empty values to the subcommands of c. The Kafka tools parse their own flags, and follow Kafka's rules.
func rejectEmptyValues(c *cobra.Command) {
	for _, sub := range c.Commands() {
		rejectEmptyValues(sub)
		if !sub.DisableFlagParsing && !slices.Contains(readOnlyCommands, commandName(sub)) {
			sub.Args = cobra.MatchAll(checkEmptyValues, sub.Args)
		}
	}
}

// commandName returns the words that invoke c, without the program's name.
func commandName(c *cobra.Command) string {
	return strings.TrimPrefix(c.CommandPath(), c.Root().Name()+" ")
}

// mayBeEmpty reports whether a flag of c, or its arguments, may be empty.
func mayBeEmpty(c *cobra.Command, option string) bool {
	return slices.Contains(slices.Concat(credentialFlags, propertyFlags, emptyAllowed[commandName(c)]), option)
}

func checkEmptyValues(c *cobra.Command, args []string) error {
	var errs []error
	c.Flags().Visit(func(f *pflag.Flag) {
		if hasEmptyValue(f) && !mayBeEmpty(c, f.Name) {
			errs = append(errs, usage(c, fmt.Errorf("--%s has an empty value", f.Name)))
		}
	})
	if i := slices.IndexFunc(args, isBlank); i >= 0 && !mayBeEmpty(c, arguments) {
		errs = append(errs, usage(c, fmt.Errorf("argument %d is empty", i+1)))
	}
	return errors.Join(errs...)
}

func hasEmptyValue(f *pflag.Flag) bool {
	if list, ok := f.Value.(pflag.SliceValue); ok {
		values := list.GetSlice()
		return len(values) == 0 || slices.ContainsFunc(values, isBlank)
	}
	return isBlank(f.Value.String())
}

func isBlank(text string) bool { return strings.TrimSpace(text) == "" }
